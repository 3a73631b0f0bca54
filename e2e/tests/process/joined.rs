//! Nodes that use gossip with one seed manage their own membership.
//!
//! No Get returns a removed value through a kill, a partition and a rolling restart.
//!
//! Guarantees: P1, P2.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Nodes, OWN_PORTS};
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

const NODES: usize = 3;
const LOAD: Workload =
    Workload { keys: 16, removers: 2, readers: 4, burst: 1, pause: Duration::from_millis(2) };
/// Long enough for a load to overlap Removes.
const LOAD_TIME: Duration = Duration::from_millis(5);
/// The duration of the partition: longer than the other nodes need to change the ring.
const CUT: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_secs(60);

/// Waits until each of these nodes has a membership with this many owners.
pub(crate) fn wait_for_owners(nodes: &Nodes, count: usize, at: &[usize]) -> Result<Duration> {
    let started = Instant::now();
    wait::until(&format!("{count} owners"), LIMIT, || {
        let owners = |at: &usize| nodes.nodes[*at].metric("groupcache_members{state=\"active\"}");
        let found = at.iter().map(owners).collect::<Result<Vec<_>>>()?;
        let all = found.iter().all(|owners| *owners == Some(count as f64));
        ensure!(all, "{found:?}");
        Ok(())
    })?;
    Ok(started.elapsed())
}

fn joined() -> Result<String> {
    let lan = Lan::create("joined", NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, LOAD_TIME)?;
    let started = Instant::now();
    let mut nodes = Nodes::join_at(&lan.nodes, "joined", &source.configuration("2s"))?;
    wait_for_owners(&nodes, NODES, &[0, 1, 2])?;
    let ready = started.elapsed();
    let data: Vec<SocketAddr> = nodes.data();
    let check = Check::begin(&source, &data, "counters", LOAD);
    check.wait_for_removes()?;

    // This node writes the memberships, and all others join from its address.
    nodes.nodes[0].process()?.signal("KILL")?;
    let without = wait_for_owners(&nodes, NODES - 1, &[1, 2])?;
    check.wait_for_removes()?;
    nodes.launch(0)?;
    let with = wait_for_owners(&nodes, NODES, &[0, 1, 2])?;
    check.wait_for_removes()?;

    lan.cut_off(2, &[OWN_PORTS[1]])?;
    let cut = Instant::now();
    wait_for_owners(&nodes, NODES - 1, &[0, 1])?;
    check.wait_for_removes()?;
    thread::sleep(CUT.saturating_sub(cut.elapsed()));
    lan.restore(2)?;
    let healed = wait_for_owners(&nodes, NODES, &[0, 1, 2])?;
    check.wait_for_removes()?;

    for at in 0..NODES {
        nodes.stop(at)?;
        nodes.launch(at)?;
        wait_for_owners(&nodes, NODES, &[0, 1, 2])?;
        nodes.wait_serving()?;
    }
    check.wait_for_removes()?;
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    verdict.ensure_most_answered()?;
    Ok(format!(
        "{NODES} nodes joined from one seed, one ring after {}; the first was killed: the ring changed after {}, and again {} after its restart; another was partitioned for {}: \
         an owner again {} after that; a rolling restart; {}; {} loads",
        format_time(ready),
        format_time(without),
        format_time(with),
        format_time(CUT),
        format_time(healed),
        verdict.summary(),
        source.loads()
    ))
}

/// Catches: two writers at a time; a partitioned node that continues with its own membership; a restarted node that
/// bootstraps a second ring.
#[test]
fn a_gossip_cluster_serves_no_stale_value_through_faults() {
    let scenario = Scenario::begin("joined");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let line = thread::spawn(joined).join().expect("the scenario's thread panicked").unwrap();
    scenario.end(&line);
}
