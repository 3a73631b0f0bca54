//! A GetMany, from start to end. Each key has its own result.
//!
//! 1. This node answers the keys that it has cached.
//! 2. `cached` asks each peer once for the keys that are cached there.
//! 3. `flights` loads or fetches the rest, as single Gets would.

use std::borrow::Borrow;

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetFailure, Origin};
use groupcache_cluster::batch::Tally;
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_store::value::{IntoKey, Key};
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::get::many::results::{BatchResults, MissingKey};
use crate::get::{Gets, deadline_exceeded};
use crate::recorder::{GetResult, count_for_answer, miss_count};
use crate::state::{GroupState, LookupTime};

mod cached;
mod flights;
mod results;

/// Serves the keys of a GetMany, as many as fit the budget.
pub(crate) async fn serve<K: Borrow<[u8]> + Sync>(
    gets: &Gets,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    budget: impl ValueBudget,
) -> Vec<Result<Answer, GetFailure>>
where
    for<'k> &'k K: IntoKey,
{
    if origin == Origin::Client {
        gets.cache.count(Count::GetManys);
    }
    let mut results = Vec::with_capacity(keys.len());
    let mut tally = Tally::new(budget);
    let hits = see_first_hits(&gets.cache, keys, origin, |hit| {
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

/// Answers the `rest` of the keys, which follow the `results` so far.
async fn get_together<K: Borrow<[u8]> + Sync>(
    gets: &Gets,
    mut results: Vec<GetResult>,
    mut tally: Tally<impl ValueBudget>,
    rest: &[K],
    origin: Origin,
    deadline: Instant,
) -> Vec<GetResult>
where
    for<'k> &'k K: IntoKey,
{
    if rest.iter().any(|key| gets.cache.needs_new_lease(key.borrow(), origin)) {
        gets.cache.wait_for_lease(deadline).await;
    }
    let missing = look_up_all(gets, rest, origin, &mut results, &mut tally);
    let mut budget = tally.into_budget();
    let mut batch = BatchResults::new(results, missing, &mut budget);
    if origin == Origin::Client {
        cached::fetch_from_peers(gets, &mut batch, deadline).await;
    }
    if batch.unanswered().next().is_some() {
        // Boxed, so that a call with only cached keys does not reserve space for the future.
        Box::pin(flights::load_or_fetch(gets, &mut batch, origin, deadline)).await;
    }
    batch.finish(&gets.cache.recorder)
}

/// Adds a result for each key, and returns the keys that are missing. Their result is a timeout until they are
/// answered.
///
/// It stops at the first value that exceeds the budget, so no later one is decompressed, and no later key is loaded.
fn look_up_all<'a, K: Borrow<[u8]>>(
    gets: &'a Gets,
    keys: &[K],
    origin: Origin,
    results: &mut Vec<GetResult>,
    tally: &mut Tally<impl ValueBudget>,
) -> Vec<MissingKey<'a>>
where
    for<'k> &'k K: IntoKey,
{
    let state = gets.cache.state.load();
    let now = gets.cache.leases.clock().now();
    let lookup_time = state.lookup_time(origin);
    let mut missing = Vec::with_capacity(keys.len());
    for key in keys {
        match look_up(gets, &state, key, origin, lookup_time, now) {
            Lookup::Missing { key, has_entry } => {
                let get = GetInProgress::one_of_many(&gets.cache.recorder.counters, miss_count(origin));
                missing.push(MissingKey::new(key, results.len(), has_entry, get));
                results.push(deadline_exceeded().0);
            }
            Lookup::Answered(result) => {
                if tally.admit(&result, results.is_empty()) {
                    results.push(result);
                }
                if tally.is_full() {
                    break;
                }
            }
        }
    }
    missing
}

/// What the cache has for one key of a GetMany.
enum Lookup {
    Answered(GetResult),
    Missing { key: Key, has_entry: bool },
}

fn look_up(
    gets: &Gets,
    state: &GroupState,
    key: impl IntoKey,
    origin: Origin,
    lookup_time: Option<LookupTime>,
    now: Instant,
) -> Lookup {
    if let Some(at) = lookup_time
        && let Some(answer) = gets.cache.cached_at(state, key.bytes(), origin, at)
    {
        return Lookup::Answered(Ok(answer));
    }
    let key = match key.into_key(state.settings.max_key_bytes) {
        Ok(key) => key,
        Err(error) => return Lookup::Answered(Err(LoadError::invalid_key(error).into())),
    };
    let has_entry = state.find(key.as_bytes(), origin, now).is_some();
    if has_entry && let Some(answer) = gets.refreshes.answer_and_refresh(&key, origin, now) {
        gets.cache.recorder.note(Event::Get, &key, origin, now);
        let get = GetInProgress::one_of_many(&gets.cache.recorder.counters, miss_count(origin));
        get.end_answered(count_for_answer(&answer), answer.is_hit);
        return Lookup::Answered(Ok(answer));
    }
    Lookup::Missing { key, has_entry }
}

/// Answers a peer with the hits among its keys, until their values exceed `max_bytes`. It neither waits nor loads.
pub(crate) fn cached_for_peer(cache: &LocalCache, keys: &[Key], max_bytes: usize) -> Vec<Option<Answer>> {
    let state = cache.state.load();
    let Some(at) = state.lookup_time(Origin::Peer) else { return Vec::new() };
    state.caches.prefetch_main(keys);
    let mut answers = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        let answer = cache.cached_at(&state, key.as_bytes(), Origin::Peer, at);
        bytes += answer.as_ref().map_or(0, Answer::bytes);
        if bytes > max_bytes {
            break;
        }
        answers.push(answer);
    }
    answers
}

/// Passes the leading hits to `see`. If they are all the keys, this counts as the GetMany.
pub(crate) fn see_and_count_hits<K: Borrow<[u8]>>(
    cache: &LocalCache,
    keys: &[K],
    origin: Origin,
    see: impl FnMut(Answer) -> bool,
) {
    let hits = see_first_hits(cache, keys, origin, see);
    if hits == keys.len() && origin == Origin::Client {
        cache.count(Count::GetManys);
    }
}

/// The same without counting a GetMany. Returns the number of hits.
fn see_first_hits<K: Borrow<[u8]>>(
    cache: &LocalCache,
    keys: &[K],
    origin: Origin,
    mut see: impl FnMut(Answer) -> bool,
) -> usize {
    let state = cache.state.load();
    let Some(at) = state.lookup_time(origin) else { return 0 };
    state.caches.prefetch(keys);
    for (hits, key) in keys.iter().enumerate() {
        let Some(answer) = cache.cached_at(&state, key.borrow(), origin, at) else { return hits };
        if !see(answer) {
            return hits + 1;
        }
    }
    keys.len()
}
