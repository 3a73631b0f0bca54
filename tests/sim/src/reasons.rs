//! Checks that each load is justified: the node owns the key, a peer considers it the owner, or the owners were
//! unreachable.
//!
//! Only the message network reports calls between nodes. Over the real transport, every load counts as justified.

use std::collections::VecDeque;
use std::sync::Arc;

use groupcache_cluster::view::{Place, View};
use groupcache_ring::Version;
use groupcache_store::value::Key;

use crate::plan::{MAX_NODES, Plan};

/// The fetch timeout in milliseconds: the load timeout plus a margin. A failure to reach an owner justifies a load for
/// this long.
const FETCH: u64 = 3200;

/// How long views and failures are recorded, in milliseconds. A load starts within one load timeout of the start of its
/// flight, or slightly later if previous owners are asked first.
const RECORDED: u64 = 3 * FETCH;

/// The tolerance between the clocks of the nodes and of the simulation, in milliseconds.
const SLACK: u64 = 5;

/// The justifications of all nodes. Times are simulation time minus the time the node's host was suspended.
#[derive(Debug)]
pub struct Reasons {
    nodes: Vec<Node>,
}

#[derive(Clone, Debug, Default)]
struct Node {
    /// True if the calls between this node and its peers are reported.
    reported: bool,
    /// How long its host has been suspended in total.
    slept: u64,
    /// When its process last resumed after a freeze, and how long the freeze lasted. Running calls continue as if no
    /// time had passed.
    frozen: (u64, u64),
    /// Its views, the newest last, each with the time at which the next one replaced it.
    views: VecDeque<(Arc<View>, u64)>,
    /// By key: the number of peers that wait for it, and when the last one stopped waiting.
    peer_gets: Vec<(usize, Option<u64>)>,
    /// By key: peers that could not be reached for it, and when.
    unreachable: Vec<VecDeque<(String, u64)>>,
}

impl Reasons {
    /// Records for a new run.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        let node = Node {
            peer_gets: vec![(0, None); plan.keys],
            unreachable: vec![VecDeque::new(); plan.keys],
            ..Node::default()
        };
        Reasons { nodes: vec![node; MAX_NODES] }
    }

    /// Records the start of a process. The reasons of the process before it no longer count.
    pub fn process_starts(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        node.reported = true;
        node.views.clear();
        node.peer_gets.fill((0, None));
        node.unreachable.iter_mut().for_each(VecDeque::clear);
    }

    /// Records that a node's host was suspended.
    pub fn record_suspend(&mut self, node: usize, milliseconds: u64) {
        self.nodes[node].slept += milliseconds;
    }

    /// Records that a node's process resumes after a freeze.
    pub fn record_freeze(&mut self, now: u64, node: usize, milliseconds: u64) {
        let node = &mut self.nodes[node];
        node.frozen = (now - node.slept, milliseconds);
    }

    /// Records the view that a node uses from now on.
    pub fn record_view(&mut self, now: u64, node: usize, view: Arc<View>) {
        let node = &mut self.nodes[node];
        let now = now - node.slept;
        if let Some((_, until)) = node.views.back_mut() {
            *until = now;
        }
        node.views.push_back((view, u64::MAX));
        while node.views.front().is_some_and(|(_, until)| until.saturating_add(RECORDED) < now) {
            node.views.pop_front();
        }
    }

    /// The recorded view of a node with this version.
    #[must_use]
    pub fn view_of(&self, node: usize, version: Version) -> Option<Arc<View>> {
        self.nodes[node].views.iter().map(|(view, _)| view).find(|view| view.version() == version).cloned()
    }

    /// Records that a peer asks a node for a key.
    pub fn begin_peer_get(&mut self, node: usize, key: usize) {
        self.nodes[node].peer_gets[key].0 += 1;
    }

    /// Records that a peer has its answer, or has stopped waiting.
    pub fn end_peer_get(&mut self, now: u64, node: usize, key: usize) {
        let node = &mut self.nodes[node];
        let now = now - node.slept;
        // Saturates, because the peer may have asked the process before this one.
        let (waiting, last) = &mut node.peer_gets[key];
        *waiting = waiting.saturating_sub(1);
        *last = Some(now);
    }

    /// Records that a node could not reach a peer for a key.
    pub fn record_unreachable(&mut self, now: u64, node: usize, peer: &str, key: usize) {
        let node = &mut self.nodes[node];
        let now = now - node.slept;
        let unreachable = &mut node.unreachable[key];
        unreachable.retain(|(other, at)| other != peer && at + RECORDED >= now);
        unreachable.push_back((peer.to_owned(), now));
    }

    /// True if a node may fetch a key from this peer.
    #[must_use]
    pub fn may_fetch(&self, now: u64, node: usize, peer: &str, key: usize, name: &Key, view: &View) -> bool {
        let owners = view.failover_order(name.as_bytes());
        let is_peer = |place: &Place<'_>| peer_name(place) == Some(peer);
        match owners.iter().position(is_peer) {
            Some(0) => true,
            Some(rank) => {
                let within = FETCH + self.nodes[node].last_freeze(now);
                peer_name(&owners[rank - 1])
                    .is_some_and(|owner| self.nodes[node].could_not_reach(now, within, owner, key))
            }
            None => false,
        }
    }

    /// True if a node may load a key. `waited` is the time since the start of the load's flight, by the node's clock.
    #[must_use]
    pub fn may_load(&self, now: u64, node: usize, key: usize, name: &Key, waited: u64) -> bool {
        let node = &self.nodes[node];
        let flight_start = (now - node.slept).saturating_sub(waited + SLACK);
        let (waiting, last) = node.peer_gets[key];
        if !node.reported || waiting > 0 || last.is_some_and(|last| last >= flight_start) {
            return true;
        }
        node.views.iter().any(|(view, until)| {
            let owners = view.failover_order(name.as_bytes());
            let owns = !matches!(owners.first(), Some(Place::Peer(_)));
            if owns && *until >= flight_start {
                return true;
            }
            let mut owners_before = owners.iter().map_while(peer_name);
            *until >= flight_start.saturating_sub(FETCH)
                && owners_before.all(|owner| node.could_not_reach(now, waited + FETCH, owner, key))
        })
    }
}

impl Node {
    /// How long its last freeze lasted, if the process has only just resumed.
    fn last_freeze(&self, now: u64) -> u64 {
        let (resumed, lasted) = self.frozen;
        if now - self.slept <= resumed + SLACK { lasted } else { 0 }
    }

    /// True if it could not reach this peer for a key within the last `within` milliseconds.
    fn could_not_reach(&self, now: u64, within: u64, peer: &str, key: usize) -> bool {
        let since = (now - self.slept).saturating_sub(within + SLACK);
        self.unreachable[key].iter().any(|(other, at)| other == peer && *at >= since)
    }
}

/// The name of a peer; `None` for the node itself.
fn peer_name<'a>(place: &Place<'a>) -> Option<&'a str> {
    match place {
        Place::Me => None,
        Place::Peer(member) => Some(&member.name),
    }
}
