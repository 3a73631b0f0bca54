//! Nodes restart one by one while clients write to every kind of group: no write waits for a lease to expire.
//!
//! No write fails or takes over 0.5 s.
//!
//! Guarantee: P1.

use anyhow::Result;
use groupcache_e2e::cachecluster::{ADMIN_PORT, CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::timed_writes::TimedWrites;

const KEY_VALUE_GROUPS: [&str; 2] = [
    "{name: sessions, maxBytes: 8Mi, loader: None, copies: 2, eviction: Allowed}",
    "{name: flags, maxBytes: 8Mi, mode: Replicated, eviction: Allowed}",
];

/// Catches: a node that exits without releasing its lease; a Remove that waits for a pod that is gone or just starting.
#[test]
fn no_write_stalls_during_a_rolling_restart() {
    scenario("rolling_writes", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let spec = ClusterSpec { drain_seconds: 10, extra_groups: &KEY_VALUE_GROUPS, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let before = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, before.len())?;
        let check = sources.check(&fleet)?;
        let nodes = fleet.data();
        let groups = ["unicode", "sessions", "flags"];
        let writes = network.run_inside(|| Ok(TimedWrites::start(&nodes, ADMIN_PORT, &groups)))?;

        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        cluster.wait_all_replaced(&before)?;
        cluster.wait_converged(spec.replicas)?;

        let writes = writes.ensure_none_stalled();
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        Ok(format!("{} nodes restarted: {}; {}", spec.replicas, writes?, verdict.summary()))
    });
}
