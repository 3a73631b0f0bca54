//! The scenario `slow_clients` with every kind of holder, few and many, a full cache, and deadlines of a second.
//!
//! Guarantee: P10.

use std::time::Duration;

use anyhow::Result;
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

use super::holders::Holder::{
    HttpReader, HttpUpload, Idle, Pipeline, RedisReader, RedisUpload, SlowSource, StalledGrpcReader,
    Transaction,
};
use super::holders::Pace::{Slow, Stalled};
use super::{GROUPS, LARGE_BYTES, LARGE_KEY, Row, SMALL_KEY, SmallNode, TIMEOUT, value};

const ROWS: &[Row] = &[
    Row(2, HttpReader(Slow)),
    Row(40, HttpReader(Slow)),
    Row(40, HttpReader(Stalled)),
    Row(2, RedisReader(Stalled)),
    Row(40, RedisReader(Slow)),
    Row(40, RedisReader(Stalled)),
    Row(2, StalledGrpcReader),
    Row(40, StalledGrpcReader),
    Row(2, HttpUpload(8_000_000)),
    Row(20, HttpUpload(LARGE_BYTES)),
    Row(2, RedisUpload(8_000_000)),
    Row(20, RedisUpload(LARGE_BYTES)),
    Row(1, Pipeline),
    Row(4, Pipeline),
    Row(2, Transaction(8_000_000)),
    Row(8, Transaction(LARGE_BYTES)),
    Row(1_000, Idle),
    Row(100, SlowSource),
];

fn fill(node: &SmallNode) -> Result<()> {
    let mut redis = Connection::open(node.node().redis(), TIMEOUT)?;
    for number in 0..1_000 {
        redis.call(&["SET", &format!("{}:{number}", GROUPS[number % 2]), value(number, 100_000)])?;
    }
    Ok(())
}

fn cached_bytes(node: &SmallNode) -> Result<f64> {
    node.sum("groupcache_memory_bytes", "use", &["entries"])
}

/// Returns what went wrong.
fn run(node: &SmallNode, row: Row) -> Result<Vec<String>> {
    node.load(SMALL_KEY)?;
    node.load(LARGE_KEY)?;
    let before = cached_bytes(node)?;
    let holders = node.hold(row)?;
    let mut problems = node.call_victims(Duration::from_secs(1));
    let after = cached_bytes(node)?;
    if after < 0.95 * before {
        problems.push(format!("the cache has shrunk from {before} to {after} bytes"));
    }
    holders.stop();
    Ok(problems)
}

#[test]
fn no_kind_of_slow_client_fails_the_calls_of_others() {
    let scenario = Scenario::begin("slow_clients_long");
    let node = SmallNode::start("slow_clients_long").unwrap();
    fill(&node).unwrap();
    let filter = settings::text("ROWS").unwrap_or_default();
    let rows: Vec<_> = ROWS.iter().filter(|row| format!("{row:?}").contains(&filter)).collect();
    let mut failures = Vec::new();
    for row in &rows {
        failures.extend(run(&node, **row).unwrap().iter().map(|problem| format!("{row:?}: {problem}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    scenario.end(&format!("no call failed beside {} kinds of holders", rows.len()));
}
