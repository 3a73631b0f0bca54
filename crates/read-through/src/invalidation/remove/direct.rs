//! The round of a direct write, which purges only the replicas of its keys (D3).
//!
//! It handles no failure itself: the keys that it leaves in doubt are broadcast.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::direct::{PlacementId, is_small_cluster};
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::{
    KeyPositions, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget,
};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_store::value::Key;
use smallvec::{SmallVec, smallvec};
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::cache::replica_set::{ReplicaSet, Replication};
use crate::invalidation::purge::purge_as_replica;
use crate::invalidation::remove::clients::PendingClients;
use crate::invalidation::remove::scope::Scope;
use crate::owners::is_owner;

/// The replicas for a write that starts now.
#[derive(Clone)]
pub(super) struct Route {
    replicas: Arc<ReplicaSet>,
    placement: PlacementId,
}

impl Route {
    /// `None` if the write must go to all members. Counts the reason for that.
    pub(super) fn of(cache: &LocalCache, source_version: Option<u64>) -> Option<Self> {
        let state = cache.state.load();
        let view = state.view()?;
        let count = if cache.leases.direct_timing().is_none()
            || state.replication() == Replication::Everywhere
            || view.fleet().is_some()
        {
            Count::BroadcastsDisabled
        } else if is_small_cluster(view) {
            Count::DirectWrites
        } else if source_version.is_some() {
            Count::BroadcastsVersion
        } else if let Some(replicas) = &state.restriction
            && let Some(placement) = replicas.placement
            && cache.leases.allows_direct_writes(cache.leases.clock().now())
        {
            return Some(Route { replicas: replicas.clone(), placement });
        } else {
            Count::BroadcastsUnstable
        };
        cache.count(count);
        None
    }

    /// True if the voters still allow direct writes to these replicas (D4).
    pub(super) fn is_valid(&self, cache: &LocalCache) -> bool {
        cache.leases.allows_direct_writes(cache.leases.clock().now())
            && cache.state.load().restriction.as_ref().is_some_and(|now| Arc::ptr_eq(now, &self.replicas))
    }
}

/// What the round has achieved for a key, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyOutcome {
    /// No node has the old value.
    Done,
    /// No replica has it, but other nodes may have grants.
    Marked,
    /// A replica has not acknowledged in time.
    ReplicaMissing,
    /// Direct writes have ended during the round.
    Ended,
}

/// A direct round that has run.
pub(super) struct DirectRound {
    scope: Scope,
    keys: Arc<[Key]>,
    /// True for the one key of a Set.
    store_follows: bool,
    outcomes: SmallVec<[KeyOutcome; 8]>,
    /// The generation that the purge has returned at the owner, for a Set.
    pub(super) generation: Option<u64>,
    clients: PendingClients,
}

impl DirectRound {
    /// Purges the keys at their replicas. `store_follows`: it is the one key of a Set.
    pub(super) async fn run(scope: Scope, route: &Route, keys: Arc<[Key]>, store_follows: bool) -> Self {
        // A broadcast would wait for a slow replica, too, and cost more CPU time when that is short, so the replicas
        // get half of a round's time.
        let now = Instant::now();
        let deadline = now + scope.deadline.saturating_duration_since(now).min(scope.window) / 2;
        // The window need not outlast the round, unless it also covers the value of a Set. Messages carry whole
        // milliseconds.
        let half = Duration::from_millis(scope.window.as_millis().div_ceil(2) as u64);
        let window = if store_follows { scope.window } else { half };
        let mut round = DirectRound {
            outcomes: smallvec![KeyOutcome::Done; keys.len()],
            scope,
            keys,
            store_follows,
            generation: None,
            clients: PendingClients::default(),
        };
        let window_end = after(round.scope.cache.leases.clock().now(), window);
        let mut by_replica = positions_by_replica(route, &round.keys);
        if let Some(at) = by_replica.iter().position(|(replica, _)| *replica == route.replicas.view.me()) {
            let (me, positions) = by_replica.swap_remove(at);
            let keys = round.keys_at(&positions);
            let purged = purge_as_replica(&round.scope.cache, route.placement, &keys, window, store_follows);
            round.clients = PendingClients::new(purged.holders);
            round.note_answer(me, &positions, purged.marked, purged.generation);
        }
        let calls = by_replica.iter().map(|(replica, positions)| {
            round.purge_at(replica, route.placement, round.keys_at(positions), window, deadline)
        });
        let reports = join_all(calls).await;
        for ((replica, positions), report) in by_replica.iter().zip(reports) {
            let report = report.unwrap_or_default();
            round.clients.note_report(&round.scope, replica, report.clients);
            round.note_answer(replica, positions, report.marked, report.generation);
        }
        let cache = &round.scope.cache;
        if cache.leases.clock().now() >= window_end {
            // The first replica was purged, its window closed, and it may have copied the old value from the second
            // before that one was purged (K2).
            round.outcomes.fill(KeyOutcome::ReplicaMissing);
        } else if !route.is_valid(cache) {
            // The permission expired during the round, so another node may have lifted its restriction and copied the
            // old value from a replica that was not purged yet (D4).
            round.outcomes.fill(KeyOutcome::Ended);
        }
        match round.outcome() {
            // The owner may still refuse the value, so a Set is counted after that.
            KeyOutcome::Done if store_follows => {}
            KeyOutcome::Done => cache.count(Count::DirectWrites),
            KeyOutcome::Marked => cache.count(Count::BroadcastsHotKey),
            KeyOutcome::ReplicaMissing => cache.count(Count::BroadcastsReplica),
            KeyOutcome::Ended => cache.count(Count::BroadcastsUnstable),
        }
        round
    }

