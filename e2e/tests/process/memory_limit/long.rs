//! The scenario `memory_limit` through seven turnovers of the cache.
//!
//! It has more sizes of values, down to 200 bytes, and all kinds of clients for each size.
//!
//! Guarantee: P6.

use groupcache_e2e::http2;
use groupcache_e2e::scenario::Scenario;
use serde_json::json;

use super::{CONNECTIONS, DEFAULT_WORKERS, LimitedNode, MANY_WORKERS, SMALL_KEY};

/// Catches: fragmentation and leaks that take several turnovers of the cache to reach the limit.
#[test]
fn a_node_is_not_killed_while_its_cache_turns_over_many_times() {
    let scenario = Scenario::begin("memory_limit_long");
    let mut node = LimitedNode::start("memory_limit_long", MANY_WORKERS).unwrap();
    for bytes in [200, 2_000, 32_000, 600_000, 12_000, 50_000, 200] {
        node.wait_until_recovered().unwrap();
        node.turn_over(bytes).unwrap();
        node.serve_crowds(bytes).unwrap();
    }
    scenario.end(&node.flush().unwrap());
}

/// It needs a fast node: one that is short of memory closes connections that have been idle for 10 seconds.
#[test]
fn the_default_number_of_grpc_connections_fits_beside_a_pooled_group() {
    let scenario = Scenario::begin("memory_limit_grpc");
    let group = json!({"name": "g", "loader": "sized"});
    let mut node = LimitedNode::with_group("memory_limit_grpc", DEFAULT_WORKERS, &group).unwrap();
    node.turn_over(400_000).unwrap();
    node.serve_grpc_clients(CONNECTIONS, &http2::calls("Get", &http2::get("g", SMALL_KEY), 1)).unwrap();
    scenario.end(&node.flush().unwrap());
}
