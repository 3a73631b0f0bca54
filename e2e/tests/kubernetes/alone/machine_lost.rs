//! One host is partitioned and reconnected, then another one is drained. Gets continue.
//!
//! Guarantees: P1, P2.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::wait;
use groupcache_e2e::watch::Watch;
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(180);
/// Callers with a deadline of one second, which report their failures second by second.
const SHORT_DEADLINE: [&str; 9] = [
    "--group",
    "unicode",
    "--keys=1000",
    "--zipf=0",
    "--callers",
    "32",
    "--until-signal",
    "--deadline=1s",
    "--timeline",
];
/// After this many seconds no caller uses the lost host any more.
const RECOVERY_SECONDS: u64 = 5;
/// The maximum number of loads per key that the lost host's nodes owned: those before and after the membership change,
/// and those after the host is back.
const MAX_LOADS_PER_KEY: f64 = 1.05;
/// The difference in seconds between the clocks of the load and of this scenario.
const CLOCK_DIFFERENCE: u64 = 1;

/// Catches: a client or a node that keeps waiting for a lost host; an operator that ignores the disruption budget;
/// nodes that cannot join when their host is back.
#[test]
fn one_host_is_partitioned_and_another_is_drained() {
    scenario("machine_lost", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let cluster = CacheCluster::create(kubectl, &sources.spec())?;
        let (few, many) = cluster.emptiest_and_fullest_host()?;
        Operator::move_off(&few)?;
        let fleet = Fleet::follow(kubectl, 3)?;
        sources.fill(&fleet, 1000)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let check = sources.check(&fleet)?;

        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        let lost = cluster.pods()?.into_iter().filter(|pod| pod.host == few);
        let entries =
            |uid: &str| scraper.of(uid, "groupcache_cache_entries", &["group=\"unicode\"", "cache=\"main\""]);
        let owned: u64 = lost.map(|pod| entries(&pod.uid)).sum();
        let loads = sources.keys.loads();
        let cut = cut_off(kubectl, &network, &cluster, (&few, &many))?;
        let added = sources.keys.loads() - loads;
        ensure!(
            added as f64 <= owned as f64 * MAX_LOADS_PER_KEY,
            "{added} loads were added for {owned} keys that the lost host's nodes owned"
        );
        let drained = drain(kubectl, &cluster, (&many, &few))?;
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        Ok(format!(
            "{cut}; {added} loads added for {owned} keys that it owned; {drained}; {}; {}",
            versions.end()?,
            verdict.summary()
        ))
    });
}

/// Disconnects a host until the ring has changed, and connects it again.
fn cut_off(
    kubectl: &Kubectl,
    network: &ClusterNetwork,
    cluster: &CacheCluster<'_>,
    (lost, stays): (&str, &str),
) -> Result<String> {
    let load = PodLoad::start_on(kubectl, "impatient", stays, &cluster.address(), &SHORT_DEADLINE)?;
    wait_seconds(&load, 3)?;
    let second = load.seconds();
    let started = Instant::now();
    let link = network.cut_off(lost)?;
    let active = |cc: &Value| cc["status"]["membership"]["active"] == 2;
    kubectl.wait(("cc", NAME), "two nodes that own keys", LIMIT, active, |cc| cc["status"].to_string())?;
    let without = started.elapsed();
    drop(link);
    let started = Instant::now();
    cluster.wait_converged(3)?;
    let back = started.elapsed();
    let report = load.stop()?;
    let late = report.errors_after(second + RECOVERY_SECONDS + CLOCK_DIFFERENCE);
    ensure!(
        late == 0,
        "{late} Gets failed more than {RECOVERY_SECONDS} s after the partition: {}",
        report.error_summary()
    );
    Ok(format!(
        "a host partitioned: the ring continued without it after {}, with it again {} after it was back; of {} Gets with a 1 s deadline {} failed \
         ({:.3} %), all within {RECOVERY_SECONDS} s of the partition ({})",
        format_time(without),
        format_time(back),
        format_count(report.gets()),
        report.errors(),
        report.errors() as f64 / report.gets() as f64 * 100.0,
        report.attempts()
    ))
}

/// Drains a host as an administrator does. The disruption budget allows one missing node.
fn drain(kubectl: &Kubectl, cluster: &CacheCluster<'_>, (from, to): (&str, &str)) -> Result<String> {
    let watch = Watch::begin(kubectl, "budget", &["pdb", NAME], "{.status.currentHealthy}")?;
    let load = PodLoad::start_on(kubectl, "callers", to, &cluster.address(), &SHORT_DEADLINE[..7])?;
    wait_seconds(&load, 1)?;
    let moved = cluster.pods()?.into_iter().filter(|pod| pod.host == from).count();
    let started = Instant::now();
    let cordoned =
        Undo::later(format!("{from} is still cordoned"), || kubectl.run(&["uncordon", from]).map(drop));
    let flags = ["--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=180s"];
    kubectl.run(&[&["drain", from], &flags[..]].concat())?;
    cluster.wait_converged(3)?;
    let took = started.elapsed();
    drop(cordoned);
    let report = load.stop()?;
    report.ensure_no_errors("while a host was drained")?;
    // The counter begins once the disruption budget has counted all three pods.
    let least = watch.numbers().into_iter().skip_while(|healthy| *healthy < 3).min();
    ensure!(least == Some(2), "the budget wants 2 healthy pods; the fewest were {least:?}");
    Ok(format!("a host with {moved} nodes drained: converged in {}, {}", format_time(took), report.summary()))
}

fn wait_seconds(load: &PodLoad<'_>, seconds: u64) -> Result<()> {
    wait::until("the load to run", LIMIT, || {
        let now = load.seconds();
        ensure!(now >= seconds, "{now} s");
        Ok(())
    })
}
