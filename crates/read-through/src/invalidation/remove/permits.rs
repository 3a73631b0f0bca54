//! Limits the writes that a node coordinates at a time.

use groupcache_cluster::failure::{NodeFailure, RemoveError};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::cache::LocalCache;
use crate::invalidation::remove::pacer::Pacer;

/// Concurrent broadcasts of a group, and likewise direct rounds. Further ones wait until their deadline.
const MAX_REMOVES: usize = 1024;

pub(super) struct Permits {
    semaphore: Semaphore,
    pacer: Pacer,
}

pub(super) struct Permit<'a> {
    _held: SemaphorePermit<'a>,
    pub(super) was_queued: bool,
}

impl Permits {
    pub(super) fn new() -> Self {
        Permits { semaphore: Semaphore::new(MAX_REMOVES), pacer: Pacer::new() }
    }

    /// Waits until another write may start.
    pub(super) async fn acquire(
        &self,
        cache: &LocalCache,
        deadline: Instant,
    ) -> Result<Permit<'_>, RemoveError> {
        if let Ok(held) = self.semaphore.try_acquire() {
            return Ok(Permit { _held: held, was_queued: self.pacer.wait_for_turn().await });
        }
        let Ok(Ok(held)) = timeout_at(deadline, self.semaphore.acquire()).await else {
            return Err(failed_here(
                cache,
                format!("{MAX_REMOVES} Removes are already running on this node; retry later"),
            ));
        };
        self.pacer.wait_for_turn().await;
        Ok(Permit { _held: held, was_queued: true })
    }

    pub(super) fn are_in_use(&self) -> bool {
        self.semaphore.available_permits() < MAX_REMOVES
    }
}

pub(super) fn task_failed_error(cache: &LocalCache) -> RemoveError {
    failed_here(cache, "the call failed inside this node; try again".to_owned())
}

/// An error with this node's name.
fn failed_here(cache: &LocalCache, reason: String) -> RemoveError {
    let node = cache.view().map_or_else(|| "this node".to_owned(), |view| view.me().to_owned());
    RemoveError::Partial(vec![NodeFailure { node, reason }])
}
