//! `helm --wait` waits until a CacheCluster is ready, from the moment when it is created. It accepts the fix
//! for a cluster that is Stalled.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::{release, wait};
use serde_json::json;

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
        stall(kubectl)?;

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

/// Makes the failure older than the deadline of ten minutes.
fn stall(kubectl: &Kubectl) -> Result<()> {
    let cluster = CacheCluster::existing(kubectl);
    cluster.wait_condition("Degraded", "True", "ImagePullFailed")?;
    // The patch conflicts if the operator has written the status meanwhile.
    wait::until("an older status", Duration::from_secs(60), || {
        let mut object = kubectl.get("cc", NAME)?;
        for condition in object["status"]["conditions"].as_array_mut().context("there are no conditions")? {
            condition["lastTransitionTime"] = json!("2020-01-01T00:00:00Z");
        }
        let version = &object["metadata"]["resourceVersion"];
        let patch = json!({"metadata": {"resourceVersion": version}, "status": object["status"]}).to_string();
        kubectl.run(&["patch", "cc", NAME, "--subresource=status", "--type=merge", "--patch", &patch])
    })?;
    cluster.wait_condition("Stalled", "True", "Stalled").map(drop)
}
