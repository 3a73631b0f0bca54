//! Checks the format and the names of a node's metrics with promtool.

use groupcache_e2e::http;
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::promtool;
use groupcache_e2e::scenario::Scenario;

/// Catches: a counter whose name does not end in `_total`; a unit that is not a base unit; a metric without help; a
/// family whose samples are not together.
#[test]
fn promtool_accepts_a_nodes_metrics() {
    let scenario = Scenario::begin("metrics");
    let loader = ProcessLoader::start("metrics").unwrap();
    let nodes = Nodes::start("metrics", 2, loader.address).unwrap();
    // One load and one fetch, for metrics that exist only after them.
    for node in &nodes.nodes {
        assert_eq!(node.get("U+1F980").unwrap().body, "CRAB");
    }

    let [_, _, admin] = nodes.nodes[0].addresses();
    let page = http::send("GET", admin, "/metrics").unwrap().body;
    let metrics = promtool::check(&page).unwrap();

    assert!(metrics > 20, "only {metrics} metrics: {page}");
    scenario.end(&format!("promtool accepts the {metrics} metrics of a node"));
}
