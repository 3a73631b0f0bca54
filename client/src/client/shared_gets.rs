//! Lets concurrent Gets of one key share a call, and with it a slot at the node and the bytes of the value.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use tokio::time::{Instant, timeout, timeout_at};

use crate::answer::Lookup;
use crate::client::read::Read;
use crate::client::{Client, DEADLINE_SLACK};
use crate::error::{GetError, LookupError};
use crate::flights::{Flight, Flights};
use crate::getter::Getter;
use crate::read_throttle::timeout_class;

/// This many concurrent Gets of a key make their own calls, which is cheaper than sharing one.
const MAX_UNSHARED: u32 = 2;

/// They are counted by hash. A collision only makes a Get take the slower way.
const COUNTERS: usize = 4096;

/// A shared call waits for an earlier one for this long, doubled for each that is running. It must not wait until that
/// one ends: after a Remove, it starts a new load even if the old one hangs.
const BASE_DELAY: Duration = Duration::from_millis(5);
const MAX_DELAY: Duration = Duration::from_millis(100);

/// What Gets must have in common to share a call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct GetId {
    group: String,
    key: Bytes,
    has_getter: bool,
    /// Without a fallback, a call waits for a node to become reachable.
    has_fallback: bool,
    depth: u32,
    /// A node may shed a call because of its timeout.
    timeout_class: u32,
}

pub(super) struct SharedGets {
    is_enabled: bool,
    unshared: Box<[AtomicU32]>,
    hasher: RandomState,
    flights: Flights<GetId>,
}

impl std::fmt::Debug for SharedGets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedGets").finish_non_exhaustive()
    }
}

struct DecrementOnDrop<'a>(&'a AtomicU32);

impl Drop for DecrementOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl SharedGets {
    pub(super) fn new(is_enabled: bool) -> Self {
        SharedGets {
            is_enabled,
            unshared: (0..COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            // Fixed seeds keep the simulation reproducible.
            hasher: RandomState::with_seeds(1, 2, 3, 4),
            flights: Flights::default(),
        }
    }

    pub(super) async fn get(&self, read: &Read<'_>, key: &Bytes) -> Result<Lookup, LookupError> {
        let counter = &self.unshared[self.hasher.hash_one(key) as usize % COUNTERS];
        let others = counter.fetch_add(1, Ordering::Relaxed);
        let counted = DecrementOnDrop(counter);
        if others < MAX_UNSHARED || !self.is_enabled {
            return read.get(key).await;
        }
        drop(counted);
        Box::pin(self.share(read, key)).await
    }

    async fn share(&self, read: &Read<'_>, key: &Bytes) -> Result<Lookup, LookupError> {
        while Instant::now() < read.deadline {
            let has_getter = read.getter.is_some();
            let has_fallback = has_getter && read.client.loads_when_unreachable;
            let id = GetId {
                group: read.group.to_owned(),
                key: key.clone(),
                has_getter,
                has_fallback,
                depth: read.depth,
                timeout_class: timeout_class(read.client.deadline),
            };
            let joined = self.flights.join(id);
            let is_first = joined.flight.is_some();
            if let Some(flight) = joined.flight {
                // In a task, so that the others do not depend on this caller being polled.
                tokio::spawn(send(flight, read.client.clone(), read.getter.cloned(), read.deadline));
            }
            if let Ok(Ok(result)) = timeout_at(read.deadline, joined.result).await {
                // Another shared call would again answer only one of its callers.
                return if !is_first && is_private(&result) { read.get(key).await } else { result };
            }
        }
        Err(GetError::DeadlineExceeded.into())
    }
}

fn is_private(result: &Result<Lookup, LookupError>) -> bool {
    match result {
        Ok(lookup) => lookup.is_private,
        Err(failed) => failed.is_private,
    }
}

/// Makes the call of a flight, with the getter and the deadline of its first caller.
async fn send(mut flight: Flight<GetId>, client: Client, getter: Option<Getter>, deadline: Instant) {
    let delay = BASE_DELAY.saturating_mul(2_u32.saturating_pow(flight.ahead)).min(MAX_DELAY);
    let time_left = deadline.saturating_duration_since(Instant::now());
    let _ = timeout(delay.min(time_left / 2), flight.wait_until_ready()).await;
    flight.start();
    let GetId { group, key, depth, .. } = flight.key.clone();
    let read = Read { client: &client, group: &group, getter: getter.as_ref(), depth, deadline };
    let result = tokio::select! {
        biased;
        () = flight.abandoned() => return,
        result = read.get(&key) => result,
    };
    let has_declined = getter.is_some_and(|getter| getter.has_declined(&key));
    if result.is_err() && (has_declined || Instant::now() + DEADLINE_SLACK >= deadline) {
        flight.unshare();
    }
    flight.finish(&result);
}
