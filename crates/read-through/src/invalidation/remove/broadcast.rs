//! A broadcast purges keys on every node, and succeeds only when no node can serve an old copy (R1 to R7).
//!
//! Normally all members acknowledge within one window, in one round trip. Otherwise the unreachable members are fenced,
//! the Remove waits for their leases to expire, and all other members are purged again.

use std::sync::Arc;

use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::{KeyPositions, PurgeTarget};
use groupcache_cluster::trace;
use groupcache_store::value::Key;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::invalidation::remove::batches::{Admission, Batch, Batches, Caller, Purpose};
use crate::invalidation::remove::clients::HeldKeys;
use crate::invalidation::remove::permits::{Permits, task_failed_error};
use crate::invalidation::remove::removal::Removal;
use crate::invalidation::remove::repeats::Repeats;
use crate::invalidation::remove::round::{Rounds, Windows};
use crate::invalidation::remove::scope::Scope;
use crate::invalidation::remove::set_purge::SetPurge;

/// The broadcasts that this node coordinates.
pub(super) struct Broadcasts {
    cache: Arc<LocalCache>,
    permits: Permits,
    batches: Batches,
    repeats: Arc<Repeats>,
}

impl Broadcasts {
    pub(super) fn new(cache: Arc<LocalCache>) -> Arc<Self> {
        Arc::new(Broadcasts {
            repeats: Repeats::new(cache.clone()),
            cache,
            permits: Permits::new(),
            batches: Batches::default(),
        })
    }

    /// Removes keys, if possible together with those of other callers. It continues if the caller cancels.
    pub(super) async fn remove_keys(
        self: &Arc<Self>,
        keys: Vec<Key>,
        source_version: Option<u64>,
        windows: Windows,
        purpose: Purpose,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        // A purge has one version, and belongs to one trace.
        if source_version.is_some() || !trace::Headers::current().parent.is_empty() {
            return Box::pin(self.run(PurgeTarget::Keys(keys.into()), source_version, purpose, deadline))
                .await;
        }
        let result = self.join_batch(keys, windows, purpose, None, deadline);
        result.await.unwrap_or_else(|_| Err(task_failed_error(&self.cache)))
    }

    /// Adds keys to a batch. `set` is told when the nodes are purged, if the one key gets a value at this node.
    pub(super) fn join_batch(
        self: &Arc<Self>,
        keys: Vec<Key>,
        windows: Windows,
        purpose: Purpose,
        set: Option<oneshot::Sender<SetPurge>>,
        deadline: Instant,
    ) -> oneshot::Receiver<Result<(), RemoveError>> {
        let (sender, result) = oneshot::channel();
        let caller = Caller { keys: 0..keys.len(), purpose, set, result: sender };
        match self.batches.add(Batch { keys, windows, deadline, callers: vec![caller] }) {
            Admission::Joined => {}
            Admission::Open => drop(tokio::spawn(self.clone().run_batch(None))),
            Admission::Run(batch) => drop(tokio::spawn(self.clone().run_batch(Some(batch)))),
        }
        result
    }

    /// Runs a batch; without one, the open batch.
    async fn run_batch(self: Arc<Self>, mut batch: Option<Batch>) {
        if batch.is_none() {
            batch = self.batches.close().await;
        }
        let Some(Batch { keys, windows, deadline, mut callers }) = batch else { return self.batches.end() };
        let what = PurgeTarget::Keys(keys.into());
        let mut sets = KeyPositions::NONE;
        for caller in callers.iter().filter(|caller| caller.purpose == Purpose::Set) {
            sets.insert(caller.keys.start);
        }
        let result = match self.new_removal(Rounds::of_batch(what.clone(), sets, windows), deadline) {
            Ok(mut removal) => {
                let purged = self.coordinate(&mut removal, deadline).await;
                self.batches.end();
                for caller in &mut callers {
                    if let Some(set) = caller.set.take().filter(|_| purged.is_ok()) {
                        let _ = set.send(removal.purge_of_batched_set(caller.keys.start));
                    }
                }
                let result = match removal.held_keys() {
                    Some(held) => {
                        finish(&mut removal, purged, self.answer_early(&what, &mut callers, held)).await
                    }
                    None => purged,
                };
                for _ in callers.iter().filter(|caller| caller.purpose == Purpose::Remove) {
                    self.cache.recorder.count_remove(&what, &result);
                }
                result
            }
            Err(error) => {
                self.batches.end();
                Err(error)
            }
        };
        callers.into_iter().for_each(|caller| drop(caller.result.send(result.clone())));
    }

    /// Answers each caller of a batch as soon as no client holds its own keys. Returns when no caller waits any more.
    async fn answer_early(
        &self,
        what: &PurgeTarget,
        callers: &mut Vec<Caller>,
        mut held: watch::Receiver<HeldKeys>,
    ) {
        loop {
            let keys = held.borrow_and_update().anywhere();
            for caller in callers.extract_if(.., |caller| !caller.keys.clone().any(|at| keys.contains(at))) {
                if caller.purpose == Purpose::Remove {
                    self.cache.recorder.count_remove(what, &Ok(()));
                }
                let _ = caller.result.send(Ok(()));
            }
            let abandoned = async {
                for caller in callers.iter_mut() {
                    caller.result.closed().await;
                }
            };
            tokio::select! {
                biased;
                () = abandoned => return,
                Ok(()) = held.changed() => {}
            }
        }
    }

    /// Runs a Remove on the members, when its turn comes. If it fails, it is repeated in the background (R7).
    pub(super) async fn coordinate(
        &self,
        removal: &mut Removal,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        let permit = self.permits.acquire(&self.cache, deadline).await?;
        if permit.was_queued {
            removal.note_delay();
        }
        let result = removal.coordinate().await;
        if let Some((what, source_version)) = removal.unfinished() {
            self.repeats.add(what, source_version);
        }
        result
    }

    /// Runs a Remove in a task of its own, so that it continues if the caller cancels.
    pub(super) async fn run(
        self: &Arc<Self>,
        what: PurgeTarget,
        source_version: Option<u64>,
        purpose: Purpose,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        let mut removal = self.new_removal(Rounds::new(what.clone(), source_version, false), deadline)?;
        let removes = self.clone();
        let (mut caller, _waiting) = oneshot::channel::<()>();
        let task = trace::spawn(async move {
            let purged = removes.coordinate(&mut removal, deadline).await;
            let result = finish(&mut removal, purged, caller.closed()).await;
            if purpose == Purpose::Remove {
                removes.cache.recorder.count_remove(&what, &result);
            }
            result
        });
        task.await.unwrap_or_else(|_| Err(task_failed_error(&self.cache)))
    }

    pub(super) fn new_removal(&self, rounds: Rounds, deadline: Instant) -> Result<Removal, RemoveError> {
        Ok(Removal::new(Scope::of_member(&self.cache, deadline)?, rounds))
    }

    /// True if another broadcast is running, so that a new one could share its successor's purges.
    pub(super) fn is_busy(&self) -> bool {
        self.permits.are_in_use()
    }
}

/// Waits for the clients after the nodes were `purged`. No permit limits such waits, so one ends when its callers have
/// `abandoned` it: the invalidations are on their way regardless.
async fn finish(
    removal: &mut Removal,
    purged: Result<(), RemoveError>,
    abandoned: impl Future<Output = ()>,
) -> Result<(), RemoveError> {
    purged?;
    tokio::select! {
        biased;
        result = removal.wait_for_clients() => result,
        () = abandoned => Ok(()),
    }
}
