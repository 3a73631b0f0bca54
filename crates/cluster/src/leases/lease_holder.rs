//! This node's read lease: how long it may serve from its cache, and when it must drop it (G1, G2, K5).
//!
//! ```text
//! Starting --majority--> Held --time, or no longer Active or Draining--> Expired --majority--> Held
//! any state --graceful stop--> Released
//! ```
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::{Member, PreviousMembership, State, Version};
use tokio::time::Instant;

use crate::expiry::after;
use crate::rules;
use crate::view::View;

/// The voters to request renewals from, and the view to request them under.
#[derive(Clone, Debug)]
pub struct HeartbeatPlan {
    /// The term to pass to [`LeaseHolder::add_lease`] with the answers.
    pub term: u64,
    /// The version of the view.
    pub version: Version,
    /// The voters, without duplicates.
    pub grantors: Vec<Member>,
}

/// The state of a node's lease.
#[derive(Debug)]
enum LeaseState {
    /// The process has never had a lease.
    Starting,
    /// No Remove can succeed without this node before `covered_until`, the latest time that its renewals have covered.
    /// It serves only while it has enough of them: a change of the membership or a fence discards some earlier.
    Held { covered_until: Instant },
    /// Removes may have succeeded without this node.
    Expired,
    /// The process is stopping, and accepts no more renewals (G7).
    Released,
}

/// The renewals that a node has received. It reads no clock: callers pass the time in.
#[derive(Debug)]
pub struct LeaseHolder {
    bound: Duration,
    /// True if the bound was lowered since the view was adopted.
    lowered: bool,
    view: Option<Arc<View>>,
    /// Incremented when the memberships in effect change. Renewals from an earlier term do not count (G1).
    term: u64,
    /// When each voter's renewal expires.
    leases: HashMap<String, Instant>,
    state: LeaseState,
}

impl LeaseHolder {
    /// Starts without a lease or a view.
    #[must_use]
    pub fn new(bound: Duration) -> Self {
        LeaseHolder {
            bound,
            lowered: false,
            view: None,
            term: 0,
            leases: HashMap::new(),
            state: LeaseState::Starting,
        }
    }

    /// Sets the bound for new renewals. If it is lower, existing renewals end with the next view: see
    /// [`LeaseHolder::adopt`].
    pub fn set_bound(&mut self, bound: Duration) {
        self.lowered |= bound < self.bound;
        self.bound = bound;
    }

    /// The current bound.
    #[must_use]
    pub fn bound(&self) -> Duration {
        self.bound
    }

    /// Adopts a view. If the memberships in effect change, serving is suspended until the lease is renewed under the
    /// new view (G2). Returns true if this node may cache nothing under it, and so must drop its copies.
    ///
    /// Renewals stay valid if a version changes only the configuration, addresses or processes. They end if the bound
    /// was lowered, because this node may have missed the version that lowered it, and a voter that granted the old
    /// bound and has since restarted knows only the lower one.
    pub fn adopt(&mut self, view: &Arc<View>) -> bool {
        let lowered = std::mem::take(&mut self.lowered);
        let same = !lowered && self.view.as_ref().is_some_and(|before| before.has_same_quorum(view));
        if !same {
            self.term += 1;
            self.leases.clear();
        }
        self.view = Some(view.clone());
        let expire = !view.may_keep();
        if expire {
            self.end();
        }
        expire
    }

    /// Records a renewal that counts from `sent`, when the heartbeat was sent (G3). Call [`LeaseHolder::expire_if_due`]
    /// first.
    pub fn add_lease(&mut self, voter: &str, term: u64, sent: Instant, length: Duration) {
        if term != self.term {
            return;
        }
        let expires = after(sent, self.bound.min(length));
        match self.leases.get_mut(voter) {
            Some(present) => *present = expires.max(*present),
            None => {
                self.leases.insert(voter.to_owned(), expires);
            }
        }
    }

    /// Discards the renewal from a voter that has fenced this node.
    pub fn revoke(&mut self, voter: &str) {
        self.leases.remove(voter);
    }

    /// Discards all renewals, including those for heartbeats still in flight.
    pub fn expire(&mut self) {
        self.term += 1;
        self.end();
    }

    /// Ends the lease for good (G7).
    pub fn release(&mut self) {
        self.expire();
        self.state = LeaseState::Released;
    }

    fn end(&mut self) {
        self.leases.clear();
        if let LeaseState::Held { .. } = self.state {
            self.state = LeaseState::Expired;
        }
    }

    /// Returns when the lease ends, and extends [`LeaseHolder::covered_until`] to that time. `None` without enough
    /// renewals.
    pub fn update_coverage(&mut self) -> Option<Instant> {
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let counts = |previous: &&PreviousMembership| {
            is_in_effect(previous) && rules::needs_majority_of(previous.version == view.version())
        };
        let until = view.unsettled().iter().filter(counts).map(|previous| self.majority_until(previous));
        // With no membership in effect, there is no voter to grant a lease.
        let until = until.min()??;
        let covered_until = match self.state {
            LeaseState::Starting | LeaseState::Expired => until,
            LeaseState::Held { covered_until } => covered_until.max(until),
            LeaseState::Released => return None,
        };
        self.state = LeaseState::Held { covered_until };
        Some(until)
    }

    /// Returns true if the lease has expired. The caller must then drop all copies before it records another renewal
    /// (K5).
    pub fn expire_if_due(&mut self, now: Instant) -> bool {
        let due = self.covered_until().is_some_and(|covered_until| covered_until <= now);
        if due {
            self.end();
        }
        due
    }

    /// When the copies must be dropped, unless the lease is renewed.
    #[must_use]
    pub fn covered_until(&self) -> Option<Instant> {
        match self.state {
            LeaseState::Held { covered_until } => Some(covered_until),
            LeaseState::Starting | LeaseState::Expired | LeaseState::Released => None,
        }
    }

    /// The voters of every membership in effect, without duplicates; `None` while no renewal would help.
    #[must_use]
    pub fn heartbeat_plan(&self) -> Option<HeartbeatPlan> {
        if let LeaseState::Released = self.state {
            return None;
        }
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let mut names: Vec<&String> =
            view.unsettled().iter().flat_map(|previous| &previous.grantors).collect();
        names.sort();
        names.dedup();
        let voters = names.into_iter().filter_map(|name| view.member(name)).cloned().collect();
        Some(HeartbeatPlan { term: self.term, version: view.version(), grantors: voters })
    }

    /// Until when this node has renewals from a majority of the membership's voters.
    fn majority_until(&self, previous: &PreviousMembership) -> Option<Instant> {
        let mut expiries: Vec<Instant> =
            previous.grantors.iter().filter_map(|voter| self.leases.get(voter)).copied().collect();
        expiries.sort_by(|one, other| other.cmp(one));
        // A membership without voters grants no leases, even if its members may cache entries.
        expiries.get(previous.majority().checked_sub(1)?).copied()
    }
}

/// A membership in which no member may cache anything is ignored, because no node serves under it.
fn is_in_effect(previous: &PreviousMembership) -> bool {
    previous.members.iter().any(|member| matches!(member.state, State::Active | State::Draining))
}
