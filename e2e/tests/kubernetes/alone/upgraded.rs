//! An upgrade from the previous release to this one and back, under load and with every kind of group.
//!
//! In each direction Helm replaces the operator, which then replaces the nodes. No read is stale, no batch fails, and
//! no acknowledged write is lost.
//!
//! Guarantees: P1, P3.

use std::time::Instant;

use anyhow::{Result, ensure};
use groupcache_e2e::background;
use groupcache_e2e::batches::Batches;
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::checker::Check;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::release::Release;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::versions::Versions;

use crate::alone::direct_writes::wait_for_both_paths;

/// With fewer, every write goes to all nodes.
const NODES: u32 = 4;

/// The groups in addition to the Owned read-through groups that every cluster has.
const EXTRA_GROUPS: [&str; 6] = [
    "{name: batches, maxBytes: 4Mi, loaderName: counters}",
    "{name: direct-counters, maxBytes: 4Mi, loaderName: counters, hotCachePercent: 0}",
    "{name: replicated-counters, maxBytes: 8Mi, mode: Replicated, loaderName: counters}",
    "{name: pages, maxBytes: 4Mi, loader: None}",
    "{name: sessions, maxBytes: 4Mi, loader: None, copies: 2}",
    "{name: flags, maxBytes: 8Mi, mode: Replicated}",
];
const KEY_VALUE_GROUPS: [&str; 3] = ["pages", "sessions", "flags"];

/// Callers that read with GetMany through the Service, as an application does.
const BATCH_CALLERS: [&str; 6] =
    ["--group=unicode", "--keys=1000", "--batch=100", "--callers=4", "--rate=2000", "--until-signal"];

/// Catches: a ledger, a certificate or an object that one of the releases cannot read; a message between nodes that one
/// of them misunderstands; key-value entries that one release cannot copy from the other; a direct write that skips
/// a node of the previous release.
#[test]
fn a_cluster_is_upgraded_from_the_previous_release_and_rolled_back_under_load() {
    scenario("upgraded", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let previous = Release::previous()?;
        let _release = Undo::later("this release was not reinstalled", || Release::current()?.install());
        Release::uninstall(kubectl)?;
        previous.install()?;
        // Every membership change takes about one staleness bound.
        let spec = ClusterSpec {
            replicas: NODES,
            bound_seconds: 2,
            extra_groups: &EXTRA_GROUPS,
            redis: true,
            ..sources.spec()
        };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let uid = uid(kubectl)?;
        let fleet = Fleet::follow(kubectl, NODES as usize)?;
        sources.fill(&fleet, 1000)?;
        let nodes = fleet.data();
        let mut entries = Entries::of_groups(&KEY_VALUE_GROUPS);
        network.run_inside(|| entries.write_batch(&nodes))?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &load::FEW_CALLERS)?;
        let mut batches = Batches::new(&sources.counters, fleet.ready_redis());
        let batch_callers = PodLoad::start(kubectl, "batch-callers", &cluster.address(), &BATCH_CALLERS)?;
        let checks = [
            sources.check(&fleet)?,
            sources.check_group(&fleet, "replicated-counters")?,
            sources.check_group(&fleet, "direct-counters")?,
        ];

        // Returns how long it took until all nodes ran the other release and the ring had converged.
        let mut change_release = |change: fn() -> Result<()>, when: &str| -> Result<String> {
            let before = cluster.pods()?;
            let started = Instant::now();
            let roll_out = || {
                change()?;
                cluster.wait_all_replaced(&before)?;
                cluster.wait_complete(NODES)
            };
            let with_batches =
                || background::during(|is_over| network.run_inside(|| batches.read_until(is_over)), roll_out);
            background::during(
                |is_over| network.run_inside(|| entries.write_until(&nodes, is_over)),
                with_batches,
            )?;
            let took = started.elapsed();
            network.run_inside(|| entries.ensure_readable(&nodes, when))?;
            Ok(format_time(took))
        };
        let upgrade = change_release(|| Release::current()?.install(), "after the upgrade")?;
        wait_for_both_paths(&MetricsScraper::watch(kubectl, &network, &fleet)?)?;
        let rollback = change_release(Release::roll_back, "after the rollback")?;

        let report = load.stop()?;
        let batch_report = batch_callers.stop()?;
        let [owned, replicated, direct] = checks.map(Check::end);
        report.ensure_no_errors("during the upgrade and the rollback")?;
        batch_report.ensure_no_errors("in batches")?;
        owned.ensure_none_stale()?;
        replicated.ensure_none_stale()?;
        direct.ensure_none_stale()?;
        ensure!(uid == self::uid(kubectl)?, "the CacheCluster was replaced");
        Ok(format!(
            "upgraded from the previous release in {upgrade}, rolled back in {rollback}; {}; in batches, {}; {} MGETs; {}; \
             all {} key-value entries are kept; Owned: {}; Replicated: {}; direct writes: {}",
            report.summary(),
            batch_report.summary(),
            batches.rounds,
            versions.end()?,
            entries.count(),
            owned.summary(),
            replicated.summary(),
            direct.summary()
        ))
    });
}

fn uid(kubectl: &Kubectl) -> Result<String> {
    Ok(kubectl.get("cacheclusters.groupcache.dev", NAME)?["metadata"]["uid"].to_string())
}
