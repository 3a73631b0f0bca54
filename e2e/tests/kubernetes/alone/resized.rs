//! A group with one copy of each entry survives a scale-down that is undone, and a pod that is resized in place.
//!
//! It loses no entry, and the node that drained keeps answering.
//!
//! Guarantee: P3.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME, condition_holds};
use groupcache_e2e::caller::Address;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::{http, wait};
use serde_json::{Value, json};

const GROUP: [&str; 1] = ["{name: single, maxBytes: 8Mi, loader: None, copies: 1, eviction: Allowed}"];
const NODES: u32 = 4;
/// With this many batches, every node holds some of the entries.
const BATCHES: usize = 5;
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a Draining node that drops its entries when it is wanted again; a container restart without a handoff.
#[test]
fn no_entry_is_lost_to_an_undone_scale_down_or_a_resize() {
    scenario("resized", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let spec = ClusterSpec { replicas: NODES, drain_seconds: 10, extra_groups: &GROUP, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let pods = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, pods.len())?;
        let nodes = fleet.data();
        let mut entries = Entries::of_groups(&["single"]);
        network.run_inside(|| (0..BATCHES).try_for_each(|_| entries.write_batch(&nodes)))?;

        let last = nodes.last().context("there are no nodes")?;
        let mut reads = 0;
        for replicas in [NODES - 1, NODES] {
            reads += scale_while_reading(kubectl, &network, replicas, last)?;
        }
        ensure!(cluster.pods()? == pods, "a pod has changed: {:?}", cluster.pods()?);
        network.run_inside(|| entries.ensure_readable(&nodes, "after the scale-down was undone"))?;

        let container = json!({"name": "cache", "resources": {"limits": {"memory": "160Mi"}}});
        let patch = json!({"spec": {"containers": [container]}}).to_string();
        kubectl.run(&["patch", "pod", &pods[0].name, "--subresource=resize", "-p", &patch])?;
        wait::until("the container to restart", LIMIT, || {
            let pod = cluster.pods()?.remove(0);
            ensure!(pod.uid == pods[0].uid && pod.restarts == 1 && pod.ready, "{pod:?}");
            Ok(())
        })?;
        cluster.wait_converged(NODES)?;
        network.run_inside(|| entries.ensure_readable(&nodes, "after the resize"))?;
        Ok(format!("{} entries kept; the node that drained answered all {reads} reads", entries.count()))
    });
}

/// Scales the cluster, and reads at a node until the ring has that many owners. After a scale-down it does not wait for
/// the handoff. Returns the number of reads.
fn scale_while_reading(
    kubectl: &Kubectl,
    network: &ClusterNetwork,
    replicas: u32,
    node: &Address,
) -> Result<usize> {
    let has_scaled = |cc: &Value| {
        cc["status"]["membership"]["active"] == replicas
            && (replicas < NODES || condition_holds(cc, "RingConverged"))
    };
    let read = || http::send_body("GET", node.now(), "/v1/groups/single/keys/overwritten-0", "");
    kubectl.run(&["scale", "cc", NAME, &format!("--replicas={replicas}")])?;
    let mut responses = Vec::new();
    wait::until(&format!("{replicas} owners"), LIMIT, || {
        responses.push(network.run_inside(read));
        let cc = kubectl.get("cc", NAME)?;
        ensure!(has_scaled(&cc), "{}", cc["status"]);
        Ok(())
    })?;
    let has_value = |response: &Result<http::Response>| response.as_ref().is_ok_and(|it| it.status == 200);
    ensure!(responses.iter().all(has_value), "while scaling to {replicas}: {responses:#?}");
    Ok(responses.len())
}
