//! What the steps of a Remove share: its id, its time limits, and the memberships that it has learned of.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::peer::RemoveId;
use groupcache_cluster::rules;
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::view::{MembershipsInEffect, View};
use groupcache_ring::{PreviousMembership, State, Version};
use tokio::time::Instant;

use crate::cache::LocalCache;

/// Why an attempt failed.
pub(super) enum AttemptError {
    /// A fenced member has answered after all, so a new first round may spare the wait for its lease (R6).
    LateAnswer,
    /// A new attempt may succeed.
    Retry(Vec<NodeFailure>),
    /// The deadline has passed, or too few voters can be reached.
    Failed(Vec<NodeFailure>),
}

/// The members that a Remove must reach, and the time that it has.
pub(super) struct Scope {
    pub(super) cache: Arc<LocalCache>,
    pub(super) id: RemoveId,
    pub(super) window: Duration,
    /// The caller's deadline.
    pub(super) deadline: Instant,
    pub(super) view: Arc<View>,
    /// Every membership in effect, from the one that was settled at the call to the newest known one (R1, R2).
    pub(super) in_effect: Arc<MembershipsInEffect>,
    /// The newest version of a membership in an answer, and the node that sent it.
    newest: Option<(Version, String)>,
}

impl Scope {
    pub(super) fn new(cache: Arc<LocalCache>, view: Arc<View>, deadline: Instant) -> Self {
        Scope {
            window: cache.settings().purge_timeout,
            cache,
            // Each process seeds its randomness differently, so no two Removes have the same id.
            id: RemoveId(random_state().hash_one(0u8)),
            deadline,
            in_effect: Arc::clone(view.in_effect()),
            view,
            newest: None,
        }
    }

    /// The scope of a write that starts now. Only a member can coordinate one, because others do not know all members.
    pub(super) fn of_member(cache: &Arc<LocalCache>, deadline: Instant) -> Result<Self, RemoveError> {
        let view = cache.view().filter(|view| view.my_state().is_some()).ok_or(RemoveError::NotReady)?;
        Ok(Scope::new(cache.clone(), view, deadline))
    }

    pub(super) fn is_voter(&self, node: &str) -> bool {
        self.in_effect
            .previous_memberships
            .iter()
            .flat_map(|previous| &previous.voters)
            .any(|voter| voter == node)
    }

    /// The deadline of a step that starts now and may take one window.
    pub(super) fn step_deadline(&self) -> Instant {
        self.deadline.min(after(Instant::now(), self.window))
    }

    /// Starts an attempt from the current view.
    pub(super) fn restart(&mut self) {
        self.newest = None;
        self.adopt_newer_view();
        self.in_effect = Arc::clone(self.view.in_effect());
    }

    pub(super) fn me(&self) -> &str {
        self.view.me()
    }

    /// Uses the view that this node has adopted meanwhile. Returns true if there is one.
    pub(super) fn adopt_newer_view(&mut self) -> bool {
        match self.cache.view() {
            Some(newer) if newer.version() > self.view.version() => {
                Arc::make_mut(&mut self.in_effect).add(newer.unsettled());
                self.view = newer;
                true
            }
            _ => false,
        }
    }

    /// Records the version of the membership in a node's answer.
    pub(super) fn note_version(&mut self, node: &str, version: Version) {
        if self.newest.as_ref().is_none_or(|(newest, _)| version > *newest) {
            self.newest = Some((version, node.to_owned()));
        }
    }

    /// Fails if a node has answered with a newer membership than this node's: the Remove must adopt that first.
    pub(super) fn newer_membership(&self) -> Option<NodeFailure> {
        let (version, node) = self
            .newest
            .as_ref()
            .filter(|(version, _)| rules::extends_remove(*version > self.view.version()))?;
        let reason =
            format!("has membership {version} and this node only {}; try again", self.view.version());
        Some(NodeFailure { node: node.clone(), reason })
    }

    /// True if enough voters fence the unreachable nodes to deny them a majority in every membership in effect (R2).
    /// `holds` tells whether a voter has fenced them.
    pub(super) fn are_blocked(&self, unreachable: &BTreeSet<String>, holds: impl Fn(&str) -> bool) -> bool {
        unreachable.is_empty()
            || self.in_effect.previous_memberships.iter().filter(|previous| self.is_in_effect(previous)).all(
                |previous| {
                    let fences =
                        previous.voters.iter().filter(|voter| holds(voter) && !unreachable.contains(*voter));
                    !previous.voters.is_empty() && fences.count() >= previous.blocking()
                },
            )
    }

    /// A membership in which no member may cache entries is ignored, because no node can serve under it. The newest one
    /// always counts, because unknown memberships may follow it.
    fn is_in_effect(&self, previous: &PreviousMembership) -> bool {
        previous.version == self.view.version()
            || previous.members.iter().any(|member| matches!(member.state, State::Active | State::Draining))
    }
}
