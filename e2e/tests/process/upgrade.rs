//! A rolling upgrade from the previous release to this one and back, under load and with every kind of group.
//!
//! Some groups are full, some are audited, and one is read in batches. No read is stale, and no acknowledged write is
//! lost.
//!
//! Guarantees: P1, P3.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::batches::{self, Batches};
use groupcache_e2e::caller::Address;
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::endpoints::Endpoints;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::key_value::{GROUPS, data_ports};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Node, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{background, load, settings, wait};
use serde_json::{Value, json};

use crate::joined::wait_for_owners;
use crate::missed_removes::application::{describe_outcomes, outcomes};
use crate::upgrade::full_groups::FullGroups;

mod full_groups;
mod gossip;

const NODES: usize = 3;
/// Few callers, because more would only queue for the CPU. On a slow host, nodes would then refuse calls as overload.
const LOAD: Workload =
    Workload { keys: 4, removers: 1, readers: 1, burst: 1, pause: Duration::from_millis(5) };
/// Long enough for a load to overlap Removes.
const LOAD_TIME: Duration = Duration::from_millis(5);
/// With longer pauses, to leave CPU time for the other checks.
const ZONED_LOAD: Workload = Workload { pause: Duration::from_millis(50), ..LOAD };
const CALLERS: [&str; 5] = ["--group=unicode", "--keys=1000", "--callers=4", load::RATE, "--until-signal"];
/// The groups in which the checker looks for stale reads: Owned, Replicated, and with zone copies. Only nodes that use
/// gossip have zone replicas; the others only peek at each other.
const READ_THROUGH_GROUPS: [(&str, Workload); 3] =
    [("counters", LOAD), ("replicated-counters", LOAD), ("zoned-counters", ZONED_LOAD)];
const AUDIT_LIMIT: Duration = Duration::from_secs(30);

fn configuration(counters: &CountingSource, keys: &CountingSource) -> Value {
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "unicode", "loaderName": "keys", "maxBytes": "16Mi", "ttlSeconds": 8, "auditPercent": 100},
            {"name": READ_THROUGH_GROUPS[0].0, "loaderName": "counters", "maxBytes": "16Mi", "ttlSeconds": 600, "auditPercent": 100},
            {"name": READ_THROUGH_GROUPS[1].0, "loaderName": "counters", "mode": "Replicated", "maxBytes": "16Mi"},
            {"name": READ_THROUGH_GROUPS[2].0, "loaderName": "counters", "zoneCopies": "Enabled", "maxBytes": "8Mi"},
            {"name": batches::GROUP, "loaderName": "counters", "maxBytes": "8Mi"},
            {"name": GROUPS[0], "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "16Mi"},
            {"name": GROUPS[1], "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"},
            {"name": GROUPS[2], "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"},
        ],
        "loaders": [
            {"name": "counters", "http": {"url": counters.url()}},
            {"name": "keys", "http": {"url": keys.url()}},
        ],
        // The default. The checks use all CPU time, so on a slow host shorter leases expire again and again.
        "invalidation": {"stalenessBoundSeconds": 5},
    })
}

/// Waits until the audit has compared a value, and checks that the restarts have caused no finding.
fn ensure_audited(nodes: &Nodes) -> Result<()> {
    wait::until("a comparison of the audit", AUDIT_LIMIT, || {
        ensure!(outcomes(nodes, "unicode", "same")? > 0, "{}", describe_outcomes(nodes, "unicode")?);
        Ok(())
    })?;
    for group in ["unicode", READ_THROUGH_GROUPS[0].0] {
        ensure!(outcomes(nodes, group, "missed")? == 0, "{group}: {}", describe_outcomes(nodes, group)?);
    }
    Ok(())
}

/// Waits until the next node may be stopped: all nodes are owners, are ready and hold a read lease.
fn wait_for_all(nodes: &Nodes) -> Result<()> {
    wait_for_owners(nodes, NODES, &[0, 1, 2])?;
    nodes.nodes.iter().try_for_each(Node::wait_ready)?;
    nodes.wait_serving()
}

/// Restarts one node after another with this binary, under continuous writes. A node is among the endpoints while it
/// drains, but not from its exit until it is ready again.
fn roll_out(binary: &Path, nodes: &mut Nodes, redis: &Endpoints, entries: &mut Entries) -> Result<()> {
    let data = data_ports(&nodes.nodes);
    let restart_all = || {
        for index in 0..NODES {
            nodes.stop(index)?;
            redis.remove(&nodes.nodes[index].name);
            nodes.launch_binary(binary, index)?;
            let node = &nodes.nodes[index];
            node.wait_ready()?;
            redis.insert(&node.name, node.redis());
            wait_for_all(nodes)?;
        }
        Ok(())
    };
    background::during(|is_over| entries.write_until(&data, is_over), restart_all).map(drop)
}

/// Looks for stale reads in the read-through groups, from before the steps until after them. Returns a summary.
fn with_checks(
    source: &CountingSource,
    data: &[Address],
    steps: impl FnOnce() -> Result<()>,
) -> Result<String> {
    let checks = READ_THROUGH_GROUPS.map(|(group, load)| (group, Check::begin(source, data, group, load)));
    let wait_for_removes = || checks.iter().try_for_each(|(_, check)| check.wait_for_removes().map(drop));
    wait_for_removes()?;
    steps()?;
    wait_for_removes()?;
    let mut summaries = Vec::new();
    for (group, verdict) in checks.map(|(group, check)| (group, check.end())) {
        verdict.ensure_none_stale().context(group)?;
        summaries.push(format!("{group}: {}", verdict.summary()));
    }
    Ok(summaries.join("; "))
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
    let mut nodes = Nodes::start_binary_in_zones(&previous, &lan.nodes, name, &configuration, discovery)?;
    wait_for_all(&nodes)?;
    let data = data_ports(&nodes.nodes);
    let mut entries = Entries::of_groups(&GROUPS);
    entries.write_batch(&data)?;
    let mut full = FullGroups::fill(&nodes)?;
    let redis = Endpoints::default();
    for node in &nodes.nodes {
        redis.insert(&node.name, node.redis());
    }
    let mut batches = Batches::new(&counters, redis.clone());
    let callers = load::start_process(&format!("{name}-load"), &nodes.addresses(), &CALLERS)?;

    let mut roll_out_to =
        |binary: &Path, nodes: &mut Nodes, full: &mut FullGroups, when: &str| -> Result<String> {
            let restart_all = || roll_out(binary, nodes, &redis, &mut entries);
            let with_batches = || background::during(|is_over| batches.read_until(is_over), restart_all);
            let steps = || background::during(|is_over| full.write_until(is_over), with_batches);
            let summary = with_checks(&counters, &data, steps)?;
            // These read one key after another, which takes minutes while the checks use all CPU time.
            entries.ensure_readable(&data, when)?;
            full.ensure_intact(when)?;
            Ok(summary)
        };
    let upgrade = roll_out_to(&current, &mut nodes, &mut full, "after the upgrade")?;
    full.ensure_ordered_eviction()?;
    ensure_audited(&nodes)?;
    let rollback = roll_out_to(&previous, &mut nodes, &mut full, "after the rollback")?;

    let report = load::stop_process(callers)?;
    report.ensure_no_errors("during the upgrade and the rollback")?;
    Ok(format!(
        "{NODES} nodes upgraded from the previous release and rolled back: {}; {} MGETs; all {} key-value entries are kept; \
         in the upgrade, {upgrade}; in the rollback, {rollback}",
        report.summary(),
        batches.rounds,
        entries.count()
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
