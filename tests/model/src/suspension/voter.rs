//! A voter's fence and log for one node, in the model of suspension (S2, S3).

use crate::suspension::rules::Rule;
use crate::suspension::setup::Setup;

/// A log, as far as it concerns the old value. Records are numbered from 1.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    pub(super) is_fenced: bool,
    /// The number of the latest record.
    pub(super) latest: u8,
    /// True if that record is still there.
    pub(super) has_purge: bool,
    /// How far the node has read; `None` if its cursor belongs to another log.
    pub(super) cursor: Option<u8>,
}

/// A renewal on its way, with a part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Reply {
    pub(super) voter: usize,
    pub(super) page: Page,
    /// The cursor after the page; `None` if the voter has discarded the log since.
    pub(super) end: Option<u8>,
    /// The number of the latest record when the voter answered.
    pub(super) latest: u8,
    pub(super) is_expired: bool,
    /// False if the node has adopted another view since.
    pub(super) is_of_own_view: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Page {
    /// The start of a log that the node did not know.
    NewLog,
    /// The rest of the log, without the purge.
    Empty,
    WithPurge,
    /// Only records before the purge.
    Partial,
}

impl Log {
    pub(super) fn record(&mut self) {
        self.latest += 1;
        self.has_purge = true;
    }

    /// Answers a heartbeat. Returns the page, and the cursor after it.
    pub(super) fn read(&mut self, setup: &Setup, is_full: bool) -> (Page, u8) {
        let Some(cursor) = self.cursor else {
            *self = Log { is_fenced: self.is_fenced, ..Log::default() };
            return (Page::NewLog, 0);
        };
        if !self.has_purge || cursor == self.latest {
            self.has_purge = false;
            return (Page::Empty, self.latest);
        }
        if is_full {
            return (Page::Partial, cursor);
        }
        self.has_purge = setup.has(Rule::S3Acknowledged);
        (Page::WithPurge, self.latest)
    }

    /// The Remove has ended, or its fence has expired.
    pub(super) fn unfence(&mut self, setup: &Setup) {
        self.is_fenced = false;
        self.has_purge &= setup.has(Rule::S3Unfence);
    }

    /// A Flush with a higher number takes the place of the record.
    pub(super) fn overflow(&mut self, setup: &Setup) {
        self.latest += 1;
        self.has_purge = setup.has(Rule::S3Overflow);
    }
}
