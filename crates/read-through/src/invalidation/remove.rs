//! Invalidation: chooses for each write whether it goes to the replicas of its keys (`direct`) or to all members
//! (`broadcast`), and broadcasts what a direct round leaves in doubt.
//!
//! Purges run in tasks of their own, so that they continue if the caller cancels.

use std::sync::Arc;

use futures::future::BoxFuture;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::stats::Count;
use groupcache_cluster::trace;
use groupcache_store::value::Key;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::invalidation::remove::batches::Purpose;
use crate::invalidation::remove::broadcast::Broadcasts;
use crate::invalidation::remove::direct::{DirectRound, KeyOutcome, Route};
use crate::invalidation::remove::permits::{Permits, task_failed_error};
use crate::invalidation::remove::round::{Rounds, Windows};
use crate::invalidation::remove::scope::Scope;
use crate::invalidation::remove::set_purge::SetPurge;
use crate::owners::is_mine;

mod batches;
mod broadcast;
mod clients;
mod direct;
mod fencing;
mod pacer;
mod permits;
mod removal;
mod repeats;
mod round;
mod round_limit;
mod round_result;
mod scope;
pub(crate) mod set_purge;

/// The purges of a Set at the nodes, and its wait for the clients that have copies.
pub(crate) type PurgedForSet = (SetPurge, BoxFuture<'static, Result<(), RemoveError>>);

/// The Removes, Sets and Flushes that this node coordinates.
pub(crate) struct Removes {
    pub(crate) cache: Arc<LocalCache>,
    broadcasts: Arc<Broadcasts>,
    /// Apart from those of broadcasts, which may all be waiting for a failed node.
    direct_permits: Permits,
}

impl Removes {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Arc<Self> {
        Arc::new(Removes {
            broadcasts: Broadcasts::new(cache.clone()),
            direct_permits: Permits::new(),
            cache,
        })
    }

    /// Removes a whole group, or tags and prefixes.
    pub(crate) async fn remove_selected(
        &self,
        what: PurgeTarget,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        self.cache.count(Count::BroadcastsSelector);
        self.broadcasts.run(what, source_version, Purpose::Remove, deadline).await
    }

    pub(crate) async fn remove_keys(
        self: &Arc<Self>,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        let Some(route) = Route::of(&self.cache, source_version) else {
            return self
                .broadcasts
                .remove_keys(keys, source_version, Windows::Open, Purpose::Remove, deadline)
                .await;
        };
        let removes = self.clone();
        let (mut caller, _waiting) = oneshot::channel::<()>();
        let task = trace::spawn(async move {
            let keys: Arc<[Key]> = keys.into();
            let result = match removes.remove_directly(route, keys.clone(), deadline).await {
                // No permit limits this wait, so it ends with its caller. The invalidations are on their way.
                Ok(mut round) => tokio::select! {
                    biased;
                    result = round.wait_for_clients() => result,
                    () = caller.closed() => Ok(()),
                },
                Err(error) => Err(error),
            };
            removes.cache.recorder.count_remove(&PurgeTarget::Keys(keys), &result);
            result
        });
        task.await.unwrap_or_else(|_| Err(task_failed_error(&self.cache)))
    }

    /// Purges the replicas of the keys, and all members for the keys for which that is not enough.
    async fn remove_directly(
        &self,
        route: Route,
        keys: Arc<[Key]>,
        deadline: Instant,
    ) -> Result<DirectRound, RemoveError> {
        let permit = self.direct_permits.acquire(&self.cache, deadline).await?;
        let round = DirectRound::run(Scope::of_member(&self.cache, deadline)?, &route, keys, false).await;
        drop(permit);
        if round.outcome() == KeyOutcome::Done {
            return Ok(round);
        }
        // Only replicas answer peers, and none has the old value any more. Without windows, a hot key that changes
        // often keeps its copies (D8).
        if round.outcome() == KeyOutcome::Marked {
            self.fall_back(round.remaining_keys(), Windows::Omit, deadline).await?;
            if route.is_valid(&self.cache) {
                return Ok(round);
            }
        }
        self.fall_back(round.remaining_keys(), Windows::Open, deadline).await?;
        Ok(round)
    }

    async fn fall_back(
        &self,
        keys: Vec<Key>,
        windows: Windows,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        self.broadcasts.remove_keys(keys, None, windows, Purpose::Fallback, deadline).await
    }

    /// Removes the value of a direct Set from all members, because direct writes have ended before it was stored.
    pub(crate) async fn undo_set(&self, key: Key, deadline: Instant) -> Result<(), RemoveError> {
        self.cache.count(Count::BroadcastsUnstable);
        self.fall_back(vec![key], Windows::Open, deadline).await
    }

    /// Purges the key of a Set.
    pub(crate) async fn purge_for_set(
        self: &Arc<Self>,
        key: Key,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<PurgedForSet, RemoveError> {
        let task = match Route::of(&self.cache, source_version) {
            Some(route) => trace::spawn(self.clone().purge_replicas_for_set(route, key, deadline)),
            None => trace::spawn(self.clone().broadcast_for_set(key, source_version, deadline)),
        };
        task.await.unwrap_or_else(|_| Err(task_failed_error(&self.cache)))
    }

    async fn purge_replicas_for_set(
        self: Arc<Self>,
        route: Route,
        key: Key,
        deadline: Instant,
    ) -> Result<PurgedForSet, RemoveError> {
        let permit = self.direct_permits.acquire(&self.cache, deadline).await?;
        let was_delayed = permit.was_queued;
        let scope = Scope::of_member(&self.cache, deadline)?;
        let mut round = DirectRound::run(scope, &route, Arc::from([key.clone()]), true).await;
        drop(permit);
        if round.outcome() == KeyOutcome::Done && round.generation.is_some() {
            let purge = SetPurge {
                view: round.view().clone(),
                generation: round.generation,
                was_delayed,
                route: Some(route),
            };
            return Ok((purge, Box::pin(async move { round.wait_for_clients().await })));
        }
        if round.outcome() == KeyOutcome::Done {
            // The key has a new owner, which the round has not reached.
            self.cache.count(Count::BroadcastsUnstable);
        }
        let (purge, clients) = Box::pin(self.broadcast_for_set(key, None, deadline)).await?;
        Ok((SetPurge { was_delayed: true, ..purge }, clients))
    }

    async fn broadcast_for_set(
        self: Arc<Self>,
        key: Key,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<PurgedForSet, RemoveError> {
        if source_version.is_none() && self.may_batch_set(&key) {
            let (sender, purged) = oneshot::channel();
            let result =
                self.broadcasts.join_batch(vec![key], Windows::Open, Purpose::Set, Some(sender), deadline);
            let cache = self.cache.clone();
            let end =
                Box::pin(async move { result.await.unwrap_or_else(|_| Err(task_failed_error(&cache))) });
            return match purged.await {
                Ok(purge) => Ok((purge, end)),
                Err(_) => Err(end.await.err().unwrap_or_else(|| task_failed_error(&self.cache))),
            };
        }
        let rounds = Rounds::new(PurgeTarget::Keys(Arc::from([key.clone()])), source_version, true);
        let mut removal = self.broadcasts.new_removal(rounds, deadline)?;
        self.broadcasts.coordinate(&mut removal, deadline).await?;
        Ok((removal.purge_of_set(&key), Box::pin(async move { removal.wait_for_clients().await })))
    }

    /// A Set shares its purges only at its key's owner, because a member reports the generation of just one key.
    fn may_batch_set(&self, key: &Key) -> bool {
        self.broadcasts.is_busy()
            && trace::Headers::current().parent.is_empty()
            && self.cache.view().is_some_and(|view| {
                view.in_effect().members.len() > 1 && view.fleet().is_none() && is_mine(&view, key)
            })
    }
}
