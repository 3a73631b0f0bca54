//! A loader is down, slow, streams endlessly or aborts its response.
//!
//! Only Gets that need it are affected, and it soon recovers.
//!
//! Guarantee: P5.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::counting::{CountingSource, SourceMode};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::readers::warm;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;
use serde_json::json;

const WARM: usize = 50;
const GET_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum latency of a Get that does not need the failing loader. It takes milliseconds; the rest is a margin for
/// busy machines.
const MAX_UNAFFECTED: Duration = Duration::from_secs(3);
/// The number of concurrent Gets of missing keys of the failing group.
const HERD: usize = 200;
/// The maximum memory that a fault may add to a node of 512 MiB. The budget for loads is far below; the actual growth
/// is printed.
const MAX_GROWTH: f64 = 400.0 * 1024.0 * 1024.0;
const RECOVERY: Duration = Duration::from_secs(30);

/// Sends Gets that do not need the failing loader: for cached keys of both groups, and for missing keys of the other
/// group. Returns the longest duration.
fn slowest_unaffected(node: SocketAddr, round: &str) -> Result<Duration> {
    let mut caller = Caller::of(node);
    let mut slowest = Duration::ZERO;
    for n in 0..WARM {
        for target in [
            format!("/v1/groups/failing/keys/key-{n}"),
            format!("/v1/groups/sound/keys/key-{n}"),
            format!("/v1/groups/sound/keys/cold-{round}-{n}"),
        ] {
            let started = Instant::now();
            let (status, body) = caller.call("GET", &target, GET_TIMEOUT)?;
            anyhow::ensure!(status == 200, "{target}: {status} {body}");
            slowest = slowest.max(started.elapsed());
        }
    }
    Ok(slowest)
}

/// Sends many Gets of missing keys of the failing group. Each must end with an error by its deadline. Returns the
/// longest duration.
fn slowest_failure(node: SocketAddr, round: &str) -> Result<Duration> {
    let callers: Vec<_> = (0..HERD)
        .map(|n| {
            let target = format!("/v1/groups/failing/keys/cold-{round}-{n}");
            std::thread::spawn(move || {
                let started = Instant::now();
                (Caller::of(node).call("GET", &target, GET_TIMEOUT), started.elapsed())
            })
        })
        .collect();
    let mut slowest = Duration::ZERO;
    for caller in callers {
        let (response, took) = caller.join().map_err(|_| anyhow::anyhow!("a caller panicked"))?;
        let (status, body) = response?;
        anyhow::ensure!([502, 503, 504].contains(&status), "{round}: {status} {body}");
        slowest = slowest.max(took);
    }
    anyhow::ensure!(
        slowest < GET_TIMEOUT + MAX_UNAFFECTED,
        "{round}: an answer took {}",
        format_time(slowest)
    );
    Ok(slowest)
}

/// Waits until the failing group can load again; returns how long that took.
fn wait_until_recovered(node: SocketAddr, round: &str) -> Result<Duration> {
    let repaired = Instant::now();
    let mut caller = Caller::of(node);
    wait::until("the loader's group to recover", RECOVERY, || {
        let (status, body) =
            caller.call("GET", &format!("/v1/groups/failing/keys/after-{round}"), GET_TIMEOUT)?;
        ensure!(status == 200, "{status} {body}");
        Ok(())
    })?;
    Ok(repaired.elapsed())
}

fn faults() -> Result<String> {
    let failing = CountingSource::start(Duration::ZERO)?;
    let healthy = CountingSource::start(Duration::ZERO)?;
    let configuration = json!({
        "groups": [
            {"name": "failing", "loader": "failing", "maxBytes": "16Mi"},
            {"name": "sound", "loader": "sound", "maxBytes": "16Mi"},
        ],
        "loaders": [
            {"name": "failing", "http": {"url": failing.url()}},
            {"name": "sound", "http": {"url": healthy.url()}},
        ],
    });
    let nodes = Nodes::start_with("loader_fails", 3, &configuration)?;
    nodes.wait_serving()?;
    let data: Vec<SocketAddr> = nodes.data();
    warm(&data, "failing", WARM)?;
    warm(&data, "sound", WARM)?;
    let resident = || -> Result<f64> {
        let mut most: f64 = 0.0;
        for node in &nodes.nodes {
            let bytes = node.metric("process_resident_memory_bytes")?;
            most = most.max(bytes.context("the node does not report its memory")?);
        }
        Ok(most)
    };
    let before = resident()?;
    let mut summaries = Vec::new();
    for (round, mode, delay) in [
        ("down", SourceMode::Down, Duration::ZERO),
        ("slow", SourceMode::Healthy, Duration::from_secs(30)),
        ("endless", SourceMode::Endless, Duration::ZERO),
        ("truncating", SourceMode::Truncating, Duration::ZERO),
    ] {
        failing.set_mode(mode);
        failing.set_delay(delay);
        let herd = std::thread::spawn({
            let node = data[0];
            let round = round.to_owned();
            move || slowest_failure(node, &round)
        });
        let slowest = slowest_unaffected(data[0], round)?;
        anyhow::ensure!(slowest < MAX_UNAFFECTED, "{round}: an unaffected Get took {}", format_time(slowest));
        let rejected = herd.join().map_err(|_| anyhow::anyhow!("the herd panicked"))??;
        let growth = resident()? - before;
        anyhow::ensure!(growth < MAX_GROWTH, "{round}: memory grew by {growth:.0} bytes");
        failing.set_mode(SourceMode::Healthy);
        failing.set_delay(Duration::ZERO);
        let recovery = wait_until_recovered(data[0], round)?;
        summaries.push(format!(
            "{round}: others at most {}, {HERD} cold Gets rejected within {}, memory +{:.0} MiB, recovered after {}",
            format_time(slowest),
            format_time(rejected),
            growth / 1024.0 / 1024.0,
            format_time(recovery)
        ));
    }
    Ok(summaries.join("; "))
}

/// Catches: loads without a limit or a timeout; groups that share a circuit breaker; an endless response that is read
/// to its end; a truncated body that is accepted as a value.
#[test]
fn a_failing_loader_affects_only_gets_that_need_it() {
    let scenario = Scenario::begin("loader_fails");
    scenario.end(&faults().unwrap());
}
