//! Nodes restart one by one while clients write to every kind of group: no write waits for a lease to expire.
//!
//! No write fails or takes over 0.5 s, with static membership and with gossip.
//!
//! Guarantee: P1.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use groupcache_e2e::caller::Address;
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Node, Nodes, OWN_PORTS};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::timed_writes::TimedWrites;
use serde_json::json;

use crate::joined::wait_for_owners;

const NODES: usize = 3;
const LOAD: Workload =
    Workload { keys: 4, removers: 1, readers: 1, burst: 1, pause: Duration::from_millis(20) };

fn wait_for_all(nodes: &Nodes) -> Result<()> {
    wait_for_owners(nodes, NODES, &[0, 1, 2])?;
    nodes.nodes.iter().try_for_each(Node::wait_ready)?;
    nodes.wait_serving()
}

fn restart_all(name: &str, discovery: Discovery) -> Result<String> {
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, Duration::from_millis(5))?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "counters", "loaderName": "source", "maxBytes": "16Mi"},
            {"name": "unicode", "loaderName": "source", "maxBytes": "16Mi"},
            {"name": "sessions", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"},
            {"name": "flags", "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"},
        ],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
    });
    let binary = settings::path("GROUPCACHE_NODE")?;
    let mut nodes = Nodes::start_binary(&binary, &lan.nodes, name, &configuration, discovery)?;
    wait_for_all(&nodes)?;
    let data: Vec<Address> = nodes.data().into_iter().map(Address::from).collect();
    let check = Check::begin(&source, &data, "counters", LOAD);
    let writes = TimedWrites::start(&data, OWN_PORTS[2], &["unicode", "sessions", "flags"]);
    for node in 0..NODES {
        nodes.stop(node)?;
        nodes.launch(node)?;
        wait_for_all(&nodes)?;
    }
    let writes = writes.ensure_none_stalled();
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    Ok(format!("{NODES} nodes restarted: {}; {}", writes?, verdict.summary()))
}

fn run(name: &'static str, discovery: Discovery) {
    let scenario = Scenario::begin(name);
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(move || restart_all(name, discovery));
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}

/// Catches: a node that exits without releasing its lease; a successor that gets a lease before its peers call it.
#[test]
fn no_write_stalls_with_a_static_member_list() {
    run("rolling_writes_static", Discovery::List);
}

/// Catches: a Remove that waits for a node that only a previous membership lists.
#[test]
fn no_write_stalls_with_gossip() {
    run("rolling_writes_gossip", Discovery::Gossip);
}
