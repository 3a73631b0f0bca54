//! Nodes that use half of their CPU quota with direct writes survive the broadcasts of a rollout and of a crash.
//!
//! Twelve nodes serve a Go client with 3% Sets. 99% of the calls succeed, the restart reloads under 1% of the keys, and
//! writes are direct again within 2 minutes.
//!
//! Guarantee: P12.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use groupcache_e2e::background::during;
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::contract::Language;
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::driver::{Driver, GROUP};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use serde_json::json;

use crate::direct_writes::wait_until_direct;
use crate::many_near_caches::cpu_seconds;

const NAME: &str = "clients_cpu_quota";
const NODES: usize = 12;
const KEYS: u64 = 120_000;
const CALLS_PER_SECOND: u32 = 2_500;
const SET_PERCENT: u64 = 3;

/// A prime, so that the calls use all keys evenly.
const KEY_STEP: u64 = 7_919;

const MEASUREMENT: Duration = Duration::from_secs(10);
const OUTAGE: Duration = Duration::from_secs(10);
const MAX_TIME_TO_DIRECT_WRITES: Duration = Duration::from_secs(120);

/// Starts calls at a fixed rate, and describes their results.
fn call_until(driver: &Driver, is_over: &AtomicBool) -> Result<String> {
    let (sender, results) = mpsc::channel();
    let mut due = Instant::now();
    let mut calls = 0;
    while !is_over.load(Ordering::Relaxed) {
        calls += 1;
        let key = calls * KEY_STEP % KEYS;
        let is_set = calls * SET_PERCENT % 100 < SET_PERCENT;
        let command = if is_set { format!("put {key} 0 3600000") } else { format!("read {key}") };
        let sender = sender.clone();
        driver.send_with(&command, move |result| drop(sender.send(result)));
        due += Duration::from_secs(1) / CALLS_PER_SECOND;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    drop(sender);
    let results: Vec<_> = results.into_iter().collect();
    let failed = calls - results.iter().flatten().count() as u64;
    let summary = format!("{failed} of {calls} calls failed");
    ensure!(failed * 100 <= calls, "{summary}: {:?}", results.iter().find(|result| result.is_err()));
    Ok(summary)
}

fn read_all(driver: &Driver) -> Result<()> {
    const CONCURRENT: u64 = 100;
    for batch in 0..KEYS / CONCURRENT {
        let keys = batch * CONCURRENT..(batch + 1) * CONCURRENT;
        let calls: Vec<_> = keys.map(|key| driver.send(&format!("read {key}"))).collect();
        for call in calls {
            call.wait()?;
        }
    }
    Ok(())
}

fn cores_per_node(nodes: &mut Nodes, driver: &Driver) -> Result<f64> {
    let before = nodes.nodes.iter_mut().map(cpu_seconds).sum::<Result<f64>>()?;
    during(
        |is_over| call_until(driver, is_over),
        || {
            thread::sleep(MEASUREMENT);
            Ok(())
        },
    )?;
    let after = nodes.nodes.iter_mut().map(cpu_seconds).sum::<Result<f64>>()?;
    Ok((after - before) / MEASUREMENT.as_secs_f64() / NODES as f64)
}

fn limit(nodes: &mut Nodes, node: usize, cgroups: &[Cgroup]) -> Result<()> {
    Ok(fs::write(cgroups[node].members_file(), nodes.nodes[node].process()?.id().to_string())?)
}

fn relaunch(nodes: &mut Nodes, node: usize, cgroups: &[Cgroup]) -> Result<()> {
    nodes.launch(node)?;
    limit(nodes, node, cgroups)?;
    nodes.nodes[node].wait_ready()
}

fn restart_all(nodes: &mut Nodes, cgroups: &[Cgroup]) -> Result<()> {
    for node in 0..NODES {
        nodes.stop(node)?;
        relaunch(nodes, node, cgroups)?;
    }
    Ok(())
}

fn crash(nodes: &mut Nodes, node: usize, cgroups: &[Cgroup]) -> Result<()> {
    nodes.nodes[node].process()?.signal("KILL")?;
    thread::sleep(OUTAGE);
    relaunch(nodes, node, cgroups)
}

fn run() -> Result<String> {
    // Declared first, so that they outlive the nodes.
    let mut cgroups = Vec::new();
    let source = CountingSource::start(Duration::ZERO)?;
    let configuration = json!({
        "resources": {"limits": {"memory": "256Mi"}},
        "groups": [{"name": GROUP, "loaderName": "source"}],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
    });
    let mut nodes = Nodes::join_in_zones(&["east", "west", "north"].repeat(NODES / 3), NAME, &configuration)?;
    let driver = Driver::start(NAME, Language::Go, &nodes.addresses(), 0, mpsc::channel().0)?;
    read_all(&driver)?;
    wait_until_direct(&nodes)?;
    // Keys that were loaded while the ring was still changing may not have been cached.
    read_all(&driver)?;
    let quota = 2.0 * cores_per_node(&mut nodes, &driver)?;
    for node in 0..NODES {
        cgroups.push(Cgroup::with_cpu_quota(&format!("{NAME}-{node}"), quota)?);
        limit(&mut nodes, node, &cgroups)?;
    }

    let loads_before = source.loads();
    let in_rollout = during(|is_over| call_until(&driver, is_over), || restart_all(&mut nodes, &cgroups))?;
    let restarted = Instant::now();
    wait_until_direct(&nodes)?;
    let until_direct = restarted.elapsed();
    read_all(&driver)?;
    let reloads = source.loads() - loads_before;
    let in_crash = during(|is_over| call_until(&driver, is_over), || crash(&mut nodes, NODES / 2, &cgroups))?;

    let summary = format!(
        "quota of {quota:.3} cores; rollout: {in_rollout}, {reloads} of {KEYS} keys reloaded, direct writes after {}; \
         crash: {in_crash}",
        format_time(until_direct)
    );
    ensure!(reloads * 100 < KEYS && until_direct < MAX_TIME_TO_DIRECT_WRITES, "{summary}");
    Ok(summary)
}

/// Catches: timeouts of peeks and lease waits that are shorter than the pauses of a throttled node.
#[test]
fn calls_succeed_and_entries_stay_at_half_the_cpu_quota() {
    let scenario = Scenario::begin(NAME);
    scenario.end(&run().unwrap());
}
