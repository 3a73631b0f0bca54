//! `kubectl apply` changes groups and a TTL without a restart; then nodes get more memory, and groups larger budgets.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, Pod};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::{client_secret, http, wait};

const LIMIT: Duration = Duration::from_secs(60);

/// Catches: groups in the pod template, whose change would replace the pods; a push that reaches only some nodes; a
/// node that keeps the first TTL of a group.
#[test]
fn a_new_group_and_a_new_ttl_apply_without_a_restart() {
    scenario("live_configuration", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let mut spec =
            ClusterSpec { drain_seconds: 3, bound_seconds: 2, ..ClusterSpec::three_nodes(loader.target()) };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        client_secret::use_token(kubectl)?;
        let before = cluster.pods()?;
        ensure!(
            get(kubectl, &before[0], "second", "U+0041").is_err(),
            "a Get of an unknown group was answered"
        );

        spec.groups = vec![("unicode", 2), ("second", 3600)];
        let started = Instant::now();
        cluster.apply(&spec)?;
        for pod in &before {
            wait::until(&format!("group second at {}", pod.name), LIMIT, || {
                let response = get(kubectl, pod, "second", "U+0041")?;
                ensure!(response == "LATIN CAPITAL LETTER A", "it answered {response:?}");
                Ok(())
            })?;
        }
        let took = started.elapsed();
        // With the old TTL of an hour the key would be loaded only once.
        let loads = wait::until("a key to be reloaded after 2 s", LIMIT, || {
            get(kubectl, &before[0], "unicode", "U+0042")?;
            let loads = loader.loads_of("U+0042")?;
            ensure!(loads >= 2, "{loads} loads");
            Ok(loads)
        })?;
        cluster.wait_converged(3)?;
        let after = cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        let larger = more_memory(&cluster, &mut spec)?;
        Ok(format!(
            "a new group answered at all three nodes {} after apply, a new TTL was used ({loads} loads), no pod restarted; \
             more memory and groups that need it, applied together, took effect after {}",
            format_time(took),
            format_time(larger)
        ))
    });
}

/// Larger budgets that need more memory must be sent only when all pods are new. An old pod would reject them, and with
/// them every membership change.
fn more_memory(cluster: &CacheCluster<'_>, spec: &mut ClusterSpec) -> Result<Duration> {
    let before = cluster.pods()?;
    let started = Instant::now();
    spec.memory = "256Mi";
    spec.max_bytes = "80Mi";
    cluster.apply(spec)?;
    cluster.wait_condition("ConfigurationApplied", "False", "MemoryPending")?;
    cluster.wait_all_replaced(&before)?;
    cluster.wait_converged(3)?;
    cluster.wait_condition("ConfigurationApplied", "True", "Applied")?;
    Ok(started.elapsed())
}

fn get(kubectl: &Kubectl, pod: &Pod, group: &str, key: &str) -> Result<String> {
    let forward = kubectl.forward(&pod.name)?;
    let response = http::send("GET", forward.address, &format!("/v1/groups/{group}/keys/{key}"))?;
    ensure!(response.status == 200, "{response:?}");
    Ok(response.body)
}
