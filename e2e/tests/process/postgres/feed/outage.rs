//! The database is down for half a minute under load, and cached rows are still served.
//!
//! Guarantee: P11.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::wait;

use super::watch::Readers;
use super::{FeedCluster, LIMIT, ROWS};

const OUTAGE: Duration = Duration::from_secs(30);

/// The rows that are read in the group whose values expire after a second.
const EXPIRING: Range<usize> = 0..50;

/// Gets keys of a group, each at the next node. All must have this status. Returns their number.
fn get_all(callers: &mut [Caller], group: &str, keys: Range<usize>, expected: u16) -> Result<u64> {
    for key in keys.clone() {
        let path = format!("/v1/groups/{group}/keys/{key}");
        let (status, body) = callers[key % callers.len()].call("GET", &path, LIMIT)?;
        ensure!(status == expected, "{path}: status {status}: {body}");
    }
    Ok(keys.len() as u64)
}

/// Catches: entries that are dropped when the feed breaks, an expired value that is not served although the group
/// allows it, and connections that are dead after the outage.
#[test]
fn cached_rows_are_served_while_the_database_is_down() {
    let run = || -> Result<String> {
        let mut cluster = FeedCluster::start("feed-outage")?;
        let mut callers: Vec<Caller> = cluster.nodes.data().into_iter().map(Caller::of).collect();
        let get_cached = |callers: &mut [Caller]| {
            anyhow::Ok(
                get_all(callers, "items", 0..ROWS, 200)? + get_all(callers, "expiring", EXPIRING, 200)?,
            )
        };
        wait::until("all rows in the cache", LIMIT, || {
            let gets = get_cached(&mut callers)?;
            let entries =
                |group| cluster.nodes.nodes.iter().map(|node| node.main_entries(group)).sum::<Result<u64>>();
            let kept = entries("items")? + entries("expiring")?;
            ensure!(kept >= gets, "{kept} are");
            Ok(())
        })?;
        let readers = Readers::begin(&cluster.nodes.data());

        cluster.server.crash();
        let crashed = Instant::now();
        let mut gets = 0;
        while crashed.elapsed() < OUTAGE {
            gets += get_cached(&mut callers)?;
        }
        let (status, _) = callers[0].call("GET", &format!("/v1/groups/items/keys/{ROWS}"), LIMIT)?;
        ensure!(status >= 500, "a key that is not cached has the status {status}");

        cluster.server.launch()?;
        let launched = Instant::now();
        // Circuit breakers close first. There are no rows for these keys.
        wait::until("loads at all nodes", LIMIT, || get_all(&mut callers, "items", ROWS..ROWS + 100, 404))?;
        let recovery = launched.elapsed();
        let loads = get_all(&mut callers, "items", 2 * ROWS..3 * ROWS, 404)?;
        cluster.server.client.run("update items set version = version + 1")?;
        cluster.wait_equal()?;
        Ok(format!(
            "0 of {} Gets of cached and expired rows failed in {}, alongside {}; all nodes loaded again after {}, and 0 of the next {} loads failed",
            format_count(gets),
            format_time(OUTAGE),
            readers.end()?,
            format_time(recovery),
            format_count(loads),
        ))
    };
    let scenario = Scenario::begin("postgres::feed::outage");
    scenario.end(&run().unwrap());
}
