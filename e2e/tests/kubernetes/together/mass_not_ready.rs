//! All readiness probes fail for longer than a single node may be not ready: the ring keeps its members.
//!
//! Guarantee: P1.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::settings;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::watch::Watch;
use serde_json::Value;

const KEYS: usize = 1000;
const LOAD: [&str; 8] =
    ["--group", "unicode", "--keys=1000", "--zipf=0", "--callers", "16", load::RATE, "--until-signal"];
/// How long no node is ready. A single node that is not ready loses its keys after 30 s. With
/// `GROUPCACHE_E2E_SECONDS=150` the time is also longer than the further 60 s for which the operator keeps most of a
/// ring.
const NOT_READY: Duration = Duration::from_secs(40);
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: an operator that removes nodes that are not ready, even if none is left; a node whose probes decide whether
/// it may serve; a client that drops its nodes when their name has no address.
#[test]
fn when_all_probes_fail_at_once_the_ring_keeps_its_members() {
    scenario("mass_not_ready", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let cluster = CacheCluster::create(kubectl, &sources.spec())?;
        let before = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, 3)?;
        sources.fill(&fleet, KEYS)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let active = Watch::begin(kubectl, "active", &["cc", NAME], "{.status.membership.active}")?;
        let check = sources.check(&fleet)?;
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &LOAD)?;
        load::wait_running(|| Ok(load.seconds() * 100))?;
        let loads = sources.keys.loads();

        let addresses: Vec<_> = fleet.pod_addresses().newest().iter().map(|pod| pod.address).collect();
        let lost = network.without_readiness_probes(&addresses)?;
        let none_ready = |cc: &Value| cc["status"]["readyReplicas"].as_u64().unwrap_or(0) == 0;
        kubectl.wait(("cc", NAME), "no node ready", LIMIT, none_ready, |cc| cc["status"].to_string())?;
        let started = Instant::now();
        let time = settings::number("SECONDS").map_or(NOT_READY, Duration::from_secs);
        thread::sleep(time.saturating_sub(started.elapsed()));
        let removes = check.removes();
        drop(lost);
        let started = Instant::now();
        cluster.wait_converged(3)?;
        let back = started.elapsed();

        let added = sources.keys.loads() - loads;
        let report = load.stop()?;
        let verdict = check.end();
        report.ensure_no_errors("while no node was ready")?;
        verdict.ensure_none_stale()?;
        ensure!(removes > 0, "no Remove succeeded meanwhile");
        let least = active.numbers().into_iter().min();
        ensure!(least == Some(3), "three members owned keys; the fewest were {least:?}");
        ensure!(before == cluster.pods()?, "pods changed: before {before:?}, after {:?}", cluster.pods()?);
        Ok(format!(
            "no node ready for {}: never fewer than 3 owners; {}; {} loads added; ready and converged {} after probes were answered again; {}; {}",
            format_time(time),
            report.summary(),
            format_count(added),
            format_time(back),
            versions.end()?,
            verdict.summary()
        ))
    });
}
