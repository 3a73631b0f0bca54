//! Decides whether a node whose lease has expired keeps its entries (S5).
//!
//! A Remove that has succeeded without this node is in the logs of enough voters to deny it a majority (S2). So any
//! majority of these voters has one with that record, unless it has lost its log. A *witness* is a voter whose log this
//! node has read without a gap since before the suspension.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::expiry::after;
use crate::rules;
use crate::view::View;

/// How long a node that knows that it is no longer a member keeps its entries. One that was removed only because it was
/// unreachable is added again within seconds.
const MAX_TIME_OUTSIDE: Duration = Duration::from_secs(30);

/// How a suspension has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspensionEnd {
    /// The node has applied every purge that it had missed, and keeps its other entries.
    Resumed,
    /// It cannot tell what it has missed, and drops its entries.
    Dropped(DropReason),
}

/// Why a node cannot tell which purges it has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// Too few voters are witnesses, too few of those answer, or Go processes may have removed keys.
    LogsMissing,
    /// The snapshot does not say who the voters were in the meantime.
    HistoryMissing,
    /// Another process has had the node's name, or the node has moved to another ring.
    Replaced,
    /// It has not been added to the membership again in time.
    Removed,
    /// Its clock has stood still, so it does not know when its lease expired.
    ClockStopped,
}

impl SuspensionEnd {
    /// All outcomes.
    pub const ALL: [SuspensionEnd; 6] = [
        SuspensionEnd::Resumed,
        SuspensionEnd::Dropped(DropReason::LogsMissing),
        SuspensionEnd::Dropped(DropReason::HistoryMissing),
        SuspensionEnd::Dropped(DropReason::Replaced),
        SuspensionEnd::Dropped(DropReason::Removed),
        SuspensionEnd::Dropped(DropReason::ClockStopped),
    ];

    /// The outcome's name in metrics.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            SuspensionEnd::Resumed => "resumed",
            SuspensionEnd::Dropped(DropReason::LogsMissing) => "logs_missing",
            SuspensionEnd::Dropped(DropReason::HistoryMissing) => "history_missing",
            SuspensionEnd::Dropped(DropReason::Replaced) => "replaced",
            SuspensionEnd::Dropped(DropReason::Removed) => "removed",
            SuspensionEnd::Dropped(DropReason::ClockStopped) => "clock_stopped",
        }
    }
}

impl DropReason {
    fn explanation(self) -> &'static str {
        match self {
            DropReason::LogsMissing => {
                "too many voters have restarted, are new or do not answer, or Go processes share the ring"
            }
            DropReason::HistoryMissing => {
                "the membership has changed, and the ledger was restored or a group was deleted"
            }
            DropReason::Replaced => {
                "another process has had this node's name, or the node has moved to another ring"
            }
            DropReason::Removed => "this node has been outside the ring for too long",
            DropReason::ClockStopped => "this node's clock has stood still",
        }
    }
}

/// What a node without a lease needs in order to keep its entries.
#[derive(Debug)]
pub(super) struct Suspension {
    /// When the lease expired, or would have; `None` if that is unknown.
    since: Option<Instant>,
    /// Set once no proof is possible.
    failure: Option<DropReason>,
    witnesses: BTreeSet<String>,
    /// The voters of every membership that has been in effect since.
    voter_sets: BTreeSet<Vec<String>>,
    /// Until when the node waits for more witnesses, although it could have a lease without them.
    give_up_at: Option<Instant>,
    /// When it gives up its entries, while it is not a member.
    outside_until: Option<Instant>,
    /// The records that it has applied, and how many of them were of whole groups.
    purges: usize,
    flushes: usize,
}

impl Suspension {
    /// Begins under the last view that the node had while its lease covered it.
    pub(super) fn new(since: Instant, view: Option<&View>, witnesses: BTreeSet<String>) -> Self {
        let mut suspension = Suspension {
            since: Some(since),
            failure: None,
            witnesses,
            ..Self::failed(DropReason::LogsMissing)
        };
        if let Some(view) = view {
            suspension.add_view(view);
        }
        suspension
    }

    /// A suspension after which the entries are dropped.
    pub(super) fn failed(reason: DropReason) -> Self {
        Suspension {
            since: None,
            failure: Some(reason),
            witnesses: BTreeSet::new(),
            voter_sets: BTreeSet::new(),
            give_up_at: None,
            outside_until: None,
            purges: 0,
            flushes: 0,
        }
    }

