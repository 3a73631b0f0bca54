//! Checks how a node serves a peer's Get: what it waits for, and where the answer comes from (K6).

use groupcache_cluster::answer::Source;
use groupcache_cluster::view::Place;
use groupcache_ring::Version;
use groupcache_store::value::Key;

use crate::messages::node::Node;
use crate::messages::outgoing::Forwarding;

/// What a node may do for a peer's Get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It is asked as the owner or a failover node, and loads a missing key.
    Owner,
    /// It is asked as the zone replica, and fetches a missing key.
    ZoneReplica,
    /// It is asked as the zone replica, but is not by its own view. It may do neither.
    OtherNode,
}

/// A key that a peer waits for, until this is dropped.
#[derive(Debug)]
pub struct PeerGet<'a> {
    node: &'a Node,
    key: &'a Key,
    index: usize,
    role: Role,
    /// [`foreign_owner`] when the Get arrived.
    owner_before: Option<Version>,
    /// The node's peek hits for the key at that time.
    peek_hits_before: u64,
    /// True if the last check found no progress.
    was_idle: bool,
}

impl<'a> PeerGet<'a> {
    /// Call it before the node starts to serve the Get.
    #[must_use]
    pub fn begin(node: &'a Node, key: &'a Key, forwarding: Forwarding) -> Self {
        let index = node.shared.key_index(key);
        let role = match forwarding {
            Forwarding::Never => Role::Owner,
            Forwarding::AsZoneReplica if is_zone_replica(node, key) => Role::ZoneReplica,
            Forwarding::AsZoneReplica => Role::OtherNode,
        };
        // Only such a Get justifies a load.
        if role == Role::Owner {
            node.shared.checker.lock().reasons().begin_peer_get(node.me, index);
        }
        let owner_before = foreign_owner(node, key);
        let peek_hits_before = node.outgoing.peek_hits(key);
        PeerGet { node, key, index, role, owner_before, peek_hits_before, was_idle: false }
    }

    /// K6: checks that the answer is from the main cache, a load or a peek. Only a zone replica may fetch it.
    pub fn check_source(&self, source: Source) {
        let PeerGet { node, key, .. } = *self;
        let origin = match source {
            Source::Hot => "a hot copy",
            Source::Peer if self.role == Role::ZoneReplica => return,
            Source::Peer if node.outgoing.peek_hits(key) == self.peek_hits_before => "a fetch of its own",
            Source::Peer if !self.may_peek() => "a peek, but does not own it",
            _ => return,
        };
        self.report("K6", format!("n{} answered a peer's {key:?} from {origin}", node.me));
    }

    /// With zones, every node that loads peeks at the replicas. Without, only a new owner peeks at the previous ones.
    fn may_peek(&self) -> bool {
        self.node.shared.plan.zones > 0
            || self.owner_before.is_none()
            || self.owner_before != foreign_owner(self.node, self.key)
    }

    /// Checks that the Get waits for a load at this node, as nodes could otherwise deadlock. A zone replica may also
    /// wait for a call that cannot lead back to it. There is a short gap between two loads or calls, so only two
    /// consecutive checks without one are a violation.
    pub fn check_progress(&mut self) {
        let PeerGet { node, key, .. } = *self;
        let is_loading = node.shared.database.lock().is_loading(self.index, node.me);
        let is_fetching = self.role == Role::ZoneReplica && node.outgoing.has_call_to_wait_for(key);
        let is_idle = !is_loading && !is_fetching;
        if is_idle && self.was_idle {
            let flights = node.group().map_or(0, |group| group.sizes().flights);
            let state = match self.role {
                Role::ZoneReplica => "as its zone replica, and neither asks an owner nor loads",
                Role::Owner | Role::OtherNode => "and loads nothing",
            };
            self.report("deadlock", format!("n{} waits for {key:?} {state} ({flights} flights)", node.me));
        }
        self.was_idle = is_idle;
    }

    fn report(&self, guarantee: &'static str, what: String) {
        let shared = &self.node.shared;
        shared.checker.lock().report_violation(shared.now(), guarantee, what);
    }
}

impl Drop for PeerGet<'_> {
    fn drop(&mut self) {
        if self.role == Role::Owner {
            let shared = &self.node.shared;
            shared.checker.lock().reasons().end_peer_get(shared.now(), self.node.me, self.index);
        }
    }
}

fn is_zone_replica(node: &Node, key: &Key) -> bool {
    node.groups.view().is_some_and(|view| view.zone_replica(key.as_bytes()) == Some(Place::Me))
}

/// The current view's version if another node owns the key in it; `None` if this node or no node does.
fn foreign_owner(node: &Node, key: &Key) -> Option<Version> {
    let view = node.groups.view()?;
    matches!(view.owner(key.as_bytes()), Some(Place::Peer(_))).then(|| view.version())
}