    /// The worst outcome of any key.
    pub(super) fn outcome(&self) -> KeyOutcome {
        self.outcomes.iter().copied().max().unwrap_or(KeyOutcome::Done)
    }

    /// The keys that must be broadcast.
    pub(super) fn remaining_keys(&self) -> Vec<Key> {
        let remaining =
            self.keys.iter().zip(&self.outcomes).filter(|(_, outcome)| **outcome != KeyOutcome::Done);
        remaining.map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn view(&self) -> &Arc<View> {
        &self.scope.view
    }

    /// Waits until no client of a replica serves an old copy (N4).
    pub(super) async fn wait_for_clients(&mut self) -> Result<(), RemoveError> {
        if self.clients.is_empty() {
            return Ok(());
        }
        Box::pin(self.clients.wait(&self.scope)).await
    }

    fn keys_at(&self, positions: &[usize]) -> Arc<[Key]> {
        if positions.len() == self.keys.len() {
            return self.keys.clone();
        }
        positions.iter().map(|&at| self.keys[at].clone()).collect()
    }

    /// `None` unless the replica acknowledges.
    async fn purge_at(
        &self,
        replica: &str,
        placement: PlacementId,
        keys: Arc<[Key]>,
        window: Duration,
        deadline: Instant,
    ) -> Option<PurgeReport> {
        let Scope { cache, view, id, .. } = &self.scope;
        let member =
            self.scope.in_effect.members.get(replica).filter(|_| !cache.leases.is_unresponsive(replica))?;
        let request = PurgeRequest {
            what: PurgeTarget::Keys(keys),
            window,
            source_version: None,
            id: *id,
            round: PurgeRound::First,
            store_follows: self.store_follows,
            placement: Some(placement),
            absent: None,
        };
        let call = cache.call_to_peer(view.version(), deadline, request);
        match cache.peers.ask(member, call).await.ok()?.answer.outcome {
            PurgeOutcome::Purged(report) => Some(report),
            PurgeOutcome::UnknownGroup => None,
        }
    }

    fn note_answer(
        &mut self,
        replica: &str,
        positions: &[usize],
        marked: Option<KeyPositions>,
        generation: u64,
    ) {
        for (index, &at) in positions.iter().enumerate() {
            let outcome = match marked {
                Some(marked) if marked.contains(index) && !is_off(Rule::WidenOnMark) => KeyOutcome::Marked,
                Some(_) => KeyOutcome::Done,
                None => KeyOutcome::ReplicaMissing,
            };
            self.outcomes[at] = self.outcomes[at].max(outcome);
        }
        if self.store_follows
            && let [key] = &self.keys[..]
            && is_owner(&self.scope.view, replica, key.as_bytes())
        {
            self.generation = Some(generation);
        }
    }
}

type Positions = SmallVec<[usize; 2]>;

/// For each replica, the positions of its keys.
fn positions_by_replica<'a>(route: &'a Route, keys: &[Key]) -> Vec<(&'a str, Positions)> {
    let limit = if is_off(Rule::PurgeReplicas) { 1 } else { usize::MAX };
    let mut by_replica = Vec::<(&str, Positions)>::new();
    for (at, key) in keys.iter().enumerate() {
        for replica in route.replicas.names(key.as_bytes()).take(limit) {
            match by_replica.iter_mut().find(|(known, _)| *known == replica) {
                Some((_, positions)) => positions.push(at),
                None => by_replica.push((replica, smallvec![at])),
            }
        }
    }
    by_replica
}
