//! The grants that this node has: how long it may serve copies, and when it has to drop them (G1, G2, K5).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::{Member, PreviousMembership, State, Version};
use tokio::time::Instant;

use crate::expiry::after;
use crate::rules;
use crate::view::View;

/// Which grantors to ask for grants, and under which view.
#[derive(Clone, Debug)]
pub struct HeartbeatPlan {
    /// The term to pass to [`LeaseHolder::add_lease`] with the answers.
    pub term: u64,
    /// The version of the view.
    pub version: Version,
    /// The grantors, without duplicates.
    pub grantors: Vec<Member>,
}

/// The grants that a node has. It reads no clock: callers pass the time in.
#[derive(Debug)]
pub struct LeaseHolder {
    bound: Duration,
    /// True if the bound was lowered since the view was adopted.
    lowered: bool,
    view: Option<Arc<View>>,
    /// Counts views whose binding memberships differ. Grants from an earlier term do not count (G1).
    term: u64,
    /// When each grantor's grant runs out.
    leases: HashMap<String, Instant>,
    /// When the copies have to be dropped: the latest moment until which the grants since the last lapse allowed this
    /// node to serve.
    covered_until: Option<Instant>,
}

impl LeaseHolder {
    /// No grants, and no view yet.
    #[must_use]
    pub fn new(bound: Duration) -> Self {
        LeaseHolder {
            bound,
            lowered: false,
            view: None,
            term: 0,
            leases: HashMap::new(),
            covered_until: None,
        }
    }

    /// Sets the bound of new grants. If it is lower, the present grants end with the next view: see [`LeaseHolder::adopt`].
    pub fn set_bound(&mut self, bound: Duration) {
        self.lowered |= bound < self.bound;
        self.bound = bound;
    }

    /// The bound in force.
    #[must_use]
    pub fn bound(&self) -> Duration {
        self.bound
    }

    /// Adopts a view. If other memberships bind than before, serving is suspended until there are grants under the new
    /// view (G2). Returns true if this node may keep nothing under it, and so has to drop its copies.
    ///
    /// The grants stay if a version changes only the configuration, addresses or processes. But they end if the bound
    /// was lowered: this node may have missed the version that lowered it. A grantor that granted by the former bound,
    /// and has restarted since, knows only the lower one.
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
            self.leases.clear();
            self.covered_until = None;
        }
        expire
    }

    /// Adds a grant for a heartbeat that was sent at `sent`, from where it runs (G3). Call [`LeaseHolder::expire_if_due`]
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

    /// Removes the grant of a grantor that bars this node.
    pub fn revoke(&mut self, voter: &str) {
        self.leases.remove(voter);
    }

    /// Drops all grants, including those for heartbeats that are still under way.
    pub fn expire(&mut self) {
        self.term += 1;
        self.covered_until = None;
        self.leases.clear();
    }

    /// Returns until when copies may be served, and extends [`LeaseHolder::covered_until`] to that moment. `None` without
    /// enough grants.
    pub fn update_coverage(&mut self) -> Option<Instant> {
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let counts = |previous: &&PreviousMembership| {
            binds(previous) && rules::needs_majority_of(previous.version == view.version())
        };
        let until = view.unsettled().iter().filter(counts).map(|previous| self.majority_until(previous));
        // If no membership binds, there is no grantor that could give the right to serve.
        let until = until.min()??;
        self.covered_until = Some(self.covered_until.map_or(until, |covered_until| covered_until.max(until)));
        Some(until)
    }

    /// Returns true if the coverage has run out. Then the caller has to drop all copies before it adds another grant
    /// (K5).
    pub fn expire_if_due(&mut self, now: Instant) -> bool {
        let due = self.covered_until.is_some_and(|covered_until| covered_until <= now);
        if due {
            self.covered_until = None;
            self.leases.clear();
        }
        due
    }

    /// When the copies have to be dropped, unless more grants arrive.
    #[must_use]
    pub fn covered_until(&self) -> Option<Instant> {
        self.covered_until
    }

    /// The grantors of every membership that binds, without duplicates; `None` while no grant would help.
    #[must_use]
    pub fn heartbeat_plan(&self) -> Option<HeartbeatPlan> {
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let mut names: Vec<&String> =
            view.unsettled().iter().flat_map(|previous| &previous.grantors).collect();
        names.sort();
        names.dedup();
        let voters = names.into_iter().filter_map(|name| view.member(name)).cloned().collect();
        Some(HeartbeatPlan { term: self.term, version: view.version(), grantors: voters })
    }

    /// Until when this node has grants from a majority of the membership's grantors.
    fn majority_until(&self, previous: &PreviousMembership) -> Option<Instant> {
        let mut expiries: Vec<Instant> =
            previous.grantors.iter().filter_map(|voter| self.leases.get(voter)).copied().collect();
        expiries.sort_by(|one, other| other.cmp(one));
        // A membership without grantors gives no node the right to serve, even if its members may keep entries.
        expiries.get(previous.majority().checked_sub(1)?).copied()
    }
}

/// A membership in which no member may keep anything does not bind, because no node serves by it.
fn binds(previous: &PreviousMembership) -> bool {
    previous.members.iter().any(|member| matches!(member.state, State::Active | State::Draining))
}
