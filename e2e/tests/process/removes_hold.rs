//! No Get returns a removed value while nodes restart, freeze, are partitioned or are killed.
//!
//! Guarantees: P1, P2, P7.

mod five;
mod tags;

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::checker::{Check, Workload};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;

/// Long enough for a load to overlap Removes.
const LOAD: Duration = Duration::from_millis(5);
/// The staleness bound. It is short, so that read leases expire within seconds.
const BOUND: &str = "1s";
/// Longer than a read lease.
const FREEZE: Duration = Duration::from_secs(3);
/// The duration of the partition.
const CUT: Duration = Duration::from_secs(4);
/// The default time between two faults. `GROUPCACHE_E2E_SECONDS` sets the duration of the whole run.
const PHASE: Duration = Duration::from_secs(1);

fn check(name: &'static str, count: usize) -> Result<()> {
    check_with(&CountingSource::start(LOAD)?, name, count)
}

fn check_with(source: &CountingSource, name: &'static str, count: usize) -> Result<()> {
    let scenario = Scenario::begin(name);
    let mut nodes = Nodes::start_with(name, count, &source.configuration(BOUND))?;
    let data: Vec<SocketAddr> = nodes.data();
    let load = Workload { keys: 16, removers: 2, readers: 4, burst: 1, pause: Duration::ZERO };
    let check = Check::begin(source, &data, "counters", load);
    let started = Instant::now();
    let duration = settings::number("SECONDS").map_or(Duration::ZERO, Duration::from_secs);
    let mut rounds = 0;
    let mut least = u64::MAX;
    let mut cut_off = 0;
    loop {
        least = least.min(wait_for_removes(&check)?);
        // A rolling restart.
        for at in 0..count {
            nodes.stop(at)?;
            nodes.launch(at)?;
            nodes.nodes[at].wait_ready()?;
        }
        wait_for_removes(&check)?;
        // A frozen node answers no call. Its clock keeps running, and it does not know that it was frozen.
        nodes.nodes[0].process()?.signal("STOP")?;
        thread::sleep(FREEZE);
        nodes.nodes[0].process()?.signal("CONT")?;
        wait_for_removes(&check)?;
        // This node is partitioned from its peers, but keeps answering its readers.
        nodes.nodes[2].proxy()?.cut();
        thread::sleep(CUT);
        cut_off += wait_for_removes(&check)?;
        nodes.nodes[2].proxy()?.restore();
        wait_for_removes(&check)?;
        nodes.nodes[1].process()?.signal("KILL")?;
        wait_for_removes(&check)?;
        nodes.launch(1)?;
        nodes.nodes[1].wait_ready()?;
        wait_for_removes(&check)?;
        rounds += 1;
        if started.elapsed() >= duration {
            break;
        }
    }
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    verdict.ensure_most_answered()?;
    assert!(verdict.removes > 100 && least > 0, "{}", verdict.summary());
    scenario.end(&format!(
        "{count} nodes, {rounds} rounds of a rolling restart, a freeze of 3 s, a partition of 4 s ({cut_off} Removes meanwhile) and a kill: {}; {} loads",
        verdict.summary(),
        source.loads()
    ));
    Ok(())
}

/// Lets the checker run for a phase, and waits until Removes succeed; returns their number.
fn wait_for_removes(check: &Check) -> Result<u64> {
    let before = check.removes();
    thread::sleep(PHASE);
    let until = Duration::from_secs(60);
    wait::until("Removes to succeed", until, || {
        let now = check.removes();
        ensure!(now > before, "{now} Removes");
        Ok(now - before)
    })
}

/// Catches: a node that serves cached values without a read lease; a Remove that does not wait until the read leases
/// have expired.
#[test]
fn removes_hold_on_three_nodes_through_restarts_a_freeze_and_a_kill() {
    check("removes_hold_3", 3).unwrap();
}
