//! A bad image reaches all pods of a cluster with a key-value group, and is reverted. The cluster recovers by itself.

use std::time::Instant;

use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, LABEL};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::sources::Sources;

const GROUP: [&str; 1] = ["{name: sessions, maxBytes: 8Mi, loader: None, copies: 2, eviction: Allowed}"];

/// Catches: a rollout that waits for the first repaired pod to be ready, which waits for a majority.
#[test]
fn a_cluster_recovers_when_a_bad_image_on_all_pods_is_reverted() {
    scenario("reverted", |kubectl| {
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        let good = ClusterSpec { drain_seconds: 0, extra_groups: &GROUP, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &good)?;
        // The name is invalid, so no registry is asked.
        cluster.apply(&ClusterSpec { image: Some("NONE".to_owned()), ..good.clone() })?;
        cluster.wait_condition("Degraded", "True", "ImagePullFailed")?;
        kubectl.run(&["delete", "pods", "--selector", LABEL])?;
        cluster.wait_condition("Available", "False", "NoNodeServes")?;
        cluster.wait_condition("Degraded", "True", "ImagePullFailed")?;

        let started = Instant::now();
        cluster.apply(&good)?;
        cluster.wait_complete(good.replicas)?;
        Ok(format!("all nodes ready {} after the revert", format_time(started.elapsed())))
    });
}
