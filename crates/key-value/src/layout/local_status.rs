//! What a node knows about itself apart from its layouts: its role, the age of its lease, and the monitor's findings.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// How long a node remains a listener after its last tracking client has gone. Each change takes a round.
const LISTENER_LINGER: Duration = Duration::from_secs(60);

/// What the process tells its key-value groups about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// The machine that it runs on; if empty, the host of its address.
    pub machine: Arc<str>,
    /// True if it is about to stop, and hands its entries over.
    pub is_leaving: bool,
    /// True while it has clients that track keys.
    pub listens: bool,
}

/// Whether the layout matches the membership and the nodes' roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Changing,
    Settled,
    /// No round is possible now; the node waits for this.
    Stuck(&'static str),
}

pub(crate) struct LocalStatus {
    pub(crate) role: Role,
    /// When the role last included listening.
    listened_at: Option<Instant>,
    has_lease: bool,
    lease_changed_at: Instant,
    pub(crate) polled_at: Option<Instant>,
    /// The members that did not answer the last survey.
    pub(crate) silent: Vec<String>,
    /// Those of them that have been heard from since.
    pub(crate) returning: BTreeSet<String>,
    /// True if other nodes have answered that are not leaving.
    pub(crate) has_heirs: bool,
    pub(crate) progress: Progress,
    /// Counts the events that outdate a survey in progress.
    pub(crate) changes: u64,
}

impl LocalStatus {
    pub(crate) fn new(now: Instant) -> Self {
        LocalStatus {
            role: Role::default(),
            listened_at: None,
            has_lease: false,
            lease_changed_at: now,
            polled_at: None,
            silent: Vec::new(),
            returning: BTreeSet::new(),
            has_heirs: false,
            progress: Progress::Changing,
            changes: 0,
        }
    }

    pub(crate) fn set_role(&mut self, role: Role, now: Instant) {
        if self.role.listens {
            self.listened_at = Some(now);
        }
        self.role = role;
    }

    pub(crate) fn listens(&self, now: Instant) -> bool {
        self.role.listens || self.listened_at.is_some_and(|at| now < at + LISTENER_LINGER)
    }

    pub(crate) fn note_survey(&mut self, silent: Vec<String>, has_heirs: bool) {
        self.has_heirs = has_heirs;
        self.returning.retain(|name| silent.contains(name));
        self.silent = silent;
    }

    pub(crate) fn note_change(&mut self) {
        (self.progress, self.changes) = (Progress::Changing, self.changes + 1);
    }

    /// Records the result of a survey, unless there have been more `changes` since it began.
    pub(crate) fn note_progress(&mut self, progress: Progress, changes: u64) {
        if self.changes == changes {
            self.progress = progress;
        }
    }

    /// Records whether the node has a lease, and returns for how long that has been so.
    pub(crate) fn lease_age(&mut self, has_lease: bool, now: Instant) -> Duration {
        if std::mem::replace(&mut self.has_lease, has_lease) != has_lease {
            self.lease_changed_at = now;
        }
        now.saturating_duration_since(self.lease_changed_at)
    }
}
