//! The API server is unresponsive for a minute under load. Nodes keep serving, and the operator continues afterwards.
//!
//! Guarantee: P8.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::sources::Sources;
use groupcache_e2e::stopped;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::wait;

/// How long the API server does not respond. This is what the scenario tests.
const DURATION: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a node that needs the API server or the operator for a Get or a Remove; an operator that hangs on a request
/// without a response, or exits permanently; a ring that shrinks because the control plane was down.
#[test]
fn the_api_server_does_not_answer_for_a_minute() {
    scenario("api_server_down", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let mut spec = sources.spec();
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let before = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, 3)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let check = sources.check(&fleet)?;
        // The load uses addresses, not names: DNS depends on the API server.
        let nodes: Vec<String> = fleet.data().iter().map(|node| node.now().to_string()).collect();
        let load =
            load::start_inside(&network, "api_server_down-callers", &nodes.join(","), &load::FEW_CALLERS)?;
        load::wait_running(|| Ok(sources.keys.loads()))?;

        let stopped = stopped::api_server()?;
        let started = Instant::now();
        let removes = check.removes();
        ensure!(!answers(kubectl)?, "the API server answers though it is stopped");
        thread::sleep(DURATION.saturating_sub(started.elapsed()));
        let removes = check.removes() - removes;
        drop(stopped);
        let started = Instant::now();
        spec.groups.push(("second", 3600));
        spec.replicas = 4;
        wait::until("the API server to accept a change", LIMIT, || cluster.apply(&spec))?;
        cluster.wait_converged(4)?;
        let recovered = started.elapsed();
        let report = load::stop_process(load)?;
        let verdict = check.end();
        report.ensure_no_errors("while the API server did not answer")?;
        verdict.ensure_none_stale()?;
        ensure!(removes > 0, "no Remove succeeded meanwhile");
        let after = cluster.pods()?;
        ensure!(before.iter().all(|pod| after.contains(pod)), "before {before:?}, after {after:?}");
        Ok(format!(
            "API server unresponsive for 60 s: {}, {} Removes; a fourth node and a new group converged {} later; {}; {}",
            report.summary(),
            format_count(removes),
            format_time(recovered),
            versions.end()?,
            verdict.summary()
        ))
    });
}

fn answers(kubectl: &Kubectl) -> Result<bool> {
    Ok(kubectl.try_run(&["get", "cc", NAME, "--request-timeout=3s"])?.success)
}
