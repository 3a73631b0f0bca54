//! A node is paused under 1,000 Removes a second for 20 s. The cluster loses those keys, and no others.
//!
//! Guarantee: P14.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::readers::fill;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

use crate::pauses::{Cluster, LIMIT, NODES, path};

/// The first keys stay, and the following ones are removed.
const KEPT: usize = 5_000;
const REMOVED: usize = 20_000;
const INTERVAL: Duration = Duration::from_millis(1);
/// Enough to catch up after the first Removes, which wait for the lease of the paused node.
const CALLERS: usize = 300;

/// Removes one caller's share of the keys, each when it is due.
fn remove_share(node: SocketAddr, first: usize, start: Instant) -> Result<()> {
    let mut caller = Caller::of(node);
    for index in (first..REMOVED).step_by(CALLERS) {
        thread::sleep((INTERVAL * index as u32).saturating_sub(start.elapsed()));
        wait::until("a Remove", LIMIT, || {
            let (status, body) = caller.call("DELETE", &path(KEPT + index), Duration::from_secs(10))?;
            ensure!(status == 204, "{status}: {body}");
            Ok(())
        })?;
    }
    Ok(())
}

fn pause_under_removes() -> Result<String> {
    let mut cluster = Cluster::start("pauses_removes", Duration::from_secs(5), false)?;
    let data = cluster.nodes.data();
    wait::until("a full cache", LIMIT * 5, || fill(&data, "counters", KEPT + REMOVED))?;
    cluster.nodes.nodes[NODES - 1].process()?.signal("STOP")?;
    let start = Instant::now();
    let mut callers = Vec::new();
    for first in 0..CALLERS {
        let node = data[first % (NODES - 1)];
        callers.push(thread::spawn(move || remove_share(node, first, start)));
    }
    for caller in callers {
        caller.join().expect("a caller panicked")?;
    }
    let paused = start.elapsed();
    cluster.nodes.nodes[NODES - 1].process()?.signal("CONT")?;
    cluster.wait_until_serving()?;
    let recovery = start.elapsed() - paused;

    let before = cluster.source.loads();
    fill(&data, "counters", KEPT)?;
    let lost = cluster.source.loads() - before;
    ensure!(lost * 100 < KEPT as u64, "{lost} of {KEPT} other keys were lost");
    let entries: u64 = cluster.entries()?.iter().sum();
    ensure!(entries == KEPT as u64, "{entries} entries are left instead of {KEPT}");
    Ok(format!(
        "{REMOVED} Removes in {}; the node served {} later; {lost} of {KEPT} other keys were lost",
        format_time(paused),
        format_time(recovery)
    ))
}

/// Catches: a purge log that overflows into a Flush, or whose later pages are not applied.
#[test]
fn a_node_catches_up_with_twenty_thousand_removes() {
    let scenario = Scenario::begin("pauses_removes");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    scenario
        .end(&thread::spawn(pause_under_removes).join().expect("the scenario's thread panicked").unwrap());
}
