//! Limits the relays to one node, so that getters never take all permits from the calls that they make themselves.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

use crate::peers::MAX_CONCURRENT_CALLS;

/// As many depths as a session distinguishes.
const DEPTHS: usize = 8;

/// The calls that relays of depth 0 leave to deeper ones. Each further depth leaves half as many.
const RESERVED_CALLS: usize = 400;

/// How often a waiting relay looks whether a deeper call has joined it.
const DEPTH_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// For each depth, the limit on the relays of that depth and all lower ones together.
#[derive(Debug)]
pub(in crate::peers) struct RelayPermits([Arc<Semaphore>; DEPTHS]);

pub(super) type RelayPermit = Vec<OwnedSemaphorePermit>;

impl Default for RelayPermits {
    fn default() -> Self {
        RelayPermits(std::array::from_fn(|depth| {
            Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS - (RESERVED_CALLS >> depth)))
        }))
    }
}

impl RelayPermits {
    /// Waits for a permit. `depth` is that of the deepest call that currently waits for the relay.
    pub(super) async fn acquire(&self, depth: impl Fn() -> usize) -> RelayPermit {
        loop {
            let current = depth();
            let deeper_call = async {
                while depth() <= current {
                    sleep(DEPTH_CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                permit = self.acquire_at(current) => return permit,
                () = deeper_call => {}
            }
        }
    }

    async fn acquire_at(&self, depth: usize) -> RelayPermit {
        let mut permit = Vec::with_capacity(DEPTHS);
        for limit in &self.0[depth.min(DEPTHS - 1)..] {
            // The semaphores are never closed.
            permit.extend(Arc::clone(limit).acquire_owned().await);
        }
        permit
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    const WAIT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_waiting_relay_starts_when_a_deeper_call_joins_it() {
        let permits = RelayPermits::default();
        let mut held = Vec::new();
        for full in 0..DEPTHS - 1 {
            while let Ok(permit) = timeout(WAIT, permits.acquire(|| full)).await {
                held.push(permit);
            }
            let depth = Cell::new(full);
            let mut waiting = pin!(permits.acquire(|| depth.get()));
            assert!(timeout(WAIT, &mut waiting).await.is_err());
            depth.set(full + 1);
            held.push(timeout(WAIT, waiting).await.unwrap());
        }
        assert!(held.len() < MAX_CONCURRENT_CALLS);
    }
}
