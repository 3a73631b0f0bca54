//! The keys of a GetMany that no node has answered from its cache. Each joins or starts a flight, as a single Get does.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{GetError, Origin};
use groupcache_cluster::expiry::after;
use groupcache_cluster::settings::AbandonedLoads;
use groupcache_cluster::stats::Count;
use groupcache_memory::budget::{GroupId, IfLate, Reservation};
use groupcache_memory::working_memory::Purpose;
use groupcache_store::value::Key;
use tokio::time::{Instant, timeout_at};

use crate::get::load::CONCURRENT_CALLS;
use crate::get::many::results::BatchResults;
use crate::get::miss::{FLIGHT_BYTES, PerKey, answer_in_place_of_error, no_memory};
use crate::get::{Gets, PendingGet};
use crate::recorder::{GetResult, count_for_answer};

/// The task of a call to the loader.
const LOADER_CALL_BYTES: usize = 8 << 10;

/// In a group with getters, a call waits for memory for this fraction of the load timeout.
const GETTER_WAIT_SHARE: u32 = 2;

/// A stale value is answered this long after the load timeout, so that a load which simply times out ends first.
const STALE_MARGIN: Duration = Duration::from_millis(50);

/// Answers the keys that have no result yet.
pub(super) async fn load_or_fetch(
    gets: &Gets,
    batch: &mut BatchResults<'_>,
    origin: Origin,
    deadline: Instant,
) {
    let now = gets.cache.leases.clock().now();
    for (_, missing) in batch.unanswered() {
        gets.cache.recorder.note(Event::Get, &missing.key, origin, now);
    }
    share_flights(gets, batch, origin, deadline).await;
    if batch.unanswered().next().is_some() && Instant::now() < deadline {
        // Boxed, because few batches need it.
        Box::pin(load_repeats(gets, batch, origin, deadline)).await;
    }
}

/// Answers each key with one flight. A private result answers only the first occurrence of its key.
async fn share_flights(gets: &Gets, batch: &mut BatchResults<'_>, origin: Origin, deadline: Instant) {
    let indexes = indexes_by_key(batch);
    let keys: Vec<Key> = indexes.iter().map(|of_key| batch.missing[of_key[0]].key.clone()).collect();
    let memory = reserve(gets, batch.bytes(), &keys, origin, deadline).await.map(Arc::new);
    if deadline <= Instant::now() {
        return;
    }
    let pending: PerKey<PendingGet> = if memory.is_some() {
        gets.join_flights(keys, origin, deadline, memory.as_ref(), &batch.recently_unreachable())
    } else {
        let error = no_memory(&gets.cache, keys.len());
        keys.into_iter().map(|key| PendingGet::Rejected(key, Box::new(error.clone()))).collect()
    };
    let stale_at = time_for_stale_values(gets);
    let mut flights = Vec::with_capacity(pending.len());
    for (of_key, pending) in indexes.iter().zip(pending) {
        let places = of_key.iter().map(|index| batch.missing[*index].at).collect();
        let missing = &batch.missing[of_key[0]];
        let stale = stale_at.filter(|_| missing.has_entry).map(|at| (missing.key.clone(), at));
        flights.push((places, wait(gets, pending, stale, origin, deadline)));
    }
    // The flights run already, so all are awaited at once.
    let results = batch.sizes.collect_results(flights, usize::MAX).await;
    for (of_key, result) in indexes.iter().zip(results) {
        let Some((result, end)) = result else { continue };
        if !is_private(&result) {
            for repeated in &of_key[1..] {
                batch.answer(*repeated, result.clone(), count_for_repeat(&result));
            }
        }
        batch.answer(of_key[0], result, end);
    }
}

/// Gives each further occurrence of a private key a flight of its own. A client may have batched different callers.
async fn load_repeats(gets: &Gets, batch: &mut BatchResults<'_>, origin: Origin, deadline: Instant) {
    let indexes: Vec<usize> = batch.unanswered().map(|(index, _)| index).collect();
    let keys: Vec<Key> = indexes.iter().map(|index| batch.missing[*index].key.clone()).collect();
    let memory = reserve(gets, batch.bytes(), &keys, origin, deadline).await;
    let has_memory = memory.is_some();
    let mut flights = Vec::with_capacity(keys.len());
    for (index, key) in indexes.iter().zip(keys) {
        let flight = async move {
            let pending = if has_memory {
                gets.start_exclusive_flight(key, origin, deadline)
            } else {
                PendingGet::Rejected(key, Box::new(no_memory(&gets.cache, 1)))
            };
            gets.wait(pending, origin, deadline).await
        };
        flights.push((vec![batch.missing[*index].at], flight));
    }
    let results = batch.sizes.collect_results(flights, CONCURRENT_CALLS).await;
    for (index, result) in indexes.into_iter().zip(results) {
        if let Some((result, end)) = result {
            batch.answer(index, result, end);
        }
    }
}

