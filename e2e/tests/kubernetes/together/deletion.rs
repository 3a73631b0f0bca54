//! `kubectl delete cc` removes all objects of the cluster, and no others.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, LABEL, NAME};
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::wait;

const LIMIT: Duration = Duration::from_secs(120);
const KINDS: &str =
    "statefulset,service,configmap,secret,poddisruptionbudget,networkpolicy,pod,endpointslice";

/// Catches: a child object without an owner reference; a finalizer that is never removed.
#[test]
fn children_are_deleted_with_their_cluster() {
    scenario("deletion", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let spec =
            ClusterSpec { drain_seconds: 1, bound_seconds: 2, ..ClusterSpec::three_nodes(loader.target()) };
        CacheCluster::create(kubectl, &spec)?;
        let label = format!("{LABEL}={NAME}");
        let children = kubectl.list(KINDS, &label)?.len();
        // The StatefulSet, three Services, the ledger and at least three pods.
        ensure!(children >= 8, "only {children} children carry the label {label}");

        let started = Instant::now();
        kubectl.run(&["delete", "cc", NAME, "--wait=true", "--timeout=60s"])?;
        wait::until("the end of all children", LIMIT, || {
            // By label, and by name: a child may have lost its labels.
            let names = kubectl.run(&["get", KINDS, "--output", "name"])?;
            let left: Vec<&str> = names.lines().filter(|name| name.contains(NAME)).collect();
            let labelled = kubectl.list(KINDS, &label)?.len();
            ensure!(left.is_empty() && labelled == 0, "{}", left.join(", "));
            Ok(())
        })?;
        ensure!(loader.loads().is_ok(), "the loader was deleted too");
        Ok(format!("{children} children gone {} after `kubectl delete cc`", format_time(started.elapsed())))
    });
}
