//! Redis clients use hot keys while the operator changes the membership, and their histories are linearizable.
//!
//! The cluster goes through a crash, a pause, a lost host, scaling and a rolling restart.
//!
//! Guarantee: P9.

use std::ops::Range;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::histories::Histories;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::stopped;

use crate::alone::heals::kill;

const GROUPS: [&str; 3] = [
    "{name: one, maxBytes: 8Mi, loader: None, copies: 1, eviction: Allowed}",
    "{name: two, maxBytes: 8Mi, loader: None, copies: 2, eviction: Allowed}",
    "{name: all, maxBytes: 8Mi, mode: Replicated, eviction: Allowed}",
];
const BOUND_SECONDS: u32 = 2;
/// The duration of a fault, and the time after it until the status is up to date: longer than a lease and than the
/// readiness probes need.
const FAULT_TIME: Duration = Duration::from_secs(10);

/// Catches: two primaries of a key, or a lost write, while the operator changes the membership.
#[test]
fn histories_are_linearizable_with_the_operator() {
    scenario("linearizable", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let base = Sources::start(&network)?.spec();
        let spec = ClusterSpec {
            bound_seconds: BOUND_SECONDS,
            drain_seconds: 10,
            extra_groups: &GROUPS,
            memory: "256Mi",
            redis: true,
            ..base
        };
        CacheCluster::create(kubectl, &spec)?;
        let fleet = Fleet::follow(kubectl, 3)?;
        let histories = Histories::new(fleet.redis());
        // The clients need the cluster's network, and kubectl needs the host's.
        let node_losses = thread::scope(|scope| {
            let (done, result) = mpsc::channel();
            let network = &network;
            let histories = &histories;
            scope.spawn(move || done.send(inject_faults(kubectl, network, histories)));
            network.run_inside(move || histories.record(|| result.recv()?))
        })?;
        histories.check(&node_losses)
    });
}

/// Returns the periods in which the group with one copy may lose entries.
fn inject_faults(
    kubectl: &Kubectl,
    network: &ClusterNetwork,
    histories: &Histories,
) -> Result<Vec<Range<Duration>>> {
    let cluster = CacheCluster::existing(kubectl);
    let settle = |nodes| cluster.wait_converged(nodes).and_then(|()| histories.wait_for_writes());
    settle(3)?;
    let pods = cluster.pods()?;
    let (host, _) = cluster.emptiest_and_fullest_host()?;
    let failures: [&dyn Fn() -> Result<()>; 3] = [
        &|| kill(&pods[0]),
        &|| stopped::container(&format!("POD_UID={}", pods[1].uid)).map(|_paused| thread::sleep(FAULT_TIME)),
        &|| network.cut_off(&host).map(|_cut| thread::sleep(FAULT_TIME)),
    ];
    let mut node_losses = Vec::new();
    for failure in failures {
        let began = histories.now();
        failure()?;
        thread::sleep(FAULT_TIME);
        settle(3)?;
        node_losses.push(began..histories.now());
    }
    for replicas in [5, 3] {
        kubectl.run(&["scale", "cc", NAME, &format!("--replicas={replicas}")])?;
        settle(replicas)?;
    }
    kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
    cluster.wait_all_replaced(&pods)?;
    settle(3)?;
    Ok(node_losses)
}
