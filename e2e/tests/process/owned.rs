//! An Owned key-value group uses the whole cluster's memory, keeps its entries through restarts, and counts correctly.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, redis, wait};
use serde_json::{Value, json};

use crate::changes_stay::FAULTS;

const NODES: usize = 3;
const GROUP: &str = "app";
const MAX_BYTES: usize = 16 << 20;
const VALUE_BYTES: usize = 4000;
/// Bytes of a key, and those that a node needs for each entry.
const OVERHEAD: usize = 150;
const ADDERS: usize = 100;
const THREADS: usize = 8;
const LIMIT: Duration = Duration::from_secs(60);

fn configuration(copies: usize) -> Value {
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": GROUP, "loader": "None", "copies": copies, "maxBytes": MAX_BYTES}],
        "invalidation": {"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 500},
    })
}

/// Sends a request for each key, to all nodes in turn. Returns how many were answered with this status.
fn count(nodes: &Nodes, keys: usize, (method, status): (&str, u16)) -> Result<usize> {
    let data = nodes.data();
    let value = "v".repeat(if method == "PUT" { VALUE_BYTES } else { 0 });
    let call = |n: usize| {
        let target = format!("/v1/groups/{GROUP}/keys/key-{n}");
        wait::until(&format!("{method} {target}"), LIMIT, || {
            let response = http::send_body(method, data[n % NODES], &target, &value)?;
            ensure!(response.status < 500, "{response:?}");
            Ok(usize::from(response.status == status))
        })
    };
    thread::scope(|scope| {
        let spawn =
            |first| scope.spawn(move || (first..keys).step_by(THREADS).map(call).sum::<Result<usize>>());
        let threads: Vec<_> = (0..THREADS).map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().expect("a caller panicked")).sum()
    })
}

fn fill_and_restart() -> Result<String> {
    let lan = Lan::create("owned-restart", NODES)?;
    lan.enter()?;
    let mut nodes = Nodes::join_at(&lan.nodes, "owned-restart", &configuration(1))?;
    let keys = NODES * MAX_BYTES * 6 / 10 / (VALUE_BYTES + OVERHEAD);
    ensure!(count(&nodes, keys, ("PUT", 204))? == keys);
    let held = count(&nodes, keys, ("GET", 200))?;
    ensure!(held == keys, "{held} of {keys} entries are held");
    for at in 0..NODES {
        nodes.stop(at)?;
        nodes.launch(at)?;
        nodes.nodes.iter().try_for_each(Node::wait_ready)?;
    }
    let hits = count(&nodes, keys, ("GET", 200))?;
    let percent = hits as f64 * 100.0 / keys as f64;
    ensure!(percent >= 95.0, "{hits} of {keys} entries are left after a rolling restart");
    Ok(format!(
        "3 nodes filled to 60 %: all {keys} entries are held, and {percent:.1} % after a rolling restart"
    ))
}

/// Catches: entries that stay behind when the ring changes, or that crowd out others at their former owners.
#[test]
fn entries_survive_a_rolling_restart() {
    let scenario = Scenario::begin("owned_restart");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    scenario.end(&thread::spawn(fill_and_restart).join().expect("the scenario's thread panicked").unwrap());
}

/// Increments the counter by `amount`. Returns the new value if the node acknowledged the increment.
fn add(node: SocketAddr, amount: &str) -> Option<u64> {
    redis::send_within(node, &["INCRBY", "total", amount], LIMIT).ok()?.strip_prefix(':')?.parse().ok()
}

fn add_through_faults() -> Result<String> {
    let lan = Lan::create("owned-add", NODES)?;
    lan.enter()?;
    let mut nodes = Nodes::start_at(&lan.nodes, "owned-add", &configuration(2))?;
    let ports: Vec<SocketAddr> = nodes.nodes.iter().map(Node::redis).collect();
    let acknowledged = AtomicU64::new(0);
    let unknown = AtomicU64::new(0);
    let is_over = AtomicBool::new(false);
    let add_one = |node: SocketAddr| {
        while !is_over.load(Ordering::Relaxed) {
            let is_acknowledged = add(node, "1").is_some();
            if is_acknowledged { &acknowledged } else { &unknown }.fetch_add(1, Ordering::Relaxed);
            if !is_acknowledged {
                // Rejections are immediate, and each one widens the range that the check accepts.
                thread::sleep(Duration::from_secs(1));
            }
        }
    };
    let faults = FAULTS.len() * NODES;
    thread::scope(|scope| {
        for node in ports.iter().cycle().take(ADDERS) {
            scope.spawn(|| add_one(*node));
        }
        let result = (0..faults).try_for_each(|round| {
            let before = acknowledged.load(Ordering::Relaxed);
            wait::until("more increments", LIMIT, || {
                ensure!(acknowledged.load(Ordering::Relaxed) > before + 500);
                Ok(())
            })?;
            FAULTS[round % FAULTS.len()].inject(&lan, &mut nodes, round % NODES)
        });
        is_over.store(true, Ordering::Relaxed);
        result
    })?;
    let acknowledged = acknowledged.into_inner();
    let unknown = unknown.into_inner();
    let total = wait::until("the total", LIMIT, || add(ports[0], "0").context("no answer"))?;
    let result =
        format!("{acknowledged} increments were acknowledged and {unknown} not; the total is {total}");
    ensure!((acknowledged..=acknowledged + unknown).contains(&total), "{result}");
    Ok(format!("{ADDERS} callers at 3 nodes, {faults} pauses, kills and partitions: {result}"))
}

/// Catches: an increment that is lost with a node, or applied twice.
#[test]
fn increments_add_up_while_nodes_fail_one_at_a_time() {
    let scenario = Scenario::begin("owned_additions");
    scenario.end(&thread::spawn(add_through_faults).join().expect("the scenario's thread panicked").unwrap());
}
