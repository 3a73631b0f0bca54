//! The same with more sizes of values, down to 200 bytes, and with all kinds of clients for each size.

use groupcache_e2e::scenario::Scenario;

use super::{LimitedNode, MANY_WORKERS};

/// Catches: fragmentation and leaks that take several turnovers of the cache to reach the limit.
#[test]
fn a_node_is_not_killed_while_its_cache_turns_over_many_times() {
    let scenario = Scenario::begin("memory_limit_long");
    let mut node = LimitedNode::start("memory_limit_long", MANY_WORKERS).unwrap();
    for bytes in [200, 2_000, 32_000, 600_000, 12_000, 50_000, 200] {
        node.turn_over(bytes).unwrap();
        node.serve_crowds(bytes).unwrap();
    }
    scenario.end(&node.flush().unwrap());
}
