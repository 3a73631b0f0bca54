//! What fetches need of the group's state, and whom they ask at each step.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::rules;
use groupcache_cluster::view::{Place, View};
use groupcache_ring::Member;
use groupcache_store::value::{Entry, Key, Outcome};
use smallvec::smallvec;
use tokio::time::Instant;

use crate::cache::replica_set::ReplicaSet;
use crate::get::miss::{Coverage, Miss, PerKey};
use crate::state::GroupState;

/// Whom a fetch asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The key's replica in this node's zone, unless that is the owner.
    ZoneReplica,
    Owner,
    /// The member at this index in the key's failover order.
    Failover(usize),
}

/// Time for a fetch beyond the owner's load timeout, so that the owner's error about a slow loader still arrives.
pub(crate) const FETCH_MARGIN: Duration = Duration::from_millis(200);

/// The parts of the group's state that fetches need, captured when they start. Holding the whole state would let a slow
/// fetch keep a replaced cache in memory.
#[derive(Clone)]
pub(crate) struct FetchContext {
    pub(crate) view: Arc<View>,
    pub(super) serves: bool,
    pub(super) replicated: bool,
    /// True until the zone replicas of a group with zone copies have been asked.
    pub(crate) asks_zone_replica: bool,
    restriction: Option<Arc<ReplicaSet>>,
    /// How long a value, and a "not found", may be cached.
    ttl: [Option<Duration>; 2],
    /// True for refreshes: they bring newer copies of cached entries, and ask no failover node.
    pub(crate) refresh: bool,
    /// The peers that have just failed to answer the same batch. They are not asked again.
    pub(crate) unreachable: Vec<String>,
    /// The earliest deadline of a call, and the time after which the view counts as outdated.
    pub(super) deadline: Instant,
}

impl FetchContext {
    /// The context of fetches that start now. `serves`: this node may cache copies.
    pub(crate) fn new(state: &GroupState, view: Arc<View>, serves: bool) -> Self {
        let deadline = after(Instant::now(), state.settings.load_timeout.saturating_add(FETCH_MARGIN));
        let ttl = [state.settings.ttl, state.settings.negative_ttl];
        let replicated = state.settings.is_replicated();
        FetchContext {
            view,
            serves,
            replicated,
            ttl,
            refresh: false,
            unreachable: Vec::new(),
            deadline,
            asks_zone_replica: state.has_zone_copies(),
            restriction: state.restriction.clone(),
        }
    }

    /// The context for the same flights with the current view, from now on.
    pub(super) fn renewed(&self, state: &GroupState) -> Self {
        let view = state.view.as_ref().unwrap_or(&self.view).clone();
        FetchContext {
            refresh: self.refresh,
            asks_zone_replica: self.asks_zone_replica,
            restriction: self.restriction.clone(),
            ..FetchContext::new(state, view, self.serves)
        }
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.deadline <= Instant::now()
    }

    /// Applies the group's own TTL to a fetched entry, and decides whether it may be cached. An owner that is a node
    /// has applied the same TTL; a Go process does not know it.
    pub(super) fn limit_ttl(&self, entry: Entry, keep: bool, now: Instant) -> (Entry, bool) {
        let [ttl, negative] = self.ttl;
        let (ttl, keep) = match entry.outcome {
            Outcome::Value(_) => (ttl, keep),
            Outcome::NotFound => (negative, keep && negative.is_some()),
        };
        let limit = ttl.map(|ttl| after(now, ttl));
        let expires = entry.expires.into_iter().chain(limit).min();
        (Entry { expires, ..entry }, keep)
    }

    /// The peer to ask in this step. `None` if that is this node, or if there is none.
    pub(crate) fn peer(&self, key: &Key, step: Step) -> Option<&Member> {
        let key = key.as_bytes();
        let place = match step {
            Step::ZoneReplica => {
                let owner = self.view.owner(key);
                self.view.zone_replica(key).filter(|replica| Some(*replica) != owner)
            }
            Step::Owner => self.view.owner(key),
            Step::Failover(rank) => {
                let order = self.view.failover_order(key);
                order.get(rank).copied().filter(|_| rank < rules::owners_to_ask(order.len()))
            }
        };
        match place {
            Some(Place::Peer(peer)) => Some(peer),
            Some(Place::Me) | None => None,
        }
    }

    /// Groups the misses that can share a call in this step. It keeps the order of the keys, so that the same Gets
    /// always make the same calls in the same order.
    pub(super) fn group_by_peer(
        &self,
        misses: Vec<Miss>,
        step: Step,
    ) -> PerKey<(Option<&Member>, Vec<Miss>)> {
        if let [miss] = &misses[..] {
            return smallvec![(self.peer(&miss.request.key, step), misses)];
        }
        let mut groups = PerKey::<(Option<&Member>, Vec<Miss>)>::new();
        for miss in misses {
            let peer = self.peer(&miss.request.key, step);
            // A call marks all its keys or none, and a mark on a cold key would only make its writes expensive.
            match groups
                .iter_mut()
                .find(|(other, group)| *other == peer && has_grant(&group[0]) == has_grant(&miss))
            {
                Some((_, group)) => group.push(miss),
                None => groups.push((peer, vec![miss])),
            }
        }
        groups
    }

    /// True if direct writes of the key see a mark at this peer.
    pub(crate) fn can_grant(&self, peer: &Member, key: &Key) -> bool {
        self.restriction.as_ref().is_some_and(|replicas| replicas.contains(&peer.name, key.as_bytes()))
    }
}

pub(super) fn has_grant(miss: &Miss) -> bool {
    matches!(miss.coverage, Coverage::Grant(_))
}
