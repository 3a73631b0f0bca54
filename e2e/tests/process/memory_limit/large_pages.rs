//! The scenario `memory_limit` with a node whose allocator has pages of 64 KiB, as on arm64.
//!
//! Guarantee: P6.

use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

use super::{LimitedNode, MANY_WORKERS, fixed_group};

/// Catches: values that share a slab of the allocator, so that a few popular ones keep the memory of their neighbors;
/// free blocks in the workers' caches that do the same.
#[test]
fn a_node_with_the_page_size_of_arm64_is_not_killed() {
    let name = "memory_limit_large_pages";
    let scenario = Scenario::begin(name);
    let binary = settings::path("LARGE_PAGE_NODE").unwrap();
    let mut node = LimitedNode::with_binary(&binary, name, MANY_WORKERS, &fixed_group()).unwrap();
    for bytes in [24_000, 400_000, 60_000, 400_000, 150_000, 4_000, 400_000] {
        node.turn_over(bytes).unwrap();
    }
    node.serve_crowds(32_000).unwrap();
    scenario.end(&node.flush().unwrap());
}
