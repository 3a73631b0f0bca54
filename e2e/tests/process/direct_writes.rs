//! No removed value is read from zone copies, while writes go only to the replicas of their keys and nodes fail.
//!
//! Six nodes keep a copy in each of three zones. One is paused and one is killed, under direct writes and broadcasts.
//!
//! Guarantee: P1.

use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{driver, program, settings, wait};
use serde_json::{Value, json};

/// The zone of each node.
pub(crate) const ZONES: [&str; 6] = ["east", "east", "west", "west", "north", "north"];
pub(crate) const LAST_NODE: usize = ZONES.len() - 1;

pub(crate) const GROUP: &str = "counters";

/// The group is write-heavy, so only bursts make hot copies at other nodes than the replicas.
pub(crate) const LOAD: Workload =
    Workload { keys: 40, removers: 1, readers: 15, burst: 10, pause: Duration::from_secs(1) };

/// Direct writes begin a minute after the last change of the membership, and a busy host may cause further changes.
pub(crate) const LIMIT: Duration = Duration::from_secs(240);

/// Longer than a write waits for a silent replica, but seldom long enough to change the membership.
const PAUSE: Duration = Duration::from_secs(2);

/// The group of the checker, and one for near caches.
pub(crate) fn configuration(source: &CountingSource, has_zone_copies: bool) -> Value {
    let mut groups = [
        json!({"name": GROUP, "loaderName": "source", "maxBytes": "16Mi"}),
        json!({"name": driver::GROUP, "loader": "Caller", "nearCache": "Leased", "maxBytes": "16Mi"}),
    ];
    if has_zone_copies {
        for group in &mut groups {
            group["zoneCopies"] = "Enabled".into();
        }
    }
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": groups,
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
    })
}

/// The names of a key's replicas, with its first two owners in front.
fn replicas_of(nodes: &Nodes, key: usize) -> Result<Vec<String>> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", &nodes.data()[0].to_string(), "--output", "json"]);
    command.args(["explain", GROUP, &format!("key-{key}")]);
    let report: Value = serde_json::from_str(&program::output(&mut command, None)?)?;
    let replicas: Vec<String> = serde_json::from_value(report["replicas"].clone())?;
    ensure!((3..=4).contains(&replicas.len()), "{report}");
    Ok(replicas)
}

/// Most keys are read only at their replicas, because reads at other nodes make a key's writes go to all nodes.
pub(crate) fn begin_check(source: &CountingSource, nodes: &Nodes) -> Result<Check> {
    let mut replicas = Vec::new();
    for key in 0..LOAD.keys {
        replicas.push(wait::until("the replicas of a key", LIMIT, || replicas_of(nodes, key))?);
    }
    let is_read_at = |node: usize, key: usize| {
        let name = &nodes.nodes[node].name;
        match key % 8 {
            0 => true,
            // These are replicas without zone copies too.
            1 | 2 => replicas[key][..2].contains(name),
            _ => replicas[key].contains(name),
        }
    };
    Ok(Check::begin_where(source, &nodes.data(), GROUP, LOAD, is_read_at))
}

fn sum(nodes: &Nodes, metric: &str) -> Result<f64> {
    nodes.nodes.iter().map(|node| node.metric(metric)?.with_context(|| format!("no {metric}"))).sum()
}

pub(crate) fn wait_until_direct(nodes: &Nodes) -> Result<()> {
    for node in &nodes.nodes {
        wait::until("direct writes to be allowed", LIMIT, || {
            if node.metric("groupcache_direct_writes")? == Some(1.0) {
                return Ok(());
            }
            // This takes a minute, in which frequent scrapes would take CPU time from other scenarios.
            thread::sleep(Duration::from_secs(1));
            bail!("{} does not allow them", node.name)
        })?;
    }
    Ok(())
}

pub(crate) fn wait_for_increase(nodes: &Nodes, metric: &str, by: f64) -> Result<()> {
    let before = sum(nodes, metric)?;
    wait::until(metric, LIMIT, || {
        let increase = sum(nodes, metric)? - before;
        ensure!(increase >= by, "it has increased by {increase}");
        Ok(())
    })
}

/// Waits until some Removes have gone only to replicas, and those of keys with other copies to all nodes.
pub(crate) fn wait_for_both_paths(nodes: &Nodes) -> Result<()> {
    wait_for_increase(nodes, &format!("groupcache_direct_write_calls_total{{group=\"{GROUP}\"}}"), 100.0)?;
    wait_for_increase(
        nodes,
        &format!("groupcache_broadcasts_total{{group=\"{GROUP}\",reason=\"hot_key\"}}"),
        1.0,
    )
}

pub(crate) fn pause(nodes: &mut Nodes, paused: Range<usize>, time: Duration) -> Result<()> {
    for node in &mut nodes.nodes[paused.clone()] {
        node.process()?.signal("STOP")?;
    }
    thread::sleep(time);
    for node in &mut nodes.nodes[paused] {
        node.process()?.signal("CONT")?;
    }
    wait_until_healed(&nodes.nodes)
}

pub(crate) fn kill_and_restart(nodes: &mut Nodes, check: &Check) -> Result<()> {
    nodes.nodes[LAST_NODE].process()?.signal("KILL")?;
    check.wait_for_removes()?;
    nodes.launch(LAST_NODE)?;
    wait_until_healed(&nodes.nodes)
}

fn run(name: &str) -> Result<String> {
    let source = CountingSource::start(Duration::ZERO)?;
    let mut nodes = Nodes::join_in_zones(&ZONES, name, &configuration(&source, true))?;
    wait_until_direct(&nodes)?;
    let check = begin_check(&source, &nodes)?;
    wait_for_both_paths(&nodes)?;
    pause(&mut nodes, 3..4, PAUSE)?;
    check.wait_for_removes()?;
    kill_and_restart(&mut nodes, &check)?;
    check.wait_for_removes()?;
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    verdict.ensure_most_answered()?;
    Ok(verdict.summary())
}

/// Catches: a Remove that skips a zone replica or a hot copy, or succeeds without a replica that is silent.
#[test]
fn no_removed_value_is_read_with_direct_writes_and_zone_copies() {
    let scenario = Scenario::begin("direct_writes");
    scenario.end(&run("direct_writes").unwrap());
}
