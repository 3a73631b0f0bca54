//! A key-value group with one copy uses the memory of all nodes, and keeps its entries through a rolling restart.
//!
//! Guarantee: P3.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::{GROUPS, Setup};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::{http, wait};

const NODES: usize = 3;
const GROUP: &str = GROUPS[0];
/// The `maxBytes` of the groups of a [`Setup`].
const MAX_BYTES: usize = 16 << 20;
const VALUE_BYTES: usize = 4000;
/// Bytes of a key, and those that a node needs for each entry.
const OVERHEAD: usize = 150;
const THREADS: usize = 8;
const LIMIT: Duration = Duration::from_secs(60);

/// Sends a request for each key, to all nodes in turn. Returns how many were answered with this status.
fn count(nodes: &Nodes, keys: usize, (method, status): (&str, u16)) -> Result<usize> {
    let data = nodes.data();
    let value = "v".repeat(if method == "PUT" { VALUE_BYTES } else { 0 });
    let call = |n: usize| {
        let target = format!("/v1/groups/{GROUP}/keys/key-{n}");
        wait::until(&format!("{method} {target}"), LIMIT, || {
            let response = http::send_body(method, data[n % NODES], &target, &value)?;
            ensure!(response.status < 500, "{response:?}");
            Ok(usize::from(response.status == status))
        })
    };
    thread::scope(|scope| {
        let spawn =
            |first| scope.spawn(move || (first..keys).step_by(THREADS).map(call).sum::<Result<usize>>());
        let threads: Vec<_> = (0..THREADS).map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().expect("a caller panicked")).sum()
    })
}

fn fill_and_restart(lan: &Lan, nodes: &mut Nodes) -> Result<String> {
    let keys = NODES * MAX_BYTES * 6 / 10 / (VALUE_BYTES + OVERHEAD);
    ensure!(count(nodes, keys, ("PUT", 204))? == keys);
    let held = count(nodes, keys, ("GET", 200))?;
    ensure!(held == keys, "{held} of {keys} entries are held");
    for at in 0..NODES {
        Fault::Stop(Duration::ZERO).inject(lan, nodes, at)?;
    }
    let hits = count(nodes, keys, ("GET", 200))?;
    let percent = hits as f64 * 100.0 / keys as f64;
    ensure!(percent >= 95.0, "{hits} of {keys} entries are left after a rolling restart");
    Ok(format!(
        "3 nodes filled to 60 %: all {keys} entries are held, and {percent:.1} % after a rolling restart"
    ))
}

/// Catches: entries that stay behind when the ring changes, or that crowd out others at their former owners.
#[test]
fn entries_survive_a_rolling_restart() {
    let setup = Setup { nodes: NODES, discovery: Discovery::Gossip, bound: Duration::from_secs(2) };
    setup.run("full_restart", fill_and_restart);
}
