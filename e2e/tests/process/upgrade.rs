//! A rolling upgrade from the previous release to this one and back, under load and with every kind of group.
//!
//! Some groups are full. No read is stale, and no acknowledged write is lost.
//!
//! Guarantees: P1, P3.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::key_value::{GROUPS, data_ports};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Node, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{background, load, settings};
use serde_json::{Value, json};

use crate::joined::wait_for_owners;
use crate::upgrade::full_groups::FullGroups;

mod full_groups;
mod gossip;

const NODES: usize = 3;
const LOAD: Workload =
    Workload { keys: 8, removers: 1, readers: 2, burst: 1, pause: Duration::from_millis(5), token: None };
/// Long enough for a load to overlap Removes.
const LOAD_TIME: Duration = Duration::from_millis(5);
/// The Owned and the Replicated read-through group in which the checker looks for stale reads.
const READ_THROUGH_GROUPS: [&str; 2] = ["counters", "replicated-counters"];

fn configuration(counters: &CountingSource, keys: &CountingSource) -> Value {
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "unicode", "loaderName": "keys", "maxBytes": "16Mi"},
            {"name": READ_THROUGH_GROUPS[0], "loaderName": "counters", "maxBytes": "16Mi"},
            {"name": READ_THROUGH_GROUPS[1], "loaderName": "counters", "mode": "Replicated", "maxBytes": "16Mi"},
            {"name": GROUPS[0], "loader": "None", "maxBytes": "16Mi"},
            {"name": GROUPS[1], "loader": "None", "copies": 2, "maxBytes": "16Mi"},
            {"name": GROUPS[2], "mode": "Replicated", "maxBytes": "16Mi"},
        ],
        "loaders": [
            {"name": "counters", "http": {"url": counters.url()}},
            {"name": "keys", "http": {"url": keys.url()}},
        ],
        "invalidation": {"stalenessBoundSeconds": 2},
    })
}

/// Waits until the next node may be stopped: all nodes are owners, are ready and hold a read lease.
fn wait_for_all(nodes: &Nodes) -> Result<()> {
    wait_for_owners(nodes, NODES, &[0, 1, 2])?;
    nodes.nodes.iter().try_for_each(Node::wait_ready)?;
    nodes.wait_serving()
}

/// Restarts one node after another with this binary, under continuous writes, and then reads all entries.
fn roll_out(binary: &Path, nodes: &mut Nodes, entries: &mut Entries, when: &str) -> Result<()> {
    let data = data_ports(&nodes.nodes);
    let restart_all = || {
        for node in 0..NODES {
            nodes.stop(node)?;
            nodes.launch_binary(binary, node)?;
            wait_for_all(nodes)?;
        }
        Ok(())
    };
    background::during(|is_over| entries.write_until(&data, is_over), restart_all)?;
    entries.ensure_readable(&data, when)
}

fn upgrade_and_roll_back(name: &str, discovery: Discovery) -> Result<String> {
    let previous = settings::path("PREVIOUS_RELEASE_NODE")?;
    let current = settings::path("GROUPCACHE_NODE")?;
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let counters = CountingSource::start_at(lan.clients.address, LOAD_TIME)?;
    let keys = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
    let mut configuration = configuration(&counters, &keys);
    configuration["groups"].as_array_mut().context("a list of groups")?.extend(FullGroups::configurations());
    let mut nodes = Nodes::start_binary(&previous, &lan.nodes, name, &configuration, discovery)?;
    wait_for_all(&nodes)?;
    let data = data_ports(&nodes.nodes);
    let mut entries = Entries::of_groups(&GROUPS);
    entries.write_batch(&data)?;
    let mut full = FullGroups::fill(&nodes)?;
    let callers = load::start_process(&format!("{name}-load"), &nodes.addresses(), &load::FEW_CALLERS)?;
    let checks = READ_THROUGH_GROUPS.map(|group| Check::begin(&counters, &data, group, LOAD));

    let mut roll_out_to = |binary: &Path, full: &mut FullGroups, when: &str| {
        background::during(
            |is_over| full.write_until(is_over),
            || roll_out(binary, &mut nodes, &mut entries, when),
        )?;
        full.ensure_intact(when)
    };
    roll_out_to(&current, &mut full, "after the upgrade")?;
    full.ensure_ordered_eviction()?;
    roll_out_to(&previous, &mut full, "after the rollback")?;

    let report = load::stop_process(callers)?;
    let [owned, replicated] = checks.map(Check::end);
    report.ensure_no_errors("during the upgrade and the rollback")?;
    owned.ensure_none_stale()?;
    replicated.ensure_none_stale()?;
    Ok(format!(
        "{NODES} nodes upgraded from the previous release and rolled back: {}; all {} key-value entries are kept; \
         Owned: {}; Replicated: {}",
        report.summary(),
        entries.count(),
        owned.summary(),
        replicated.summary()
    ))
}

fn run(name: &'static str, steps: fn(&str) -> Result<String>) {
    let scenario = Scenario::begin(name);
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(move || steps(name));
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}

/// Catches: a message that one of the two releases does not understand, or misunderstands; key-value entries that one
/// release cannot copy from the other; a full group that stalls beside the other release, or whose replicas stay
/// different.
#[test]
fn nodes_with_a_static_member_list_are_upgraded_and_rolled_back() {
    run("upgrade_static", |name| upgrade_and_roll_back(name, Discovery::List));
}
