//! The owner of cached keys is killed, or frozen, under load: the other nodes continue.
//!
//! Gets are delayed by milliseconds, and each key is still loaded once.
//!
//! Guarantees: P4, P5.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::readers::{Readers, SLICE, warm};
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;
use serde_json::json;

const KEYS: usize = 900;
const CALLERS: usize = 64;
const LOAD: Duration = Duration::from_millis(1);
const BEFORE: Duration = Duration::from_secs(2);
const FREEZE: Duration = Duration::from_secs(10);
/// The time after which the throughput is measured. By then the other nodes must have noticed the frozen one.
const NOTICE_TIME: Duration = Duration::from_millis(300);
/// The maximum latency of a Get of a key whose owner is killed or frozen. A closed port is detected after one round
/// trip, an unresponsive node after 150 ms; the rest is a margin for busy machines.
const MAX_DURATION: Duration = Duration::from_secs(1);

/// The maximum number of loads per key that the killed node owned.
const MAX_LOADS_PER_KEY: f64 = 1.05;

fn start(name: &'static str, source: &CountingSource) -> Result<(Nodes, Vec<SocketAddr>)> {
    let configuration = json!({
        // Without a hot cache, so that Gets of the lost node's keys go to that node.
        "groups": [{"name": "counters", "loader": "source", "maxBytes": "32Mi", "hotPercent": 0}],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
    });
    let nodes = Nodes::start_with(name, 3, &configuration)?;
    nodes.wait_serving()?;
    let data: Vec<SocketAddr> = nodes.data();
    warm(&data, "counters", KEYS)?;
    Ok((nodes, data))
}

fn kill_owner() -> Result<String> {
    let source = CountingSource::start(LOAD)?;
    let (mut nodes, data) = start("owner_killed", &source)?;
    let owned = nodes.nodes[1].main_entries("counters")?;
    let readers = Readers::begin(&data[..1], CALLERS / 2, "counters", KEYS);
    let others = Readers::begin(&data[2..], CALLERS / 2, "counters", KEYS);
    thread::sleep(BEFORE);
    let loads = source.loads();
    let _ = readers.longest();
    let _ = others.longest();
    nodes.nodes[1].process()?.signal("KILL")?;
    let before = readers.gets();
    wait::until("Gets after the kill", Duration::from_secs(30), || {
        let gets = readers.gets() - before;
        ensure!(gets > 2_000, "{gets} Gets");
        Ok(())
    })?;
    thread::sleep(BEFORE);
    let added = source.loads() - loads;
    let longest = readers.longest().max(others.longest());
    let failures: Vec<String> = readers.end().into_iter().chain(others.end()).collect();
    anyhow::ensure!(failures.is_empty(), "{} Gets failed: {failures:#?}", failures.len());
    anyhow::ensure!(
        added as f64 <= owned as f64 * MAX_LOADS_PER_KEY,
        "{added} loads were added; the killed node owned {owned} keys"
    );
    anyhow::ensure!(longest < MAX_DURATION, "the longest Get took {}", format_time(longest));
    Ok(format!(
        "kill -9 under {CALLERS} callers of {KEYS} warm keys: 0 Gets failed, longest {}, {added} loads added for {owned} keys it owned",
        format_time(longest)
    ))
}

fn freeze_node() -> Result<String> {
    let source = CountingSource::start(LOAD)?;
    let (mut nodes, data) = start("frozen", &source)?;
    let readers = Readers::begin(&[data[0], data[2]], CALLERS, "counters", KEYS);
    thread::sleep(BEFORE);
    let warmed_up = readers.slice();
    let before = readers.average_in(warmed_up / 2, warmed_up);
    let _ = readers.longest();
    nodes.nodes[1].process()?.signal("STOP")?;
    let frozen_at = readers.slice();
    thread::sleep(FREEZE);
    let resumed_at = readers.slice();
    nodes.nodes[1].process()?.signal("CONT")?;
    let settled = frozen_at + 1 + usize::try_from(NOTICE_TIME.as_millis() / SLICE.as_millis())?;
    let during = readers.average_in(settled, resumed_at);
    let first_second = readers.average_in(settled, settled + 10);
    let longest = readers.longest();
    thread::sleep(BEFORE);
    let failures = readers.end();
    anyhow::ensure!(failures.is_empty(), "{} Gets failed: {failures:#?}", failures.len());
    // The exact value is printed. The scenario fails only far below it, because measurements on these machines vary.
    anyhow::ensure!(during > before / 10.0, "throughput fell from {before:.0} to {during:.0} Gets per slice");
    anyhow::ensure!(longest < MAX_DURATION, "the longest Get took {}", format_time(longest));
    Ok(format!(
        "SIGSTOP of one of three nodes for 10 s under {CALLERS} callers: 0 Gets failed; throughput of the others {:.0} % of before from 300 ms on, {:.0} % in the first second of that; longest Get {}",
        during / before * 100.0,
        first_second / before * 100.0,
        format_time(longest)
    ))
}

/// Catches: a fetch that waits for its deadline although the connection is refused; second owners that load a key more
/// than once.
#[test]
fn a_killed_owner_fails_no_get_and_adds_few_loads() {
    let scenario = Scenario::begin("owner_killed");
    scenario.end(&kill_owner().unwrap());
}

/// Catches: peers that wait for a frozen node until their callers' deadlines.
#[test]
fn a_frozen_node_delays_the_others_by_milliseconds() {
    let scenario = Scenario::begin("frozen");
    scenario.end(&freeze_node().unwrap());
}
