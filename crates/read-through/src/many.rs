//! GetMany: missing keys are loaded or fetched in batches, and each key has its own result.

use std::borrow::Borrow;
use std::collections::hash_map::Entry as Slot;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{GetError, Origin, ServeError, Served};
use groupcache_cluster::batch::{Batch, Tally, value_bytes};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::key_list::KeyList;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_memory::budget::{GroupId, IfLate, Reservation};
use groupcache_memory::working_memory::Purpose;
use groupcache_store::value::{IntoKey, Key, KeyError};
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::get::{Gets, PendingGet, deadline_exceeded};
use crate::load::CONCURRENT_CALLS;
use crate::miss::{PerKey, answer_in_place_of_error, no_memory};
use crate::recorder::{GetResult, count_for_answer, miss_count};
use crate::state::{GroupState, LookupTime};

/// What a call keeps of each of its keys while it waits.
const KEY_BYTES: usize = size_of::<BatchKey<'_>>() + 2 * size_of::<usize>();

/// What a missing key takes in addition: its flight, its miss, and the future that waits for it.
const MISSING_KEY_BYTES: usize = 2 << 10;

/// The task of a call to the loader.
const LOADER_CALL_BYTES: usize = 8 << 10;

/// One key of a GetMany.
enum BatchKey<'a> {
    /// It was cached, or is invalid.
    Answered(GetResult),
    /// It needs a load or fetch.
    Missing(GetInProgress<'a>),
    /// The same key comes earlier in the call, at this index.
    Repeated(usize, GetInProgress<'a>),
}

impl BatchKey<'_> {
    /// Bytes of the value if it was cached.
    fn bytes(&self) -> usize {
        match self {
            BatchKey::Answered(result) => value_bytes(result),
            BatchKey::Missing(_) | BatchKey::Repeated(..) => 0,
        }
    }
}

