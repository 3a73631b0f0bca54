//! One of twelve nodes is frozen or killed, and the change feed keeps invalidating the rows of the others.
//!
//! At most a quarter of the changed rows are invalidated late.
//!
//! Guarantees: P5, P11.

use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::postgres;
use groupcache_e2e::scenario::Scenario;

use super::FeedCluster;
use super::watch::get;
use crate::direct_writes::{ZONES, wait_until_direct};

/// Row 0 is used to find the node that reads the feed.
const CHANGED: Range<usize> = 1..101;

/// With the second that the changes take, this is still far less than the lease of the failed node.
const PROMPT: Duration = Duration::from_millis(750);

const DIRECT_WRITES: &str = "groupcache_direct_write_calls_total{group=\"items\"}";

/// One transaction for each row, at intervals, so that most are removed apart from the others.
fn changes() -> Result<String> {
    let mut statements = String::new();
    for row in CHANGED {
        write!(
            statements,
            "begin; update items set version = 1 where id = {row}; commit; select pg_sleep(0.01);"
        )?;
    }
    Ok(statements)
}

fn is_fresh_by(deadline: Instant, node: SocketAddr, row: usize) -> bool {
    let mut caller = Caller::of(node);
    while Instant::now() < deadline {
        if matches!(get(&mut caller, row), Ok(1)) {
            return Instant::now() < deadline;
        }
        thread::sleep(PROMPT / 10);
    }
    false
}

fn count_late_rows(node: SocketAddr) -> usize {
    let deadline = Instant::now() + PROMPT;
    thread::scope(|scope| {
        let readers: Vec<_> =
            CHANGED.map(|row| scope.spawn(move || is_fresh_by(deadline, node, row))).collect();
        readers.into_iter().map(|reader| usize::from(!matches!(reader.join(), Ok(true)))).sum()
    })
}

fn run(signal: &str) -> Result<String> {
    let name = format!("feed-{signal}");
    let zones = ZONES.repeat(2);
    let server = postgres::start(&format!("{name}-database"))?;
    let mut cluster = FeedCluster::start_by(server, |flags, configuration| {
        Nodes::join_in_zones_as(flags, &zones, &name, &configuration)
    })?;
    wait_until_direct(&cluster.nodes)?;
    let reader = cluster.reader()?;
    let address = cluster.nodes.data()[reader];
    let mut caller = Caller::of(address);
    for row in CHANGED {
        ensure!(get(&mut caller, row)? == 0, "row {row} has changed already");
    }
    let cached = cluster.nodes.nodes.iter().map(|node| node.main_entries("items")).sum::<Result<u64>>()?;
    ensure!(cached >= CHANGED.len() as u64, "only {cached} rows are cached");
    let direct_writes = cluster.nodes.nodes[reader].metric(DIRECT_WRITES)?;

    // Not the first node, through which a new process joins.
    let failed = if reader == 1 { 2 } else { 1 };
    cluster.nodes.nodes[failed].process()?.signal(signal)?;
    cluster.server.client.run(&changes()?)?;
    let late = count_late_rows(address);
    ensure!(late <= CHANGED.len() / 4, "{late} of {} rows are late", CHANGED.len());
    ensure!(cluster.nodes.nodes[reader].metric(DIRECT_WRITES)? > direct_writes, "all rows were broadcast");

    if signal == "STOP" {
        cluster.nodes.nodes[failed].process()?.signal("CONT")?;
    } else {
        cluster.nodes.launch(failed)?;
    }
    cluster.wait_equal()?;
    Ok(format!("{late} of {} changed rows were late", CHANGED.len()))
}

/// Catches: transactions that queue behind a removal that waits for the failed node.
#[test]
fn a_frozen_node_delays_only_its_own_rows() {
    let scenario = Scenario::begin("postgres::feed::failed_node, frozen");
    scenario.end(&run("STOP").unwrap());
}

#[test]
fn a_killed_node_delays_only_its_own_rows() {
    let scenario = Scenario::begin("postgres::feed::failed_node, killed");
    scenario.end(&run("KILL").unwrap());
}