fn is_private(result: &GetResult) -> bool {
    match result {
        Ok(answer) => answer.metadata.is_private(),
        Err(failed) => failed.status.is_private,
    }
}

/// When a batch stops waiting for the keys that have a stale value. A call for several keys that times out is repeated
/// for each of them, which takes several timeouts. `None` if those loads would end with their Gets.
fn time_for_stale_values(gets: &Gets) -> Option<Instant> {
    let settings = gets.cache.settings();
    let is_allowed = !settings.stale_if_error.is_zero() && settings.abandoned_loads == AbandonedLoads::Finish;
    is_allowed.then(|| after(Instant::now(), settings.load_timeout.saturating_add(STALE_MARGIN)))
}

/// Waits for a flight. From the time in `stale` on, that key's stale value will do.
async fn wait(
    gets: &Gets,
    pending: PendingGet,
    stale: Option<(Key, Instant)>,
    origin: Origin,
    deadline: Instant,
) -> (GetResult, Count) {
    let mut result = pin!(gets.wait(pending, origin, deadline));
    if let Some((key, at)) = stale {
        // Boxed, because most keys have no stale value.
        if let Ok(result) = Box::pin(timeout_at(at, &mut result)).await {
            return result;
        }
        if let Some(answer) = answer_in_place_of_error(&gets.cache, &key, origin) {
            let end = count_for_answer(&answer);
            return (Ok(answer), end);
        }
    }
    result.await
}

/// For each different key without a result, its indexes among the missing keys.
fn indexes_by_key(batch: &BatchResults<'_>) -> Vec<Vec<usize>> {
    let mut indexes = Vec::<Vec<usize>>::new();
    let mut seen = HashMap::<&Key, usize>::new();
    for (index, missing) in batch.unanswered() {
        match seen.entry(&missing.key) {
            Entry::Occupied(first) => indexes[*first.get()].push(index),
            Entry::Vacant(first) => {
                first.insert(indexes.len());
                indexes.push(vec![index]);
            }
        }
    }
    indexes
}

/// Reserves the memory for the flights of these keys, and for the bytes that their call has `held` so far. It waits
/// behind the group's earlier calls, unless stale values can answer at once.
async fn reserve(
    gets: &Gets,
    held: usize,
    keys: &[Key],
    origin: Origin,
    deadline: Instant,
) -> Option<Reservation> {
    let cache = &gets.cache;
    let calls = keys.len().div_ceil(cache.state.load().loader.status().max_keys.max(1)).min(CONCURRENT_CALLS);
    let bytes = (held + keys.len() * FLIGHT_BYTES + calls * LOADER_CALL_BYTES) as u64;
    let budget = gets.batch_budget(origin);
    let group = GroupId::of(&cache.name);
    if let Some(reserved) = budget.try_reserve(group, bytes) {
        return Some(reserved);
    }
    if keys.iter().all(|key| answer_in_place_of_error(cache, key, origin).is_some()) {
        return None;
    }
    let working = &cache.memory.working;
    let _waiting = cache.waiting_gets.admit(held, working)?;
    let _held = working.try_charge(Purpose::Call, held)?;
    let mut until = deadline;
    // The calls that hold the memory may be waiting for this one, if a getter has sent it.
    if cache.state.load().getters.loader().is_some() {
        until = until.min(after(Instant::now(), cache.settings().load_timeout / GETTER_WAIT_SHARE));
    }
    budget.reserve_by(group, bytes, until, IfLate::Reject).await.ok()
}

/// How a key is counted that has occurred earlier in the call.
fn count_for_repeat(first: &GetResult) -> Count {
    match first.as_ref().map_err(|failed| &failed.error) {
        Err(GetError::NotReady) => Count::NotReady,
        Err(GetError::DeadlineExceeded) => Count::DeadlineExceeded,
        Ok(_) | Err(GetError::Load(_)) => Count::Joined,
    }
}
