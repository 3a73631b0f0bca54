//! No read or write of a client fails while the nodes shut down gracefully and restart, one at a time.
//!
//! It checks the histories of `late_writes`, with static membership and with gossip.
//!
//! Guarantees: P3, P9.

use std::thread;

use anyhow::{Result, ensure};
use groupcache_e2e::client_histories::ClientHistories;
use groupcache_e2e::contract::LATE_WRITES;
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

const NODES: usize = 3;
const BOUND_SECONDS: u64 = 3;

fn restart_all(name: &str, discovery: Discovery) -> Result<String> {
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let binary = settings::path("GROUPCACHE_NODE")?;
    let configuration = ClientHistories::configuration(BOUND_SECONDS);
    let mut nodes = Nodes::start_binary(&binary, &lan.nodes, name, &configuration, discovery)?;
    wait_until_healed(&nodes.nodes)?;
    let histories = ClientHistories::start(name, &nodes.addresses(), &LATE_WRITES.supported())?;
    histories.record(|| {
        for node in 0..NODES {
            nodes.stop(node)?;
            nodes.launch(node)?;
            wait_until_healed(&nodes.nodes)?;
            histories.wait_for_writes()?;
        }
        Ok(())
    })?;
    let failed = histories.failed_calls();
    ensure!(failed.is_empty(), "calls have failed:\n{}", failed.join("\n"));
    Ok(format!("{NODES} nodes restarted: {}", histories.check()?))
}

fn run(name: &'static str, discovery: Discovery) {
    let scenario = Scenario::begin(name);
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(move || restart_all(name, discovery));
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}

/// Catches: a client that takes a call that a closing connection never started for one with an unknown outcome.
#[test]
fn no_call_fails_with_a_static_member_list() {
    run("clients_rolling_static", Discovery::List);
}

/// Catches: a node that has left the membership, and fails the writes that it has accepted.
#[test]
fn no_call_fails_with_gossip() {
    run("clients_rolling_gossip", Discovery::Gossip);
}
