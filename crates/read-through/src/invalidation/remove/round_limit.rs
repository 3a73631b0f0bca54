//! How long a round of a Remove waits for each member.
//!
//! Fencing a member that holds no lease takes one round trip, so a round waits only briefly for members that are
//! presumed absent. Safety does not depend on that guess: the voters know whether such a member holds a lease.

use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::view::View;
use groupcache_ring::State;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::invalidation::remove::round_result::Round;
use crate::invalidation::remove::scope::Scope;

/// The delay before a node that rejects the purge or is unreachable is tried again. It may be starting, so it has until
/// the end of the window (R1).
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// How long a round waits for a member that is presumed absent: enough if it is running after all.
const ABSENT_TIMEOUT: Duration = Duration::from_millis(100);

/// The time limits of a round that starts now.
#[derive(Clone, Copy)]
pub(super) struct RoundLimit {
    pub(super) deadline: Instant,
    /// The earlier deadline for members that are presumed absent; `None` if they get as long as the others.
    absent_deadline: Option<Instant>,
}

impl RoundLimit {
    /// One window, but less for members that are presumed absent.
    pub(super) fn usual(scope: &Scope) -> Self {
        let now = Instant::now();
        let deadline = scope.deadline.min(after(now, scope.window));
        // A call with a short deadline needs the other half of its time to fence them.
        let absent_timeout = ABSENT_TIMEOUT.min(scope.deadline.saturating_duration_since(now) / 2);
        RoundLimit { deadline, absent_deadline: Some(deadline.min(after(now, absent_timeout))) }
    }

    /// The same time for all members, and at most one window.
    pub(super) fn for_all(scope: &Scope, time: Duration) -> Self {
        RoundLimit { deadline: scope.step_deadline().min(after(Instant::now(), time)), absent_deadline: None }
    }

    /// True if members that are presumed absent get less time.
    pub(super) fn hurries_absent(self) -> bool {
        self.absent_deadline.is_some()
    }

    /// True if there is time for another attempt to purge a member.
    pub(super) fn has_time_left(self) -> bool {
        Instant::now() + PAUSE < self.deadline
    }

    /// True if a member is tried again after a purge has failed.
    pub(super) fn allows_retry(self, cache: &LocalCache, node: &str) -> bool {
        self.has_time_left() && cache.view().is_none_or(|view| !self.is_absent(&cache.leases, &view, node))
    }

    /// Until when the round waits for answers; `None` if none is missing that may still come.
    pub(super) fn wait_end(self, scope: &Scope, round: &Round) -> Option<Instant> {
        if scope.newer_membership().is_some() {
            return Some(self.deadline);
        }
        let is_absent = |node: &String| self.is_absent(&scope.cache.leases, &scope.view, node);
        let mut wait_end = None;
        for node in round.required.difference(&round.acknowledged) {
            let has_failed = round.reasons.contains_key(node);
            // An early failure is final, even if the member has been heard from since it was presumed absent.
            if has_failed && self.has_time_left() {
                continue;
            }
            if !is_absent(node) {
                return Some(self.deadline);
            }
            wait_end = self.absent_deadline;
        }
        wait_end
    }

    /// True for a member that has stopped or was unresponsive, and for one that is joining or has left: a pod has an
    /// address before its process listens, and is listed in previous memberships after it is gone.
    fn is_absent(self, leases: &Leases, view: &View, node: &str) -> bool {
        let snapshot = view.snapshot();
        let is_outside_ring = || snapshot.member(node).is_none_or(|member| member.state == State::Joining);
        // Without voters no member can be fenced, so every acknowledgement is needed.
        self.absent_deadline.is_some()
            && (leases.is_unresponsive(node) || (!snapshot.voters().is_empty() && is_outside_ring()))
    }
}
