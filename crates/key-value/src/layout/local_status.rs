//! What a node knows about itself apart from its layouts: its role, the age of its lease, and the monitor's findings.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::layout::obstacle::Obstacle;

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
    /// A round is needed, but not possible now.
    Stuck(Obstacle),
}

/// What the last poll has shown about the other members.
#[derive(Default)]
pub(crate) struct PollSummary {
    /// The members that did not answer.
    pub(crate) silent: BTreeSet<String>,
    /// True if other nodes have answered that are not leaving.
    pub(crate) has_handoff_targets: bool,
}

pub(crate) struct LocalStatus {
    /// No other lock is taken under this one.
    state: Mutex<LocalState>,
    poll_wanted: Notify,
}

struct LocalState {
    role: Role,
    /// When the role last included listening.
    listened_at: Option<Instant>,
    has_lease: bool,
    lease_changed_at: Instant,
    /// When another node last polled this one.
    polled_at: Option<Instant>,
    last_poll: Arc<PollSummary>,
    /// The silent members that have been heard from since.
    returning: BTreeSet<String>,
    progress: Progress,
    /// Counts the events that outdate a poll in progress.
    changes: u64,
}

impl LocalStatus {
    pub(crate) fn new(now: Instant) -> Self {
        let state = LocalState {
            role: Role::default(),
            listened_at: None,
            has_lease: false,
            lease_changed_at: now,
            polled_at: None,
            last_poll: Arc::default(),
            returning: BTreeSet::new(),
            progress: Progress::Changing,
            changes: 0,
        };
        LocalStatus { state: Mutex::new(state), poll_wanted: Notify::new() }
    }

    pub(crate) fn role(&self) -> Role {
        self.state.lock().role.clone()
    }

    pub(crate) fn set_role(&self, role: Role, now: Instant) {
        let mut state = self.state.lock();
        if state.role.listens {
            state.listened_at = Some(now);
        }
        state.role = role;
        drop(state);
        self.note_change();
    }

    /// True if this node should be a listener in the next layout.
    pub(crate) fn listens(&self, now: Instant) -> bool {
        let state = self.state.lock();
        state.role.listens || state.listened_at.is_some_and(|at| now < at + LISTENER_LINGER)
    }

    /// Records whether the node has a lease, and returns for how long that has been so.
    pub(crate) fn note_lease(&self, has_lease: bool, now: Instant) -> Duration {
        let mut state = self.state.lock();
        if state.has_lease != has_lease {
            state.has_lease = has_lease;
            state.lease_changed_at = now;
        }
        now.saturating_duration_since(state.lease_changed_at)
    }

    /// Asks the monitor to poll the other nodes.
    pub(crate) fn request_poll(&self) {
        self.poll_wanted.notify_one();
    }

    pub(crate) async fn poll_requested(&self) {
        self.poll_wanted.notified().await;
    }

    pub(crate) fn last_poll(&self) -> Arc<PollSummary> {
        self.state.lock().last_poll.clone()
    }

    pub(crate) fn note_poll(&self, summary: PollSummary) {
        let mut state = self.state.lock();
        state.returning.retain(|name| summary.silent.contains(name));
        state.last_poll = Arc::new(summary);
    }

    pub(crate) fn polled_at(&self) -> Option<Instant> {
        self.state.lock().polled_at
    }

    pub(crate) fn note_polled_by(&self, asker: &str, now: Instant) {
        let mut state = self.state.lock();
        state.polled_at = Some(now);
        if state.last_poll.silent.contains(asker) && state.returning.insert(asker.to_owned()) {
            self.request_poll();
        }
    }

    /// True if this member did not answer the last poll, but has been heard from since.
    pub(crate) fn is_returning(&self, name: &str) -> bool {
        self.state.lock().returning.contains(name)
    }

    /// Records that the layout may have to change.
    pub(crate) fn note_change(&self) {
        let mut state = self.state.lock();
        state.progress = Progress::Changing;
        state.changes += 1;
        drop(state);
        self.request_poll();
    }

    /// The number of calls of [`LocalStatus::note_change`].
    pub(crate) fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    pub(crate) fn progress(&self) -> Progress {
        self.state.lock().progress
    }

    /// Records the result of a poll, unless there have been more `changes` since it began. Otherwise a node that has
    /// started to leave meanwhile would see "settled", and stop without handing its entries over.
    pub(crate) fn note_progress(&self, progress: Progress, changes: u64) {
        let mut state = self.state.lock();
        if state.changes == changes {
            state.progress = progress;
        }
    }
}
