//! Deprecated aliases for methods of earlier releases.

use std::time::Duration;

use tokio::time::Instant;

use crate::leases::Leases;
use crate::leases::lease_holder::LeaseHolder;
use crate::leases::voter::Voter;
use crate::peer::RemoveId;
use crate::view::View;

impl Leases {
    #[deprecated(note = "renamed to `add_lease`")]
    #[doc(hidden)]
    pub fn add_grant(
        &self,
        by: &str,
        term: u64,
        sent: Instant,
        length: Duration,
        expire: impl FnOnce(),
        regain: impl FnOnce(),
    ) {
        self.add_lease(by, term, sent, length, expire, |_| regain());
    }

    #[deprecated(note = "renamed to `revoke_lease`")]
    #[doc(hidden)]
    pub fn revoke_grant(&self, voter: &str) {
        self.revoke_lease(voter);
    }

    #[deprecated(note = "renamed to `expire_if_due`")]
    #[doc(hidden)]
    pub fn lapse_if_due(&self, expire: impl FnOnce()) {
        self.expire_if_due(expire);
    }

    #[deprecated(note = "renamed to `fence`")]
    #[doc(hidden)]
    pub fn bar(&self, id: RemoveId, nodes: &[String], unfence: bool) -> Duration {
        self.fence(id, nodes, unfence)
    }

    #[deprecated(note = "renamed to `confirm_fences`")]
    #[doc(hidden)]
    pub fn confirm_bars(&self, id: RemoveId) -> Vec<String> {
        self.confirm_fences(id)
    }

    #[deprecated(note = "renamed to `fenced`")]
    #[doc(hidden)]
    pub fn barred(&self) -> usize {
        self.fenced()
    }
}

impl LeaseHolder {
    #[deprecated(note = "use `add_lease_at`")]
    #[doc(hidden)]
    #[allow(deprecated, reason = "both names are released")]
    pub fn add_grant(&mut self, voter: &str, term: u64, sent: Instant, length: Duration) {
        self.add_lease(voter, term, sent, length);
    }

    #[deprecated(note = "renamed to `expire`")]
    #[doc(hidden)]
    pub fn lapse(&mut self) {
        self.expire();
    }

    #[deprecated(note = "renamed to `expire_if_due`")]
    #[doc(hidden)]
    pub fn lapse_if_due(&mut self, now: Instant) -> bool {
        self.expire_if_due(now)
    }
}

impl Voter {
    #[deprecated(note = "renamed to `fence`")]
    #[doc(hidden)]
    pub fn bar(&mut self, id: RemoveId, nodes: &[String], now: Instant) -> Duration {
        self.fence(id, nodes, now)
    }

    #[deprecated(note = "renamed to `unfence`")]
    #[doc(hidden)]
    pub fn lift(&mut self, id: RemoveId, nodes: &[String], now: Instant) {
        self.unfence(id, nodes, now);
    }

    #[deprecated(note = "renamed to `last_fenced`")]
    #[doc(hidden)]
    pub fn last_barred(&mut self, node: &str, now: Instant) -> Option<Duration> {
        self.last_fenced(node, now)
    }

    #[deprecated(note = "renamed to `count_fenced`")]
    #[doc(hidden)]
    pub fn count_barred(&mut self, now: Instant) -> usize {
        self.count_fenced(now)
    }
}

impl View {
    #[deprecated(note = "renamed to `has_same_quorum`")]
    #[doc(hidden)]
    pub fn binds_like(&self, other: &View) -> bool {
        self.has_same_quorum(other)
    }
}
