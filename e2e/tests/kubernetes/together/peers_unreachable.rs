//! New pods cannot reach their peers, and a rollout begins. It stops at the surge pod, and the old pods keep serving.
//!
//! Guarantees: P1, P18.

use std::time::{Duration, Instant};

use anyhow::ensure;
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::peer_firewall::PeerFirewall;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::sources::Sources;

const KEYS: usize = 100;

/// Catches: a rollout that replaces a warm cache with pods that cache nothing, and is Ready.
#[test]
fn a_rollout_stops_at_a_pod_that_cannot_reach_its_peers_and_goes_on_once_it_can() {
    scenario("peers_unreachable", |kubectl| {
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        let cluster = CacheCluster::create(kubectl, &ClusterSpec { drain_seconds: 1, ..sources.spec() })?;
        cluster.wait_condition("Ready", "True", "Complete")?;
        let old = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, old.len())?;
        let old_nodes = fleet.data();
        let addresses: Vec<_> = old_nodes.iter().map(|node| node.now().ip()).collect();
        let destinations: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let firewall = PeerFirewall::close(kubectl, &destinations.join(","))?;
        addresses.iter().try_for_each(|address| firewall.admit(*address))?;
        sources.fill_until_all_hit(&old_nodes, KEYS)?;
        let check = sources.check_slowly(&fleet)?;

        let began = Instant::now();
        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        cluster.wait_condition("Degraded", "True", "PeersUnreachable")?;
        let took = began.elapsed();

        ensure!(took < Duration::from_secs(120), "the condition came after {took:?}");
        let message = cluster.wait_condition("Ready", "False", "Reconciling")?;
        ensure!(message.contains("quickstart-3 has not reached") && message.contains("8081"), "{message}");
        let pods = cluster.pods()?;
        ensure!(pods.len() == 4 && pods[..3] == old && !pods[3].ready, "{pods:?}");
        sources.fill_until_all_hit(&old_nodes, KEYS)?;
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        ensure!(verdict.failed_removes == 0, "{}", verdict.summary());

        drop(firewall);
        cluster.wait_condition("Degraded", "False", "AsExpected")?;
        cluster.wait_replaced(&old[2])?;
        Ok(format!("reported after {}; {}; {message}", format_time(took), verdict.summary()))
    });
}
