//! The result of a poll: the status of every member that answers. Recovery and planning are pure functions of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::view::View;
use groupcache_ring::{Member, State};
use tokio::time::Instant;

use crate::layout::{Epoch, Layout};
use crate::wire::message::Status;

/// Two clocks may differ by 1/32 of the time that they measure.
pub(super) const DRIFT_SHARE: u32 = 32;

#[derive(Clone)]
pub(crate) struct ClusterStatus {
    pub(super) view: Arc<View>,
    /// All other nodes that were asked.
    pub(super) members: BTreeMap<String, Member>,
    /// Including this node's.
    pub(super) answers: BTreeMap<String, Status>,
    pub(super) layouts: BTreeMap<Epoch, Layout>,
    /// The nodes that have answered with neither a status nor that they lack the group.
    pub(super) silent: BTreeSet<String>,
    /// The silent nodes that have released their lease.
    pub(super) released: BTreeSet<String>,
    /// The silent nodes whose host has refused the connection.
    pub(super) not_running: BTreeSet<String>,
    /// When the polls were sent.
    pub(super) began: Instant,
    /// How far apart the answers may be in time.
    pub(super) spread: Duration,
    /// The staleness bound, which is the length of a lease.
    pub(super) bound: Duration,
}

impl ClusterStatus {
    /// A poll without any answers yet.
    pub(super) fn new(view: Arc<View>, members: Vec<Member>, bound: Duration, began: Instant) -> Self {
        let others = members.into_iter().filter(|member| member.name != view.me());
        ClusterStatus {
            members: others.map(|member| (member.name.clone(), member)).collect(),
            view,
            answers: BTreeMap::new(),
            layouts: BTreeMap::new(),
            silent: BTreeSet::new(),
            released: BTreeSet::new(),
            not_running: BTreeSet::new(),
            began,
            spread: Duration::ZERO,
            bound,
        }
    }

    pub(super) fn add(&mut self, name: String, mut status: Status) {
        self.layouts.extend(status.layouts.drain(..).map(|layout| (layout.epoch, layout)));
        self.answers.insert(name, status);
    }

    pub(super) fn add_own(&mut self, status: Status) {
        self.add(self.view.me().to_owned(), status);
    }

    pub(super) fn own(&self) -> &Status {
        &self.answers[self.view.me()]
    }

    /// The number of entries at a node, if it has answered.
    pub(crate) fn entries_at(&self, name: &str) -> Option<u64> {
        self.answers.get(name).map(|status| status.entries)
    }

    pub(super) fn has_entries(&self) -> bool {
        self.answers.values().any(|status| status.entries > 0)
    }

    pub(super) fn is_active_somewhere(&self, epoch: Epoch) -> bool {
        self.answers.values().any(|status| status.has_activated(epoch))
    }

    /// True if some nodes have another static member list.
    pub(super) fn has_mixed_lists(&self) -> bool {
        let own = self.own();
        self.answers.values().any(|status| status.view == own.view && status.roster != own.roster)
    }

    /// A node's state in the membership. One that is only in the static lists of others is Active.
    pub(super) fn state(&self, name: &str) -> Option<State> {
        match self.view.snapshot().member(name) {
            Some(member) => Some(member.state),
            None => self.view.member(name).is_none().then_some(State::Active),
        }
    }

    /// One staleness bound after this time, on any node's clock.
    pub(super) fn bound_after(&self, time: Instant) -> Instant {
        after(time, self.bound - self.bound / DRIFT_SHARE)
    }

    /// True if too few other voters are running to fence this node. One that starts cannot do so for a staleness bound.
    pub(super) fn is_unfenceable(&self) -> bool {
        if self.not_running.is_empty() {
            return false;
        }
        let is_running = |voter: &&String| **voter != self.view.me() && !self.not_running.contains(*voter);
        let mut memberships = self.view.unsettled().iter();
        memberships
            .any(|membership| membership.voters.iter().filter(is_running).count() < membership.blocking())
    }

    /// The silent members that may hold a lease.
    pub(super) fn to_fence(&self) -> Vec<&Member> {
        let memberships = self.view.unsettled().iter();
        let holders: BTreeSet<&str> =
            memberships.flat_map(|membership| lease_holders(&membership.members)).collect();
        let silent = self.silent.iter().filter(|name| holders.contains(name.as_str()));
        silent.filter_map(|name| self.members.get(name)).collect()
    }
}

/// The members that may hold a lease.
pub(super) fn lease_holders(members: &[Member]) -> impl Iterator<Item = &str> {
    members.iter().filter(|member| member.state != State::Joining).map(|member| member.name.as_str())
}