/// For each missing key, all its positions in the call.
fn places_by_flight(keys: &[BatchKey<'_>]) -> Vec<Vec<usize>> {
    let mut places = BTreeMap::<usize, Vec<usize>>::new();
    for (at, key) in keys.iter().enumerate() {
        match key {
            BatchKey::Answered(_) => {}
            BatchKey::Missing(_) => places.entry(at).or_default().push(at),
            BatchKey::Repeated(first, _) => places.entry(*first).or_default().push(at),
        }
    }
    places.into_values().collect()
}

/// Discards Gets whose values exceed the budget. The caller requests these keys again.
fn discard_all(keys: Vec<BatchKey<'_>>) {
    for key in keys {
        if let BatchKey::Missing(get) | BatchKey::Repeated(_, get) = key {
            get.discard();
        }
    }
}

/// Serves the keys of a GetMany, as many as fit the budget.
pub(crate) async fn serve<K: Borrow<[u8]> + Sync>(
    gets: &Gets,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    budget: impl ValueBudget,
) -> Vec<Result<Served, ServeError>>
where
    for<'k> &'k K: IntoKey,
{
    if origin == Origin::Client {
        gets.cache.count(Count::GetManys);
    }
    let mut results = Vec::with_capacity(keys.len());
    let mut tally = Tally::new(budget);
    let (hits, _) = see_first_hits(&gets.cache, keys, origin, |hit| {
        let result = Ok(hit);
        if tally.admit(&result, results.is_empty()) {
            results.push(result);
        }
        !tally.is_full()
    });
    let rest = &keys[hits..];
    // Boxed, so that a call with only hits does not reserve space for the future.
    if tally.is_full() || rest.is_empty() {
        results
    } else {
        Box::pin(get_together(gets, results, tally, rest, origin, deadline)).await
    }
}

/// Answers the `rest` of the keys, which follow the `first` results.
async fn get_together<K: Borrow<[u8]> + Sync>(
    gets: &Gets,
    first: Vec<GetResult>,
    mut tally: Tally<impl ValueBudget>,
    rest: &[K],
    origin: Origin,
    deadline: Instant,
) -> Vec<GetResult>
where
    for<'k> &'k K: IntoKey,
{
    let limit = gets.cache.settings().max_key_bytes;
    let keys: Vec<_> = rest.iter().map(|key| key.into_key(limit)).collect();
    if keys.iter().flatten().any(|key| gets.cache.needs_new_lease(key, origin)) {
        gets.cache.wait_for_lease(deadline).await;
    }
    let (mut batch_keys, misses) = look_up_all(gets, first, keys, origin, &mut tally);
    let mut budget = tally.into_budget();
    let mut batch = Batch::new(batch_keys.iter().map(BatchKey::bytes).collect(), &mut budget);
    let memory = reserve_for_misses(gets, batch_keys.len(), &misses, origin, deadline).await;
    let pending = match &memory {
        WaitingMemory::NotNeeded => PerKey::new(),
        _ if deadline <= Instant::now() => PerKey::new(),
        WaitingMemory::Reserved(reserved) => gets.join_flights(misses, origin, deadline, Some(reserved)),
        WaitingMemory::Exhausted => {
            let error = no_memory(&gets.cache, misses.len());
            misses.into_iter().map(|key| PendingGet::Rejected(key, Box::new(error.clone()))).collect()
        }
    };
    let flights = places_by_flight(&batch_keys).into_iter().zip(pending);
    let flights = flights.map(|(places, pending)| (places, gets.wait(pending, origin, deadline)));
    // The flights run already, so all are awaited at once.
    let flight_results = batch.collect_results(flights.collect(), usize::MAX).await;
    let mut flight_results = flight_results.into_iter();
    let answered = batch.answerable();
    discard_all(batch_keys.split_off(answered));
    let mut results = Vec::<GetResult>::with_capacity(answered);
    for key in batch_keys {
        let result = match key {
            BatchKey::Answered(result) => result,
            BatchKey::Repeated(first, get) => repeat_result(&gets.cache, &results[first], get),
            BatchKey::Missing(get) => {
                let (result, end) = flight_results.next().flatten().unwrap_or_else(deadline_exceeded);
                gets.cache.recorder.count_result(get, result, end)
            }
        };
        results.push(result);
    }
    results
}

/// The memory for a call while it waits for its missing keys.
enum WaitingMemory {
    /// No key is missing.
    NotNeeded,
    Reserved(Arc<Reservation>),
    Exhausted,
}

/// Reserves the memory for the `misses` of a call with this many `keys`. It waits behind the group's earlier calls,
/// unless stale values can answer at once.
async fn reserve_for_misses(
    gets: &Gets,
    keys: usize,
    misses: &[Key],
    origin: Origin,
    deadline: Instant,
) -> WaitingMemory {
    if misses.is_empty() {
        return WaitingMemory::NotNeeded;
    }
    let cache = &gets.cache;
    let held = keys * KEY_BYTES + misses.iter().map(|key| key.as_bytes().len()).sum::<usize>();
    let calls = misses.len().div_ceil(cache.state.load().loader.max_keys().max(1)).min(CONCURRENT_CALLS);
    let bytes = (held + misses.len() * MISSING_KEY_BYTES + calls * LOADER_CALL_BYTES) as u64;
    let budget = if origin == Origin::Peer { &cache.memory.peer_batches } else { &cache.memory.batches };
    let group = GroupId::of(&cache.name);
    if let Some(reserved) = budget.try_reserve(group, bytes) {
        return WaitingMemory::Reserved(Arc::new(reserved));
    }
    let has_stale_value = |key| answer_in_place_of_error(cache, key, origin).is_some();
    if !gets.may_queue_batches() || misses.iter().all(has_stale_value) {
        return WaitingMemory::Exhausted;
    }
    let working = &cache.memory.working;
    let Some(_waiting) = cache.waiting_gets.admit(held, working) else { return WaitingMemory::Exhausted };
    let Some(_held) = working.try_charge(Purpose::Call, held) else { return WaitingMemory::Exhausted };
    match budget.reserve_by(group, bytes, deadline, IfLate::Reject).await {
        Ok(reserved) => WaitingMemory::Reserved(Arc::new(reserved)),
        Err(_) => WaitingMemory::Exhausted,
    }
}

/// Looks up the keys that follow the `first` results. Also returns the missing ones: each once, in order.
///
/// It stops at the first value that exceeds the budget, so no later one is decompressed, and no later key is loaded.
fn look_up_all<'a>(
    gets: &'a Gets,
    first: Vec<GetResult>,
    keys: Vec<Result<Key, KeyError>>,
    origin: Origin,
    tally: &mut Tally<impl ValueBudget>,
) -> (Vec<BatchKey<'a>>, Vec<Key>) {
    let state = gets.cache.state.load();
    let now = gets.cache.leases.clock().now();
    let lookup_time = state.lookup_time(origin);
    let mut firsts = HashMap::new();
    let mut misses = Vec::new();
    let mut batch_keys: Vec<_> = first.into_iter().map(BatchKey::Answered).collect();
    batch_keys.reserve(keys.len());
    for key in keys {
        let (key, get) = match look_up(gets, &state, key, origin, lookup_time, now) {
            Lookup::Missing(key, get) => (key, get),
            Lookup::Answered(result) => {
                if tally.admit(&result, batch_keys.is_empty()) {
                    batch_keys.push(BatchKey::Answered(result));
                }
                if tally.is_full() {
                    break;
                }
                continue;
            }
        };
        match firsts.entry(key) {
            Slot::Occupied(first) => batch_keys.push(BatchKey::Repeated(*first.get(), get)),
            Slot::Vacant(first) => {
                misses.push(first.key().clone());
                first.insert(batch_keys.len());
                batch_keys.push(BatchKey::Missing(get));
            }
        }
    }
    (batch_keys, misses)
}

