//! A surge pod with a bad image stays until the spec is fixed. It neither counts for autoscalers nor blocks a drain.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::{program, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);

/// Catches: a surge pod in the number that an autoscaler copies into the spec; a surge pod that uses up the disruption
/// budget.
#[test]
fn a_stuck_surge_pod_neither_counts_for_autoscalers_nor_blocks_a_drain() {
    scenario("stuck_surge", |kubectl| {
        let good = ClusterSpec {
            drain_seconds: 0,
            bound_seconds: 1,
            ..ClusterSpec::three_nodes("nowhere:9000".to_owned())
        };
        let cluster = CacheCluster::create(kubectl, &good)?;
        // The name is invalid, so no registry is asked.
        cluster.apply(&ClusterSpec { image: Some("NONE".to_owned()), ..good.clone() })?;
        cluster.wait_condition("Degraded", "True", "ImagePullFailed")?;
        ensure!(cluster.pods()?.len() == 4, "there is no surge pod");

        let scale = kubectl.run(&["get", "gcache", NAME, "--subresource=scale", "--output=json"])?;
        let scale: Value = serde_json::from_str(&scale)?;
        ensure!(scale["status"]["replicas"] == 3, "an autoscaler sees {}", scale["status"]);

        wait::until("the eviction of a healthy pod", LIMIT, || evict(kubectl, 0))?;
        let Err(refusal) = evict(kubectl, 1) else { bail!("a second healthy pod was evicted") };
        ensure!(refusal.to_string().contains("disruption budget"), "{refusal:#}");

        cluster.apply(&good)?;
        cluster.wait_complete(good.replicas)?;
        let budget = kubectl.get("poddisruptionbudget", NAME)?;
        ensure!(budget["spec"]["maxUnavailable"] == 1, "the budget stays raised: {}", budget["spec"]);
        Ok("autoscalers see 3 of 4 pods, and one healthy pod can be evicted".to_owned())
    });
}

/// Evicts a pod as `kubectl drain` does.
fn evict(kubectl: &Kubectl, ordinal: u32) -> Result<()> {
    let pod = format!("{NAME}-{ordinal}");
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction", kubectl.namespace());
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let mut create = kubectl.command(&["create", "--raw", &path, "--filename", "-"]);
    program::output(&mut create, Some(&eviction.to_string())).map(drop)
}
