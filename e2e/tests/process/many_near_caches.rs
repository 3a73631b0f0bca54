//! 2,000 clients hold leases and copies from each of three full nodes.
//!
//! They borrow more copies than a node can record, and then fall idle, but one in seven keeps renewing its leases.
//! A node stays within its memory limit and uses under 0.1 cores, and a removal reaches every holder.
//!
//! Guarantees: P6, P13.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::lease_stream::LeaseStream;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::{http, sized, wait};
use serde_json::json;

const CLIENTS: usize = 2000;
/// One in so many keeps renewing, which makes about 1,000 heartbeats per second at each node.
const RENEWING_SHARE: usize = 7;
const LIMIT_MIB: u64 = 256;
/// Clients that connect at about the same time borrow different keys, so that they need more records than a node has.
const KEYS: usize = 64 * KEYS_PER_CLIENT;
const KEYS_PER_CLIENT: usize = 100;
/// Clients start evenly over this time. Heartbeats that arrived in bursts would be cheaper.
const RAMP_TIME: Duration = Duration::from_secs(16);
const IDLE_TIME: Duration = Duration::from_secs(10);
const MAX_IDLE_CORES: f64 = 0.1;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

fn get(node: &Node, key: &str) -> Result<()> {
    let response = http::send("GET", node.addresses()[0], &format!("/v1/groups/g/keys/{key}"))?;
    ensure!(response.status == 200, "{response:?}");
    Ok(())
}

fn start_full_nodes(keys: &[String]) -> Result<Nodes> {
    let configuration = json!({
        "resources": {"limits": {"memory": format!("{LIMIT_MIB}Mi")}},
        "groups": [{"name": "g", "loaderName": "sized", "nearCache": "Leased"}],
        "loaders": [{"name": "sized", "http": {"url": format!("http://{}/{{key}}", sized::start()?)}}],
    });
    let nodes = Nodes::start_as(
        &["--memory-limit", &format!("{LIMIT_MIB}Mi")],
        "many_near_caches",
        3,
        &configuration,
    )?;
    nodes.wait_serving()?;
    (0..1800).try_for_each(|number| get(&nodes.nodes[number % 3], &format!("400000-{number}")))?;
    for node in &nodes.nodes {
        let cached = node.metric(r#"groupcache_cache_bytes{group="g",cache="main"}"#)?;
        ensure!(cached > Some(0.6 * (LIMIT_MIB << 20) as f64), "the cache is not full: {cached:?} bytes");
        // Repeatedly, so that the node has hot copies to lend.
        keys.iter().flat_map(|key| [key; 4]).try_for_each(|key| get(node, key))?;
    }
    Ok(nodes)
}

fn run_until(streams: &mut [LeaseStream], end: Instant) -> Result<()> {
    loop {
        let now = Instant::now();
        streams.iter_mut().filter(|stream| stream.due <= now).try_for_each(LeaseStream::step)?;
        if now >= end {
            return Ok(());
        }
        thread::sleep(Duration::from_micros(500));
    }
}

pub(crate) fn cpu_seconds(node: &mut Node) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", node.process()?.id()))?;
    let user_and_system = stat.split(' ').skip(13).take(2).map(str::parse::<f64>);
    Ok(user_and_system.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
}

/// The most memory that the node has used, without its code.
fn peak_mebibytes(node: &mut Node) -> Result<u64> {
    Ok(ResidentMemory::of(node.process()?.id())?.peak_anonymous_mib())
}

/// Catches: a directory without a bound, clients that do not fit beside a full cache, and expensive heartbeats.
#[test]
fn two_thousand_near_caches_fit_and_are_cheap_while_idle() {
    let scenario = Scenario::begin("many_near_caches");
    let keys: Vec<String> = (0..KEYS).map(|number| format!("100-{number}")).collect();
    let mut nodes = start_full_nodes(&keys).unwrap();
    let addresses = nodes.data();
    let mut streams = Vec::new();
    for (client, keys) in keys.chunks(KEYS_PER_CLIENT).cycle().take(CLIENTS).enumerate() {
        let next = Instant::now() + RAMP_TIME / CLIENTS as u32;
        for node in &addresses {
            let mut stream = LeaseStream::open(*node, "g", keys).unwrap();
            stream.is_idle = client % RENEWING_SHARE != 0;
            streams.push(stream);
        }
        run_until(&mut streams, next).unwrap();
    }
    run_until(&mut streams, Instant::now() + IDLE_TIME / 4).unwrap();

    let before: Vec<f64> = nodes.nodes.iter_mut().map(|node| cpu_seconds(node).unwrap()).collect();
    let end = Instant::now() + IDLE_TIME;
    run_until(&mut streams, end).unwrap();
    let used = nodes.nodes.iter_mut().zip(before).map(|(node, before)| cpu_seconds(node).unwrap() - before);
    let cores = used.fold(0.0, f64::max) / IDLE_TIME.as_secs_f64();
    assert!(
        streams.iter().all(|stream| stream.is_idle || stream.lease_end > end - IDLE_TIME / 4),
        "a lease is not renewed"
    );

    let started = Instant::now();
    let removal = thread::spawn(move || http::send("DELETE", addresses[0], "/v1/groups/g/prefixes/100-"));
    while !removal.is_finished() {
        streams.iter_mut().try_for_each(LeaseStream::step).unwrap();
    }
    let took = format_time(started.elapsed());
    assert_eq!(removal.join().unwrap().unwrap().status, 204);
    // It has not waited for the idle ones.
    wait::until("every holder to hear of the removal", TIMEOUT, || {
        streams.iter_mut().try_for_each(LeaseStream::step)?;
        ensure!(streams.iter().all(|stream| stream.loans == 0 || stream.removed_prefixes == 1));
        Ok(())
    })
    .unwrap();

    let loans: usize = streams.iter().map(|stream| stream.loans).sum();
    drop(streams);
    for node in &nodes.nodes {
        let metric = |name| node.metric(&format!("groupcache_near_cache_{name}")).unwrap().unwrap();
        assert!(metric("recalls_total") > 0.0, "{loans} loans have not filled the directories");
        wait::until("the leases of closed streams to end", TIMEOUT, || {
            ensure!(metric("leases") == 0.0);
            Ok(())
        })
        .unwrap();
    }
    let peak = nodes.nodes.iter_mut().map(|node| peak_mebibytes(node).unwrap()).max().unwrap();
    let summary = format!(
        "{CLIENTS} clients with {loans} loans: at most {peak} of {LIMIT_MIB} MiB, {cores:.3} cores per node while idle, \
         and {took} to remove a prefix from all"
    );
    assert!(peak < LIMIT_MIB && cores < MAX_IDLE_CORES, "{summary}");
    scenario.end(&summary);
}
