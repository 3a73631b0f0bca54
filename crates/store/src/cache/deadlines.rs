//! Orders pages by the earliest deadline of their records, which takes no memory per record.

use std::collections::BTreeSet;

use crate::timestamp::Timestamp;

/// For each page, a time before which none of its records is due. Removals do not update it, so it may be too early.
#[derive(Default)]
pub(super) struct Deadlines {
    earliest: Vec<Timestamp>,
    order: BTreeSet<(Timestamp, usize)>,
    /// A deadline up to this time is noted as `deferred_to`.
    passed: Timestamp,
    deferred_to: Timestamp,
}

impl Deadlines {
    /// Records that the page has a record with this deadline.
    pub(super) fn note(&mut self, page: usize, at: Timestamp) {
        let at = if at <= self.passed { self.deferred_to } else { at };
        if at < self.earliest.get(page).copied().unwrap_or(Timestamp::NEVER) {
            self.set(page, at);
        }
    }

    /// From now on, a record whose deadline is not after `passed` makes its page due only at `to`.
    pub(super) fn defer(&mut self, passed: Timestamp, to: Timestamp) {
        self.passed = passed;
        self.deferred_to = to;
    }

    /// Replaces the page's deadline, after all its records were read.
    pub(super) fn set(&mut self, page: usize, at: Timestamp) {
        if page >= self.earliest.len() {
            self.earliest.resize(page + 1, Timestamp::NEVER);
        }
        self.order.remove(&(self.earliest[page], page));
        self.earliest[page] = at;
        if at != Timestamp::NEVER {
            self.order.insert((at, page));
        }
    }

    /// A page that may have a record that is due.
    pub(super) fn due(&self, now: Timestamp) -> Option<usize> {
        self.order.first().filter(|(at, _)| *at <= now).map(|(_, page)| *page)
    }
}
