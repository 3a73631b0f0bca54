//! Spring clears a large cache with one KEYS and one DEL, as it does for `allEntries = true`.

use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_count};

use super::{configuration, run_spring};

const KEYS: usize = 260_000;

#[test]
fn spring_clears_a_large_cache() {
    let scenario = Scenario::begin("frameworks::large");
    let nodes = Nodes::start_with("frameworks_large", 3, &configuration().unwrap()).unwrap();
    run_spring(&nodes.nodes[0].redis().to_string(), KEYS).unwrap();
    scenario.end(&format!("Spring lists and removes {} keys", format_count(KEYS as u64)));
}
