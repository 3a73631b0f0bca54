//! The state of a running write: what it changes, which members must acknowledge, and which memberships it has learned
//! of.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::peer::{BarRequest, PurgeTarget, RemoveId};
use groupcache_cluster::rules;
use groupcache_cluster::view::{MembershipsInEffect, View};
use groupcache_ring::{Member, PreviousMembership, State, Version};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::legacy::KeyValueGroup;
use crate::legacy::proposal::{Proposal, Refusal};
use crate::legacy::removal::round_result::Round;

/// The timeout for unfencing. A failure is harmless, because a fence soon expires by itself.
const UNFENCE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why an attempt failed.
pub(super) enum AttemptError {
    /// A new attempt may succeed.
    Retry(Vec<NodeFailure>),
    /// The deadline has passed, or too few voters can be reached.
    Failed(Vec<NodeFailure>),
}

impl AttemptError {
    pub(super) fn into_failures(self) -> Vec<NodeFailure> {
        let (Self::Retry(failures) | Self::Failed(failures)) = self;
        failures
    }
}

/// A running Remove, Set or Flush.
pub(in crate::legacy) struct Removal {
    pub(super) group: Arc<KeyValueGroup>,
    pub(super) what: PurgeTarget,
    pub(super) id: RemoveId,
    pub(super) window: Duration,
    /// The caller's deadline.
    pub(super) deadline: Instant,
    pub(super) view: Arc<View>,
    /// Every membership in effect, from the one that was settled at the call to the newest known one (R1, R2).
    pub(super) in_effect: Arc<MembershipsInEffect>,
    /// The newest version of a membership in an answer, and the node that sent it.
    pub(super) newest: Option<(Version, String)>,
    /// The voters that were asked to fence nodes.
    pub(super) fencing_voters: BTreeSet<String>,
    pub(super) fenced_nodes: BTreeSet<String>,
    /// The nodes that enough voters have fenced in this attempt, and the memberships in effect at that time.
    pub(super) blocked: Option<(BTreeSet<String>, Vec<Version>)>,
    /// The write to apply.
    pub(super) proposal: Proposal,
    /// The first round, if it announced a write that has not been applied yet.
    pub(super) announced: Option<Round>,
    /// See [`super::MAX_WRITES`].
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

impl Removal {
    pub(in crate::legacy) fn new(
        group: Arc<KeyValueGroup>,
        view: Arc<View>,
        what: PurgeTarget,
        id: RemoveId,
        proposal: Proposal,
        deadline: Instant,
    ) -> Self {
        Removal {
            window: group.settings().purge_timeout,
            group,
            what,
            id,
            deadline,
            in_effect: Arc::clone(view.in_effect()),
            view,
            newest: None,
            fencing_voters: BTreeSet::new(),
            fenced_nodes: BTreeSet::new(),
            blocked: None,
            proposal,
            announced: None,
            permit: None,
        }
    }

    /// Starts an attempt from the current view.
    pub(super) fn restart(&mut self) {
        self.newest = None;
        self.blocked = None;
        self.adopt_newer_view();
        self.in_effect = Arc::clone(self.view.in_effect());
    }

    /// The write's version.
    pub(in crate::legacy) fn number(&self) -> u64 {
        self.proposal.number
    }

    /// Why a member rejected the write, if one did.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        self.proposal.refusal
    }

    /// True if the write was rejected but may succeed with a higher version.
    pub(in crate::legacy) fn may_retry(&self) -> bool {
        self.refusal() == Some(Refusal::Order)
    }

    pub(in crate::legacy) fn group(&self) -> &Arc<KeyValueGroup> {
        &self.group
    }

    /// Raises the write's version if a member knows a higher one. Returns true if so, and the new version must then be
    /// announced (W2).
    pub(super) fn renumber(&mut self) -> bool {
        self.proposal.renumber(self.id.0)
    }

    /// See [`Proposal::insist`].
    pub(super) fn insist(&mut self) -> bool {
        self.proposal.insist()
    }

    /// Makes the write's version final.
    pub(super) fn fix_number(&mut self) {
        self.proposal.fixed = true;
        self.group.note_number(self.proposal.highest);
    }

    pub(super) fn me(&self) -> &str {
        self.view.me()
    }

    /// Uses the view that this node has adopted meanwhile. Returns true if there is one.
    pub(super) fn adopt_newer_view(&mut self) -> bool {
        match self.group.view() {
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

    /// Records that enough voters of every membership in effect have fenced these nodes.
    pub(super) fn note_blocked(&mut self, nodes: &BTreeSet<String>) {
        self.blocked = Some((nodes.clone(), self.in_effect.versions().collect()));
    }

    /// True if that was recorded for all these nodes, and no newer membership has taken effect since.
    pub(super) fn has_blocked(&self, nodes: &BTreeSet<String>) -> bool {
        self.blocked.as_ref().is_some_and(|(blocked, versions)| {
            nodes.is_subset(blocked) && self.in_effect.versions().eq(versions.iter().copied())
        })
    }

    /// True if enough voters fence the unreachable nodes to deny them a majority in every membership in effect (R2).
    /// `holds` tells whether a voter has fenced them.
    pub(super) fn are_blocked(&self, unreachable: &BTreeSet<String>, holds: impl Fn(&str) -> bool) -> bool {
        unreachable.is_empty()
            || self.in_effect.previous_memberships.iter().filter(|previous| self.is_in_effect(previous)).all(
                |previous| {
                    let fences = previous
                        .grantors
                        .iter()
                        .filter(|voter| holds(voter) && !unreachable.contains(*voter));
                    !previous.grantors.is_empty() && fences.count() >= previous.blocking()
                },
            )
    }

    /// A membership in which no member may cache entries is ignored, because no node can serve under it. The newest one
    /// always counts, because unknown memberships may follow it.
    fn is_in_effect(&self, previous: &PreviousMembership) -> bool {
        previous.version == self.view.version()
            || previous.members.iter().any(|member| matches!(member.state, State::Active | State::Draining))
    }

    /// Removes this Remove's fences on nodes that have acknowledged (R4), without waiting for the voters.
    pub(super) fn unfence(&mut self, nodes: &[String]) {
        if nodes.is_empty() || self.fencing_voters.is_empty() {
            return;
        }
        for node in nodes {
            self.fenced_nodes.remove(node);
        }
        let group = self.group.clone();
        let me = self.me().to_owned();
        let request = BarRequest { id: self.id, nodes: nodes.into(), lift: true };
        let call = group.call_to_peer(self.view.version(), Instant::now() + UNFENCE_TIMEOUT, request);
        let voters: Vec<Arc<Member>> =
            self.fencing_voters.iter().filter_map(|name| self.in_effect.members.get(name)).cloned().collect();
        for voter in voters {
            if voter.name == me {
                group.leases.fence(self.id, nodes, true);
                continue;
            }
            let (group, call) = (group.clone(), call.clone());
            // If this fails, the fence expires by itself.
            tokio::spawn(async move { group.peers.ask(&voter, call).await.ok() });
        }
    }

    /// Removes all fences when the Remove ends.
    pub(super) fn unfence_all(&mut self) {
        let nodes: Vec<String> = std::mem::take(&mut self.fenced_nodes).into_iter().collect();
        self.unfence(&nodes);
    }
}
