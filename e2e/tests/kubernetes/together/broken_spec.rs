//! Three revisions that cannot run, and a missing loader, under load: the status has the cause, healthy nodes serve.
//!
//! At most one node stops.
//!
//! Guarantee: P1.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::http;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::settings;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::wait;

/// The time in which a rollout that does not stop would reach the next node: longer than a ring takes to settle.
const ROLLOUT_TIME: Duration = Duration::from_secs(8);
const LIMIT: Duration = Duration::from_secs(60);
/// Keys of the load. All of them are loaded before the loader is stopped.
const KEYS: u64 = 500;
const LOAD: [&str; 11] = [
    "--group",
    "unicode",
    "--keys-from",
    "unicode",
    "--keys",
    "500",
    "--zipf",
    "0",
    "--callers=32",
    load::RATE,
    "--until-signal",
];

/// Catches: a rollout that continues although the last node does not run, or waits for the broken pod after the spec is
/// corrected; a status without the cause; nodes that drop cached values when the loader fails; a Remove that ignores
/// the missing node.
#[test]
fn a_broken_spec_stops_at_most_one_node_and_fails_no_get() {
    scenario("broken_spec", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        let good = ClusterSpec { loader: loader.target(), bound_seconds: 2, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &good)?;
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &LOAD)?;
        wait::until("all keys to be loaded", LIMIT, || {
            let loads = loader.loads()?;
            ensure!(loads >= KEYS, "{loads} are");
            Ok(())
        })?;
        let fleet = Fleet::follow(kubectl, 3)?;
        let check = sources.check(&fleet)?;
        check_missing_loader(&cluster, &loader, &fleet)?;

        // No registry listens there, so the pull fails immediately.
        let no_image = ClusterSpec { image: Some("127.0.0.1:1/none:0".to_owned()), ..good.clone() };
        let too_large = ClusterSpec { cpu: "1000", ..good.clone() };
        // This binary exists and rejects the flags of a node.
        let crashes = ClusterSpec { image: Some(settings::text("CTL_IMAGE")?), ..good.clone() };
        let mut summaries = Vec::new();
        for (reason, why, broken) in [
            ("ImagePullFailed", "127.0.0.1:1/none:0", no_image),
            ("Unschedulable", "Insufficient cpu", too_large),
            // The exit code of binaries that reject their flags.
            ("Crashing", "exit code 2", crashes),
        ] {
            let took = break_and_correct(&cluster, &good, &broken, (reason, why))?;
            summaries.push(format!("{reason}: converged {} after the correction", format_time(took)));
        }
        let report = load.stop()?;
        let verdict = check.end();
        report.ensure_no_errors("while the spec was broken")?;
        verdict.ensure_none_stale()?;
        Ok(format!(
            "{}; a missing loader: cached values are served; {}; {}",
            summaries.join("; "),
            report.summary(),
            verdict.summary()
        ))
    });
}

/// Applies a spec that cannot run and then the correct one; returns how long the ring took to converge again.
fn break_and_correct(
    cluster: &CacheCluster<'_>,
    good: &ClusterSpec,
    broken: &ClusterSpec,
    (reason, why): (&str, &str),
) -> Result<Duration> {
    let before = cluster.pods()?;
    cluster.apply(broken)?;
    let message = cluster.wait_condition("Degraded", "True", reason)?;
    ensure!(message.contains(why), "the message of {reason} does not name {why:?}: {message}");
    if let Some(first) = before.last().filter(|_| reason == "Unschedulable") {
        wait::until("the rollout to go on without its surge pod", 4 * LIMIT, || {
            ensure!(!cluster.pods()?.contains(first), "{first:?} is unchanged");
            Ok(())
        })?;
    }
    cluster.wait_condition("Progressing", "False", "Stalled")?;
    cluster.wait_condition("Available", "True", "Serving")?;
    // Waits long enough for a rollout that does not stop.
    thread::sleep(ROLLOUT_TIME);
    let during = cluster.pods()?;
    let untouched: Vec<_> = before.iter().filter(|pod| during.contains(pod)).cloned().collect();
    // A surge pod that fails stops the rollout. One that finds no host is given up, and the first replacement stops it.
    let touched = usize::from(reason == "Unschedulable");
    ensure!(untouched.len() + touched == before.len(), "{reason}: before {before:?}, during {during:?}");

    let started = Instant::now();
    cluster.apply(good)?;
    cluster.wait_converged(good.replicas)?;
    let took = started.elapsed();
    cluster.wait_condition("Degraded", "False", "AsExpected")?;
    // The next step must not take a surge pod that is still terminating for a node.
    wait::until("the end of the surge pod", LIMIT, || {
        let pods = cluster.pods()?;
        ensure!(pods.len() == before.len(), "{pods:?}");
        Ok(())
    })?;
    let after = cluster.pods()?;
    ensure!(untouched.iter().all(|pod| after.contains(pod)), "{reason}: before {before:?}, after {after:?}");
    Ok(took)
}

/// Stops the loader, and starts it again. Another address in the spec would drop the cached values.
fn check_missing_loader(cluster: &CacheCluster<'_>, loader: &PodLoader<'_>, fleet: &Fleet) -> Result<()> {
    /// Characters that the load does not use. One of three nodes owns enough of them to report its loader as failing.
    const COLD: Range<u32> = 0x1F980..0x1F98C;
    let before = cluster.pods()?;
    let network = ClusterNetwork::from_settings()?;
    let ask = |character: u32| {
        let node = fleet.data()[0].now();
        let path = format!("/v1/groups/unicode/keys/U+{character:X}");
        network.run_inside(|| http::get_within(node, &path, LIMIT))
    };
    loader.stop()?;
    for character in COLD {
        let response = ask(character)?;
        ensure!(response.status >= 500 && response.body.contains("names"), "{response:?}");
    }
    cluster.wait_condition("LoadersReachable", "False", "Failing")?;
    loader.resume()?;
    for character in COLD {
        wait::until("a cold key to be loaded", LIMIT, || {
            let response = ask(character)?;
            ensure!(response.status == 200, "{response:?}");
            Ok(())
        })?;
    }
    cluster.wait_condition("LoadersReachable", "True", "Answering")?;
    let after = cluster.pods()?;
    ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
    Ok(())
}
