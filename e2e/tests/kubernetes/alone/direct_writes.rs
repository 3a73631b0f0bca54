//! Under the operator, nodes copy by the zones of their hosts, and write directly before and after a rollout.
//!
//! Four nodes run in two zones. No read is stale, each value crosses zones once, and writes are direct again within 2
//! minutes.
//!
//! Guarantees: P1, P16.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::checker::Check;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::{http, wait};

use crate::alone::zones::give_each_host_a_zone;

/// With fewer, every node is a replica of every key.
const NODES: u32 = 4;
const KEYS: u64 = 50;
const VALUE_BYTES: usize = 100;
const LIMIT: Duration = Duration::from_secs(120);

/// Without hot copies, a key's writes stay direct although it is read at every node.
const EXTRA_GROUPS: [&str; 2] = [
    "{name: zoned, maxBytes: 8Mi, loaderName: names, zoneCopies: Enabled, hotCachePercent: 0}",
    "{name: direct-counters, maxBytes: 8Mi, loaderName: counters, zoneCopies: Enabled, hotCachePercent: 0}",
];

/// Catches: zones or settings that do not reach the nodes; a replaced pod, or the surge pod, that keeps direct writes
/// from starting again.
#[test]
fn reads_stay_in_their_zone_and_writes_are_direct_again_after_a_rollout() {
    scenario("direct_writes", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let _zones = give_each_host_a_zone(kubectl)?;
        let spec =
            ClusterSpec { replicas: NODES, bound_seconds: 2, extra_groups: &EXTRA_GROUPS, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let before = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, before.len())?;

        sources.keys.set_width(VALUE_BYTES);
        for _ in 0..2 {
            network.run_inside(|| read_at_every_node(&fleet))?;
        }
        ensure!(sources.keys.loads() == KEYS, "{} loads", sources.keys.loads());
        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        wait::until("each value to have crossed into the other zone once", LIMIT, || {
            let bytes = scraper.sum("groupcache_cross_zone_fetched_bytes_total", &["group=\"zoned\""]);
            ensure!(bytes == KEYS * VALUE_BYTES as u64, "{bytes} bytes");
            Ok(())
        })?;

        let checks = [sources.check(&fleet)?, sources.check_group(&fleet, "direct-counters")?];
        wait_for_both_paths(&scraper)?;
        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        cluster.wait_all_replaced(&before)?;
        cluster.wait_converged(NODES)?;
        let rolled_out = Instant::now();
        wait_for_both_paths(&scraper)?;
        let took = rolled_out.elapsed();

        let [hot, zoned] = checks.map(Check::end);
        hot.ensure_none_stale()?;
        zoned.ensure_none_stale()?;
        Ok(format!(
            "direct writes {} after the rollout; hot copies: {}; zone copies: {}",
            format_time(took),
            hot.summary(),
            zoned.summary()
        ))
    });
}

fn read_at_every_node(fleet: &Fleet) -> Result<()> {
    for node in fleet.data() {
        for key in 0..KEYS {
            let response = http::send("GET", node.now(), &format!("/v1/groups/zoned/keys/key-{key}"))?;
            ensure!(response.status == 200, "{}", response.body);
        }
    }
    Ok(())
}

/// Waits until some Removes have gone only to replicas, and those of hot keys to all nodes.
pub(super) fn wait_for_both_paths(scraper: &MetricsScraper) -> Result<()> {
    for (metric, label) in [
        ("groupcache_direct_write_calls_total", "group=\"direct-counters\""),
        ("groupcache_broadcasts_total", "reason=\"hot_key\""),
    ] {
        let before = scraper.sum(metric, &[label]);
        wait::until(metric, LIMIT, || {
            ensure!(scraper.sum(metric, &[label]) >= before + 20, "it has hardly increased");
            Ok(())
        })?;
    }
    Ok(())
}
