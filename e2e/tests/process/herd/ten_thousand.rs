//! Ten thousand callers request one missing key at five nodes, and the loader is called once.
//!
//! Guarantee: P4.

use groupcache_e2e::scenario::Scenario;

use crate::herd::herd;

/// Catches: a limit on the callers of one flight that is too low.
#[test]
fn ten_thousand_gets_of_a_cold_key_at_five_nodes_make_one_load() {
    let scenario = Scenario::begin("herd_10000");
    scenario.end(&herd("herd_10000", 5, 10_000).unwrap());
}
