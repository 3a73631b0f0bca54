//! Gets of several keys in a key-value group.

use std::borrow::Borrow;

use groupcache_cluster::answer::{Origin, ServeError, Served};
use groupcache_cluster::batch::{Batch, Tally, value_bytes};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::key_list::KeyList;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::stats::Count;
use groupcache_store::value::IntoKey;
use tokio::time::Instant;

use crate::key_value::KeyValue;

/// Concurrent Gets of one GetMany.
const CONCURRENT_GETS: usize = 64;

/// Passes the leading hits to `see`, which returns whether to continue. Counts as a GetMany if no key remains.
pub(crate) fn cached_first<'a, A: FromHit>(
    group: &KeyValue,
    keys: impl KeyList<'a>,
    origin: Origin,
    see: impl FnMut(A) -> bool,
) {
    let (_, is_complete) = group.engine.cached_first(keys, origin, see);
    if is_complete && origin == Origin::Client {
        group.counters.add(Count::GetManys);
    }
}

/// Returns the results of as many leading keys as fit the budget, at least one.
pub(crate) async fn serve<K: Borrow<[u8]> + Sync>(
    group: &KeyValue,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    budget: impl ValueBudget,
) -> Vec<Result<Served, ServeError>>
where
    for<'k> &'k K: IntoKey,
{
    group.counters.add_many(Count::GetManys, u64::from(origin == Origin::Client));
    let mut results = Vec::with_capacity(keys.len());
    let mut tally = Tally::new(budget);
    let (hits, is_complete) = group.engine.cached_first(keys, origin, |hit| {
        let result = Ok(hit);
        if tally.admit(&result, results.is_empty()) {
            results.push(result);
        }
        !tally.is_full()
    });
    if !tally.is_full() && !is_complete {
        let mut budget = tally.into_budget();
        // Boxed, so that a call with only hits does not reserve space for it.
        Box::pin(serve_rest(group, &keys[hits..], origin, deadline, &mut results, &mut budget)).await;
    }
    results
}

/// Adds the results of these keys, as far as they fit. A value counts as soon as it arrives, even before its turn.
async fn serve_rest<K: Borrow<[u8]> + Sync>(
    group: &KeyValue,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    results: &mut Vec<Result<Served, ServeError>>,
    budget: &mut dyn ValueBudget,
) where
    for<'k> &'k K: IntoKey,
{
    let first = results.len();
    let mut bytes: Vec<usize> = results.iter().map(value_bytes).collect();
    bytes.resize(first + keys.len(), 0);
    let mut gets = Vec::with_capacity(keys.len());
    for (at, key) in keys.iter().enumerate() {
        gets.push((vec![first + at], async move { (serve_one(group, key, origin, deadline).await, ()) }));
    }
    let mut batch = Batch::new(bytes, budget);
    let arrived = batch.collect_results(gets, CONCURRENT_GETS).await;
    results.extend(arrived.into_iter().map_while(|result| Some(result?.0)));
}

async fn serve_one(
    group: &KeyValue,
    key: impl IntoKey,
    origin: Origin,
    deadline: Instant,
) -> Result<Served, ServeError> {
    if let Some(answer) = group.serve_cached(key.bytes(), origin) {
        return Ok(answer);
    }
    let key = key.into_key(group.settings().max_key_bytes).map_err(LoadError::invalid_key)?;
    Box::pin(group.serve_uncached(key, origin, deadline)).await
}
