//! `helm --wait` waits until a CacheCluster is ready, from the moment when it is created.

use std::time::Instant;

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::release;
use groupcache_e2e::scenario::format_time;

/// Catches: a new object without a status, which Helm takes for ready. Only an API server fills in its default.
#[test]
fn helm_waits_for_a_cluster_and_names_the_cause() {
    scenario("ready", |kubectl| -> Result<String> {
        // Readiness does not depend on the loader.
        let spec = ClusterSpec {
            replicas: 1,
            drain_seconds: 1,
            bound_seconds: 1,
            ..ClusterSpec::three_nodes("nowhere:9000".to_owned())
        };
        // No registry listens there, so the pull fails immediately.
        let broken = ClusterSpec { image: Some("127.0.0.1:1/none:0".to_owned()), ..spec.clone() };
        let rejected = release::install_objects(kubectl, &broken.yaml(), "5s")?;
        ensure!(!rejected.success, "Helm considers a cluster without nodes ready: {rejected:?}");
        ensure!(rejected.stderr.contains("CacheCluster"), "Helm failed for another reason: {rejected:?}");

        let started = Instant::now();
        let installed = release::install_objects(kubectl, &spec.yaml(), "120s")?;
        ensure!(installed.success, "the corrected cluster is not ready: {installed:?}");
        let took = started.elapsed();
        let pods = CacheCluster::existing(kubectl).pods()?;
        ensure!(pods.len() == 1 && pods[0].ready, "Helm did not wait: {pods:?}");
        Ok(format!(
            "a missing image fails the release, the corrected one is ready after {}",
            format_time(took)
        ))
    });
}