    /// The nodes of another list that has run `until` then may have taken this one for stopped, and no voter logs
    /// their Removes.
    pub(super) fn note_other_list(&mut self, until: Instant) {
        if self.since.is_some_and(|since| since <= until) {
            self.failure.get_or_insert(DropReason::LogsMissing);
        }
    }

    /// Adds the voters of `view`, and of the versions that the node has skipped since `before`.
    pub(super) fn adopt(&mut self, before: &View, view: &View) {
        if view.is_other_pod() || view.snapshot().cluster_uid() != before.snapshot().cluster_uid() {
            self.failure.get_or_insert(DropReason::Replaced);
        }
        if view.version() == before.version() {
            return;
        }
        let Some(skipped) = view.snapshot().voter_history().since(before.version()) else {
            self.failure.get_or_insert(DropReason::HistoryMissing);
            return;
        };
        for set in skipped {
            self.require(&set.voters);
        }
        self.add_view(view);
    }

    fn add_view(&mut self, view: &View) {
        for membership in view.unsettled() {
            self.require(&membership.voters);
        }
        // Their Removes go to each node directly, so no voter logs them.
        if !view.go_processes().is_empty() {
            self.failure.get_or_insert(DropReason::LogsMissing);
        }
    }

    /// Without voters no node can be fenced or leave the membership.
    fn require(&mut self, voters: &[String]) {
        if !voters.is_empty() {
            self.voter_sets.insert(voters.to_vec());
        }
    }

    /// True while the entries may be kept, so that missed purges must be applied to them.
    pub(super) fn may_resume(&self) -> bool {
        self.failure.is_none()
    }

    pub(super) fn witnesses(&self) -> impl Iterator<Item = &String> {
        self.witnesses.iter().filter(|witness| self.voter_sets.iter().any(|voters| voters.contains(witness)))
    }

    /// Records that a voter no longer has the log that this node knew.
    pub(super) fn lose_witness(&mut self, voter: &str) {
        self.witnesses.remove(voter);
    }

    pub(super) fn count_purges(&mut self, purges: usize, flushes: usize) {
        self.purges += purges;
        self.flushes += flushes;
    }

    /// Records whether the node is a member. Returns true, once, when it has not been one for too long.
    pub(super) fn is_outside_too_long(&mut self, is_member: bool, now: Instant) -> bool {
        if is_member || self.failure == Some(DropReason::Removed) {
            self.outside_until = None;
            return false;
        }
        if now < *self.outside_until.get_or_insert(after(now, MAX_TIME_OUTSIDE)) {
            return false;
        }
        self.failure = Some(DropReason::Removed);
        true
    }

    /// Records that the renewals are not enough for a lease.
    pub(super) fn note_no_majority(&mut self) {
        self.give_up_at = None;
    }

    /// Decides when the renewals are enough for a lease. They may have arrived before those of the witnesses, so it
    /// waits for these for `timeout`, and returns `None` meanwhile.
    pub(super) fn decide(
        &mut self,
        has_renewed: impl Fn(&str) -> bool,
        now: Instant,
        timeout: Duration,
    ) -> Option<SuspensionEnd> {
        if let Some(reason) = self.failure {
            return Some(SuspensionEnd::Dropped(reason));
        }
        if rules::is_proof(self.has_majorities(has_renewed)) {
            return Some(SuspensionEnd::Resumed);
        }
        let give_up_at = *self.give_up_at.get_or_insert(after(now, timeout));
        if now < give_up_at && self.has_majorities(|_| true) {
            return None;
        }
        Some(SuspensionEnd::Dropped(DropReason::LogsMissing))
    }

    /// True if the witnesses that are `counted` are a majority of each set of voters.
    fn has_majorities(&self, counted: impl Fn(&str) -> bool) -> bool {
        self.voter_sets.iter().all(|voters| {
            let witnesses = voters.iter().filter(|voter| self.witnesses.contains(*voter) && counted(voter));
            witnesses.count() * 2 > voters.len()
        })
    }

    /// Logs how the suspension has ended.
    pub(super) fn log(&self, end: SuspensionEnd, now: Instant) {
        let suspended_ms = self.since.map(|since| now.saturating_duration_since(since).as_millis() as u64);
        match end {
            SuspensionEnd::Resumed => tracing::info!(
                suspended_ms,
                purges = self.purges,
                flushes = self.flushes,
                "regained the read lease, applied the missed purges and kept the other entries"
            ),
            SuspensionEnd::Dropped(reason) => tracing::warn!(
                suspended_ms,
                outcome = end.label(),
                reason = reason.explanation(),
                "regained the read lease, and dropped the entries of read-through groups because purges may have been missed"
            ),
        }
    }
}
