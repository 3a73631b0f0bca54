//! Runs getters without the cluster: one load at a time for each key, whose result is not cached.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::answer::Lookup;
use crate::error::{GetError, LookupError};
use crate::flights::{Flight, Flights};
use crate::getter::Getter;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LoadId {
    group: String,
    key: Bytes,
}

#[derive(Debug, Default)]
pub(super) struct DirectLoads(Flights<LoadId>);

impl DirectLoads {
    /// Returns one result per key, each from a load that started after this call.
    pub(super) async fn load(
        &self,
        group: &str,
        keys: &[Bytes],
        getter: &Getter,
        deadline: Instant,
    ) -> Vec<Result<Lookup, LookupError>> {
        let mut missing: BTreeSet<&Bytes> = keys.iter().collect();
        let mut results = BTreeMap::new();
        while !missing.is_empty() && Instant::now() < deadline {
            let mut flights = Vec::new();
            let mut awaited = Vec::new();
            for &key in &missing {
                let joined = self.0.join(LoadId { group: group.to_owned(), key: key.clone() });
                flights.extend(joined.flight);
                awaited.push((key, joined.result));
            }
            if !flights.is_empty() {
                // In a task, so that the other callers get their results even if this one leaves.
                tokio::spawn(run_when_ready(flights, getter.clone()));
            }
            for (key, result) in awaited {
                if let Ok(Ok(result)) = timeout_at(deadline, result).await {
                    missing.remove(key);
                    results.insert(key, result);
                }
            }
        }
        let timed_out = Err(GetError::DeadlineExceeded.into());
        keys.iter().map(|key| results.get(key).unwrap_or(&timed_out).clone()).collect()
    }
}

/// Keys that become ready together share a call of the getter. None waits for another, whose running getter may be
/// reading it.
async fn run_when_ready(flights: Vec<Flight<LoadId>>, getter: Getter) {
    let count = flights.len();
    let waiting = FuturesUnordered::new();
    for flight in flights {
        waiting.push(async move {
            flight.wait_until_ready().await;
            flight
        });
    }
    waiting.ready_chunks(count).for_each_concurrent(None, |flights| run(flights, &getter)).await;
}

async fn run(mut flights: Vec<Flight<LoadId>>, getter: &Getter) {
    flights.iter_mut().for_each(Flight::start);
    let keys = flights.iter().map(|flight| flight.key.key.clone()).collect();
    let results = tokio::select! {
        biased;
        () = all_abandoned(&mut flights) => return,
        results = async { getter.run(keys).await } => results,
    };
    for (mut flight, result) in flights.into_iter().zip(results) {
        if result.is_declined() {
            flight.unshare();
        }
        flight.finish(&result.into_lookup());
    }
}

async fn all_abandoned(flights: &mut [Flight<LoadId>]) {
    for flight in flights {
        flight.abandoned().await;
    }
}
