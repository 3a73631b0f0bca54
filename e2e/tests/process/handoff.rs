//! A second node joins one that has many entries, and then the first one stops. The entries survive both.
//!
//! 99% of the moved keys are kept, and no Get fails.
//!
//! `GROUPCACHE_E2E_KEYS` and `GROUPCACHE_E2E_VALUE_BYTES` set the size.
//!
//! Guarantee: P12.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::{background, settings, sized, wait};
use serde_json::json;

use crate::joined::wait_for_owners;

mod large;

const LIMIT: Duration = Duration::from_secs(300);
/// More than an entry takes besides its value.
const OVERHEAD_BYTES: u64 = 100;
/// The entries of one MSET, and the most bytes of their values.
const BATCH_KEYS: u64 = 500;
const BATCH_BYTES: u64 = 256 << 10;
/// The number of keys that are read at the end.
const SAMPLE: u64 = 2_000;
/// A key that is read throughout, and that the source answers with 100 bytes.
const PROBE: &str = "100-probe";
const PROBE_PAUSE: Duration = Duration::from_millis(1);

/// The source would answer these keys with one byte.
fn key(index: u64) -> String {
    format!("1-{index:018}")
}

fn fill(node: SocketAddr, keys: u64, value: &str) -> Result<()> {
    let mut connection = Connection::open(node, LIMIT)?;
    let batch = (BATCH_BYTES / value.len() as u64).clamp(1, BATCH_KEYS);
    for first in (0..keys).step_by(batch as usize) {
        let names: Vec<String> = (first..keys.min(first + batch)).map(key).collect();
        let words: Vec<&str> =
            ["MSET"].into_iter().chain(names.iter().flat_map(|name| [name, value])).collect();
        let reply = connection.call(&words)?;
        ensure!(reply == "+OK", "{reply}");
    }
    Ok(())
}

/// Fails if a Get at this node fails during the work.
fn with_gets(node: SocketAddr, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let read = |is_over: &AtomicBool| {
        let mut connection = Connection::open(node, LIMIT)?;
        while !is_over.load(Ordering::Relaxed) {
            let reply = connection.call(&["GET", PROBE])?;
            ensure!(reply.starts_with('='), "{reply}");
            thread::sleep(PROBE_PAUSE);
        }
        Ok(())
    };
    background::during(read, work).map(drop)
}

fn metric(node: &Node, name: &str) -> Result<u64> {
    let value = node.metric(&format!("groupcache_{name}{{group=\"items\"}}"))?;
    Ok(value.with_context(|| format!("there is no {name}"))? as u64)
}

fn join_and_stop(name: &'static str, keys: u64, value_bytes: u64) -> Result<()> {
    let scenario = Scenario::begin(name);
    let max_mib = 16 + ((keys * (value_bytes * 5 / 4 + OVERHEAD_BYTES)) >> 20);
    let configuration = json!({
        "groups": [{"name": "items", "loader": "sized", "maxBytes": format!("{max_mib}Mi")}],
        "loaders": [{"name": "sized", "http": {"url": format!("http://{}/{{key}}", sized::start()?)}}],
    });
    let limit = format!("{}Mi", 256 + max_mib * 3 / 2);
    let mut nodes = Nodes::start_seed(&["--memory-limit", &limit], name, &configuration)?;
    nodes.wait_serving()?;
    let first = nodes.nodes[0].redis();
    let value = "v".repeat(value_bytes as usize);
    fill(first, keys, &value)?;
    let filled = nodes.nodes[0].main_entries("items")?;
    ensure!(filled == keys, "{filled} entries after {keys} Sets");

    nodes.nodes.push(Node::on_loopback("b")?);
    nodes.launch(1)?;
    wait_for_owners(&nodes, 2, &[1])?;
    let second = &nodes.nodes[1];
    let started = Instant::now();
    with_gets(first, || {
        wait::until("the handoff", LIMIT, || {
            ensure!(metric(second, "offered_total")? > 0, "it has not started");
            let pending = metric(second, "handoff_pending_entries")?;
            ensure!(pending == 0, "{pending} entries are pending");
            Ok(())
        })
    })?;
    let join = started.elapsed();
    let moved = metric(second, "offered_total")?;
    let arrived = second.main_entries("items")?;
    ensure!(
        moved * 100 >= keys * 48 && arrived * 100 >= moved * 99,
        "{arrived} of {moved} entries have arrived"
    );

    second.wait_ready()?;
    let second = second.redis();
    let started = Instant::now();
    with_gets(second, || {
        let process = nodes.nodes[0].process()?;
        process.signal("TERM")?;
        ensure!(process.wait(LIMIT)?.success(), "the node has failed");
        Ok(())
    })?;
    let stop = started.elapsed();
    let mut connection = Connection::open(second, LIMIT)?;
    let mut reloaded = 0;
    for index in (0..SAMPLE).map(|at| at * keys / SAMPLE) {
        reloaded += u64::from(connection.call(&["GET", &key(index)])? != format!("={value}"));
    }
    // Half of the keys have moved with the stop.
    ensure!(reloaded * 100 <= SAMPLE / 2, "{reloaded} of {SAMPLE} keys were reloaded");
    scenario.end(&format!(
        "{} entries of {value_bytes} bytes; a join moved {} of {} in {}; a stop took {}, and {reloaded} of {SAMPLE} keys were \
         reloaded",
        format_count(keys),
        format_count(arrived),
        format_count(moved),
        format_time(join),
        format_time(stop),
    ));
    Ok(())
}

/// Catches: a handoff that ends after some pages; a node that exits before its entries are copied.
#[test]
fn entries_survive_a_join_and_a_graceful_stop() {
    let keys = settings::number("KEYS").unwrap_or(20_000);
    join_and_stop("handoff", keys, settings::number("VALUE_BYTES").unwrap_or(100)).unwrap();
}