/// What the cache has for one key of a GetMany.
enum Lookup<'a> {
    Answered(GetResult),
    Missing(Key, GetInProgress<'a>),
}

fn look_up<'a>(
    gets: &'a Gets,
    state: &GroupState,
    key: Result<Key, KeyError>,
    origin: Origin,
    lookup_time: Option<LookupTime>,
    now: Instant,
) -> Lookup<'a> {
    let key = match key {
        Ok(key) => key,
        Err(error) => return Lookup::Answered(Err(LoadError::invalid_key(error).into())),
    };
    if let Some(at) = lookup_time
        && let Some(answer) = gets.cache.cached_at(state, key.as_bytes(), origin, at)
    {
        return Lookup::Answered(Ok(answer));
    }
    gets.cache.recorder.note(Event::Get, &key, origin, gets.cache.leases.clock().now());
    let get = GetInProgress::one_of_many(&gets.cache.recorder.counters, miss_count(origin));
    if let Some(answer) = gets.refreshes.answer_and_refresh(&key, origin, now) {
        get.end_with(count_for_answer(&answer));
        return Lookup::Answered(Ok(answer));
    }
    Lookup::Missing(key, get)
}

/// Passes the leading hits to `see`. If they are all the keys, this counts as the GetMany.
pub(crate) fn see_and_count_hits<'a, A: FromHit>(
    cache: &LocalCache,
    keys: impl KeyList<'a>,
    origin: Origin,
    see: impl FnMut(A) -> bool,
) {
    let (_, is_complete) = see_first_hits(cache, keys, origin, see);
    if is_complete && origin == Origin::Client {
        cache.count(Count::GetManys);
    }
}

/// The same without counting a GetMany. Returns the number of hits, and whether they were all the keys.
fn see_first_hits<'a, A: FromHit>(
    cache: &LocalCache,
    keys: impl KeyList<'a>,
    origin: Origin,
    mut see: impl FnMut(A) -> bool,
) -> (usize, bool) {
    let state = cache.state.load();
    let at = state.lookup_time(origin);
    let mut keys = keys.prefetched(&state.caches);
    let Some(at) = at else { return (0, keys.next().is_none()) };
    let mut hits = 0;
    for key in keys.by_ref() {
        let Some(answer) = cache.cached_at(&state, key, origin, at) else { return (hits, false) };
        hits += 1;
        if !see(answer) {
            return (hits, keys.next().is_none());
        }
    }
    (hits, true)
}

/// The result for a repeated key in the call, which counts as joined.
fn repeat_result(cache: &LocalCache, first: &GetResult, get: GetInProgress<'_>) -> GetResult {
    let end = match first.as_ref().map_err(|failed| &failed.error) {
        Err(GetError::NotReady) => Count::NotReady,
        Err(GetError::DeadlineExceeded) => Count::DeadlineExceeded,
        Ok(_) | Err(GetError::Load(_)) => Count::Joined,
    };
    cache.recorder.count_result(get, first.clone(), end)
}
