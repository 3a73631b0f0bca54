//! A node is partitioned from its peers, but not from clients. No read is stale, and every Get is answered.
//!
//! Guarantee: P2.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Nodes, OWN_PORTS};
use groupcache_e2e::readers::{Readers, warm};
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::wait;

const NODES: usize = 3;
/// The node that is partitioned.
const CUT_NODE: usize = 2;
/// With pauses: otherwise the callers starve the nodes of CPU on a busy machine, and Gets time out.
const LOAD: Workload =
    Workload { keys: 16, removers: 1, readers: 4, burst: 1, pause: Duration::from_millis(20) };
/// Long enough for a load to overlap Removes.
const LOAD_TIME: Duration = Duration::from_millis(5);
/// The staleness bound. It is short, so that read leases expire within seconds, but longer than a busy machine delays a
/// heartbeat.
const BOUND: &str = "2s";
/// Removes may wait for one staleness bound, the purge timeout, heartbeats and a busy machine.
const MAX_STALL: Duration = Duration::from_secs(5);
/// The duration of a phase.
const PHASE: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(30);

fn start(lan: &Lan) -> Result<(CountingSource, Nodes)> {
    let source = CountingSource::start_at(lan.clients.address, LOAD_TIME)?;
    let nodes = Nodes::start_at(&lan.nodes, "cut_off", &source.configuration(BOUND))?;
    nodes.wait_serving()?;
    Ok((source, nodes))
}

fn cut_off() -> Result<String> {
    let lan = Lan::create("cut_off", NODES)?;
    lan.enter()?;
    let (source, nodes) = start(&lan)?;
    let data: Vec<SocketAddr> = nodes.data();
    let check = Check::begin(&source, &data, "counters", LOAD);
    thread::sleep(PHASE);

    let cut = &nodes.nodes[CUT_NODE];
    let passed = || -> Result<f64> {
        let name = "groupcache_passed_through_total{group=\"counters\"}";
        cut.metric(name)?.with_context(|| format!("there is no {name}"))
    };
    let passed_before = passed()?;
    lan.cut_off(CUT_NODE, &[OWN_PORTS[1]])?;
    let readers = Readers::begin(&data[CUT_NODE..=CUT_NODE], LOAD.readers, "counters", LOAD.keys);
    let stall = check.wait_for_removes()?;
    cut.wait_serving(false)?;
    let removed_before = check.removes();
    thread::sleep(PHASE);
    let removed = check.removes() - removed_before;
    for node in nodes.nodes.iter().filter(|node| node.name != cut.name) {
        node.wait_serving(true)?;
    }
    let passed = passed()? - passed_before;
    let gets = readers.gets();
    let longest = readers.longest();
    let failures = readers.end();

    lan.restore(CUT_NODE)?;
    let restored = Instant::now();
    nodes.wait_serving()?;
    let recovered = restored.elapsed();
    check.wait_for_removes()?;
    let verdict = check.end();
    let cached = wait_until_cached(&data, &source, restored)?;

    ensure!(verdict.stale == 0, "{}: {:#?}", verdict.summary(), verdict.violations);
    ensure!(verdict.failed_reads == 0, "Gets were not answered: {:#?}", verdict.failed_read_examples);
    ensure!(failures.is_empty(), "{} Gets failed at the partitioned node: {failures:#?}", failures.len());
    ensure!(gets > 0 && passed > 0.0, "{gets} Gets at the partitioned node, {passed} passed through");
    ensure!(stall < MAX_STALL, "Removes stalled for {}", format_time(stall));
    ensure!(removed > 0, "no Remove succeeded once the staleness bound had passed");
    Ok(format!(
        "one of {NODES} nodes partitioned from its peers, staleness bound {BOUND}: Removes stalled for {}, then {} succeeded in {}; \
         {} more Gets at the partitioned node, longest {}, 0 failed, {passed} passed through; it held a read lease {} after the partition healed, and all \
         {} keys were cached everywhere again after {}; {}; {} loads",
        format_time(stall),
        format_count(removed),
        format_time(PHASE),
        format_count(gets),
        format_time(longest),
        format_time(recovered),
        LOAD.keys,
        format_time(cached),
        verdict.summary(),
        format_count(source.loads())
    ))
}

/// Waits until Gets of all keys at all nodes cause no load; returns the time since `since`.
fn wait_until_cached(data: &[SocketAddr], source: &CountingSource, since: Instant) -> Result<Duration> {
    wait::until("Gets that load nothing", LIMIT, || {
        let before = source.loads();
        warm(data, "counters", LOAD.keys)?;
        let loads = source.loads() - before;
        ensure!(loads == 0, "{loads} loads");
        Ok(())
    })?;
    Ok(since.elapsed())
}

/// Catches: a node that serves cached values without a read lease; a Remove that waits for an unreachable node forever;
/// a packet filter without effect.
#[test]
fn a_partitioned_node_serves_nothing_stale_and_keeps_responding() {
    let scenario = Scenario::begin("cut_off");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let line = thread::spawn(cut_off).join().expect("the scenario's thread panicked").unwrap();
    scenario.end(&line);
}
