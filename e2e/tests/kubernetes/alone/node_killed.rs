//! A node's process is killed while there is no operator. It restarts with the membership from its disk.
//!
//! Guarantee: P8.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, Pod};
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::signal;
use groupcache_e2e::stopped;
use groupcache_e2e::wait;

const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a snapshot that is not written to disk before it takes effect, or not read at the start; peers that do not
/// notice the new process under the old name; a Get that fails with its owner.
#[test]
fn a_killed_node_restarts_with_its_stored_membership() {
    scenario("node_killed", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let cluster = CacheCluster::create(kubectl, &ClusterSpec::three_nodes(loader.target()))?;
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &load::LIMITED_CALLERS)?;
        load::wait_running(|| loader.loads())?;
        let victim = cluster.pods()?.swap_remove(1);
        let operator = Operator::stop_all()?;

        let started = Instant::now();
        kill(&victim)?;
        wait::until(&format!("{} to be ready again", victim.name), LIMIT, || {
            let pods = cluster.pods()?;
            let back =
                pods.iter().any(|pod| pod.uid == victim.uid && pod.restarts > victim.restarts && pod.ready);
            ensure!(back, "{pods:?}");
            Ok(())
        })?;
        let took = started.elapsed();
        let report = load.stop()?;
        drop(operator);
        cluster.wait_converged(3)?;

        report.ensure_no_errors("while a node was killed")?;
        Ok(format!(
            "kill -9 of a node without an operator: ready again after {}, {}",
            format_time(took),
            report.summary()
        ))
    });
}

fn kill(pod: &Pod) -> Result<()> {
    let pid = stopped::pid_in_container(&format!("POD_UID={}", pod.uid))?;
    signal::send("KILL", &pid)
}
