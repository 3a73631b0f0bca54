//! Keeps calls that wait for another call of their client from taking all streams of its connection.
//!
//! The client could otherwise never send the call that ends their wait.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

/// This fraction of the streams is kept for other calls.
const RESERVED_SHARE: u32 = 16;

/// Waiting calls may use those streams, too, until none has made progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The waiting calls of one connection. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct WaitingCalls(Arc<Slots>);

#[derive(Debug)]
struct Slots {
    free: Semaphore,
    last_taken: Mutex<Instant>,
}

/// A call was canceled to free its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stalled;

impl WaitingCalls {
    /// For a connection with this many streams.
    pub(crate) fn new(max_streams: u32) -> Self {
        let slots = (max_streams - max_streams / RESERVED_SHARE) as usize;
        let free = Semaphore::new(slots.min(Semaphore::MAX_PERMITS));
        WaitingCalls(Arc::new(Slots { free, last_taken: Mutex::new(Instant::now()) }))
    }

    /// Runs a call that may wait for another one.
    ///
    /// # Errors
    /// If it waits in a reserved stream of a stalled connection.
    pub async fn run<T>(&self, call: impl Future<Output = T>) -> Result<T, Stalled> {
        tokio::select! {
            biased;
            result = call => Ok(result),
            stalled = self.hold_slot() => Err(stalled),
        }
    }

    /// Takes a slot and keeps it. Returns only if it gets none.
    async fn hold_slot(&self) -> Stalled {
        loop {
            let last_taken = *self.0.last_taken.lock();
            // A task that must yield would otherwise time out although a slot is free.
            let slot = unconstrained(self.0.free.acquire());
            if let Ok(_slot) = timeout_at(last_taken + STALL_TIMEOUT, slot).await {
                *self.0.last_taken.lock() = Instant::now();
                return pending().await;
            }
            if *self.0.last_taken.lock() == last_taken {
                return Stalled;
            }
        }
    }
}
