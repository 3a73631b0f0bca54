//! Gets of several keys.

use std::borrow::Borrow;

use groupcache_cluster::answer::{Answer, GetFailure, Origin};
use groupcache_cluster::batch::{Batch, Tally, value_bytes};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::stats::Count;
use groupcache_store::value::IntoKey;
use tokio::time::Instant;

use crate::node::Node;
use crate::read;

/// Concurrent Gets of one GetMany.
const CONCURRENT_GETS: usize = 64;

/// Passes the leading hits to `see`, which returns whether to continue. Returns their number.
pub(crate) fn see_first_hits<K: Borrow<[u8]>>(
    node: &Node,
    keys: &[K],
    origin: Origin,
    mut see: impl FnMut(Answer) -> bool,
) -> usize {
    let contents = node.table.contents();
    let Some(at) = node.table.lookup_time(&contents, origin) else { return 0 };
    contents.caches.prefetch(keys);
    for (hits, key) in keys.iter().enumerate() {
        let Some(answer) = read::cached(node, &contents, key.borrow(), origin, at) else { return hits };
        if !see(answer) {
            return hits + 1;
        }
    }
    keys.len()
}

/// Returns the results of as many leading keys as fit the budget, at least one.
pub(crate) async fn serve<K: Borrow<[u8]> + Sync>(
    node: &Node,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    budget: impl ValueBudget,
) -> Vec<Result<Answer, GetFailure>>
where
    for<'k> &'k K: IntoKey,
{
    node.table.counters.add_many(Count::GetManys, u64::from(origin == Origin::Client));
    let mut results = Vec::with_capacity(keys.len());
    let mut tally = Tally::new(budget);
    let hits = see_first_hits(node, keys, origin, |hit| {
        let result = Ok(hit);
        if tally.admit(&result, results.is_empty()) {
            results.push(result);
        }
        !tally.is_full()
    });
    if !tally.is_full() && hits < keys.len() {
        let mut budget = tally.into_budget();
        // Boxed, so that a call with only hits does not reserve space for it.
        Box::pin(serve_rest(node, &keys[hits..], origin, deadline, &mut results, &mut budget)).await;
    }
    results
}

/// Adds the results of these keys, as far as they fit. A value counts as soon as it arrives, even before its turn.
async fn serve_rest<K: Borrow<[u8]> + Sync>(
    node: &Node,
    keys: &[K],
    origin: Origin,
    deadline: Instant,
    results: &mut Vec<Result<Answer, GetFailure>>,
    budget: &mut dyn ValueBudget,
) where
    for<'k> &'k K: IntoKey,
{
    let first = results.len();
    let mut bytes: Vec<usize> = results.iter().map(value_bytes).collect();
    bytes.resize(first + keys.len(), 0);
    let mut gets = Vec::with_capacity(keys.len());
    for (at, key) in keys.iter().enumerate() {
        gets.push((vec![first + at], async move { (serve_one(node, key, origin, deadline).await, ()) }));
    }
    let mut batch = Batch::new(bytes, budget);
    let arrived = batch.collect_results(gets, CONCURRENT_GETS).await;
    results.extend(arrived.into_iter().map_while(|result| Some(result?.0)));
}

async fn serve_one(
    node: &Node,
    key: impl IntoKey,
    origin: Origin,
    deadline: Instant,
) -> Result<Answer, GetFailure> {
    if let Some(answer) = read::cached_now(node, key.bytes(), origin) {
        return Ok(answer);
    }
    let key = key.into_key(node.table.contents().settings.max_key_bytes).map_err(LoadError::invalid_key)?;
    Ok(Box::pin(read::uncached(node, &key, origin, deadline)).await?)
}
