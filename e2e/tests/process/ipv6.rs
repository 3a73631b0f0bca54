//! Nodes that have only IPv6 addresses serve on every port, with the address flags that they have in a pod.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Address;
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::redis;
use groupcache_e2e::scenario::Scenario;
use serde_json::json;

const NODES: usize = 3;

fn serve() -> Result<String> {
    let lan = Lan::create_ipv6("ipv6", NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "unicode", "loaderName": "source", "maxBytes": "16Mi"},
            {"name": "sessions", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"},
        ],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
        "invalidation": {"stalenessBoundSeconds": 2},
    });
    let nodes = Nodes::start_at(&lan.nodes, "ipv6", &configuration)?;
    nodes.wait_serving()?;
    for node in &nodes.nodes {
        let response = node.get("key")?;
        ensure!(response.status == 200, "a Get at {}: {response:?}", node.name);
        let pong = redis::send_within(node.redis(), &["PING"], Duration::from_secs(30))?;
        ensure!(pong == "+PONG", "a PING at {}: {pong}", node.name);
    }
    let data: Vec<Address> = nodes.data().into_iter().map(Address::from).collect();
    let mut entries = Entries::of_groups(&["sessions"]);
    entries.write_batch(&data)?;
    entries.ensure_readable(&data, "over IPv6")?;
    Ok(format!("{NODES} nodes without IPv4 load a key, and each reads all {} entries", entries.count()))
}

/// Catches: a port that listens on IPv4 only; an IPv6 address that is joined with a port without brackets.
#[test]
fn nodes_with_only_ipv6_addresses_serve() {
    let scenario = Scenario::begin("ipv6");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(serve);
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}
