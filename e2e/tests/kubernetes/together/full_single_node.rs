//! A cluster of one node that is 80% full goes through a rollout. No Get fails, and at most 1% of the entries are lost.
//!
//! Guarantees: P1, P12.

use anyhow::ensure;
use groupcache_e2e::full_cache::FullCache;
use groupcache_e2e::namespace::scenario;

/// Catches: an eviction before the surge pod has its entries; a surge pod that goes before it has handed them back, or
/// that stays.
#[test]
fn a_single_node_is_replaced_without_an_outage_and_stays_warm() {
    scenario("full_single_node", |kubectl| {
        let cache = FullCache::create(kubectl, 1, 80)?;
        let reloads = cache.reloads(|| cache.restart())?;
        // Gets also reach the loader for a moment when the only voter changes. That depends on the rate of Gets and
        // on the machine, and is a few percent of so small a cache.
        ensure!(reloads.missing_percent <= 1.0 && reloads.percent <= 10.0, "{}", reloads.summary);
        Ok(reloads.summary)
    });
}
