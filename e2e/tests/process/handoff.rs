//! A second node joins one that has many entries, and then the first one stops. The entries survive both.
//!
//! `GROUPCACHE_E2E_KEYS` and `GROUPCACHE_E2E_VALUE_BYTES` set the size.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::{settings, sized, wait};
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
/// The key of the timed hits, which the source answers with 100 bytes.
const PROBE: &str = "100-probe";
/// With a pause, slow periods get as many of the timed hits as fast ones.
const PROBE_PAUSE: Duration = Duration::from_millis(1);
/// How long hits are timed without a handoff.
const QUIET_TIME: Duration = Duration::from_secs(2);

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

/// The latency of hits during some work.
struct Timing {
    duration: Duration,
    p99: Duration,
}

fn time_hits(node: SocketAddr, work: impl FnOnce() -> Result<()>) -> Result<Timing> {
    let is_done = AtomicBool::new(false);
    let read = || -> Result<Duration> {
        let mut connection = Connection::open(node, LIMIT)?;
        let mut times = Vec::new();
        while times.is_empty() || !is_done.load(Ordering::Relaxed) {
            let sent = Instant::now();
            let reply = connection.call(&["GET", PROBE])?;
            times.push(sent.elapsed());
            ensure!(reply.starts_with('='), "{reply}");
            thread::sleep(PROBE_PAUSE);
        }
        times.sort_unstable();
        Ok(times[times.len() * 99 / 100])
    };
    thread::scope(|scope| {
        let reader = scope.spawn(read);
        let started = Instant::now();
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        result?;
        Ok(Timing { duration: started.elapsed(), p99: reader.join().expect("the reader panicked")? })
    })
}

fn metric(node: &Node, name: &str) -> Result<u64> {
    let value = node.metric(&format!("groupcache_{name}{{group=\"items\"}}"))?;
    Ok(value.with_context(|| format!("there is no {name}"))? as u64)
}

/// Runs the scenario. Returns by which factor the handoffs raise the 99th percentile of hits.
fn join_and_stop(name: &'static str, keys: u64, value_bytes: u64) -> Result<f64> {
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
    let quiet = time_hits(first, || {
        thread::sleep(QUIET_TIME);
        Ok(())
    })?;

    nodes.nodes.push(Node::on_loopback("b")?);
    nodes.launch(1)?;
    wait_for_owners(&nodes, 2, &[1])?;
    let second = &nodes.nodes[1];
    let join = time_hits(first, || {
        wait::until("the handoff", LIMIT, || {
            ensure!(metric(second, "offered_total")? > 0, "it has not started");
            let pending = metric(second, "handoff_pending_entries")?;
            ensure!(pending == 0, "{pending} entries are pending");
            Ok(())
        })
    })?;
    let moved = metric(second, "offered_total")?;
    let arrived = second.main_entries("items")?;
    ensure!(
        moved * 100 >= keys * 48 && arrived * 100 >= moved * 99,
        "{arrived} of {moved} entries have arrived"
    );

    second.wait_ready()?;
    let second = second.redis();
    let stop = time_hits(second, || {
        let process = nodes.nodes[0].process()?;
        process.signal("TERM")?;
        ensure!(process.wait(LIMIT)?.success(), "the node has failed");
        Ok(())
    })?;
    let mut connection = Connection::open(second, LIMIT)?;
    let mut reloaded = 0;
    for index in (0..SAMPLE).map(|at| at * keys / SAMPLE) {
        reloaded += u64::from(connection.call(&["GET", &key(index)])? != format!("={value}"));
    }
    // Half of the keys have moved with the stop.
    ensure!(reloaded * 100 <= SAMPLE / 2, "{reloaded} of {SAMPLE} keys were reloaded");
    scenario.end(&format!(
        "{} entries of {value_bytes} bytes; a join moved {} of {} in {}; a stop took {}, and {reloaded} of {SAMPLE} keys were \
         reloaded; p99 of hits: usually {:?}, {:?} at the donor, {:?} at the receiver",
        format_count(keys),
        format_count(arrived),
        format_count(moved),
        format_time(join.duration),
        format_time(stop.duration),
        quiet.p99,
        join.p99,
        stop.p99,
    ));
    Ok(join.p99.max(stop.p99).div_duration_f64(quiet.p99))
}

/// Catches: a handoff that ends after some pages; a node that exits before its entries are copied.
#[test]
fn entries_survive_a_join_and_a_graceful_stop() {
    let keys = settings::number("KEYS").unwrap_or(20_000);
    join_and_stop("handoff", keys, settings::number("VALUE_BYTES").unwrap_or(100)).unwrap();
}
