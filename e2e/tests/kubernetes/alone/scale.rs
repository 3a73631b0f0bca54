//! Three nodes become six, then three again, under load: new nodes get their partitions, and few keys are reloaded.
//!
//! Each change reloads at most 5% of the keys.
//!
//! Guarantee: P1.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME, Pod};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::load_causes::LoadCauses;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::wait;

const FEW: u32 = 3;
const MANY: u32 = 6;
const KEYS: usize = 10_000;
const LOAD: [&str; 8] =
    ["--group", "unicode", "--keys=10000", "--zipf", "0", "--callers", "64", "--until-signal"];
const GROUP: &str = "group=\"unicode\"";
/// The maximum number of loads that one change of size may add, as a fraction of the keys. It allows for a busy
/// machine. Half of the keys move, and would be loaded again without handoff and peeks.
const MAX_ADDED: f64 = 0.05;
/// The minimum fraction of an equal share of the Gets that a new node must get. The client uses nodes in turn, so it
/// gets nearly a full share.
const MIN_SHARE: f64 = 0.8;
/// The time over which the Gets of each node are counted.
const WINDOW: Duration = Duration::from_secs(3);
/// The timeout for clients to use the new nodes. The client looks up addresses every 5 s, and the cluster's DNS may
/// cache them for as long. If it takes longer, the client does not look, and new nodes wait until connections end after
/// ten minutes.
const SHARE_LIMIT: Duration = Duration::from_secs(30);
/// A drain, five seconds over which connections are closed, and time for a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a node that is ready before it has a membership; a membership that only the new nodes get; a client that
/// keeps its old addresses; a leaving node that closes its port before clients know; a ring that changes without
/// handoff.
#[test]
fn a_cluster_grows_and_shrinks_under_load() {
    scenario("scale", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let spec = ClusterSpec { drain_seconds: 10, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let first = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, first.len())?;
        sources.fill(&fleet, KEYS)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &LOAD)?;
        let check = sources.check(&fleet)?;

        let (up, more) = scale_to(kubectl, &cluster, (&sources, &scraper), MANY)?;
        let new: Vec<Pod> = cluster.pods()?.into_iter().filter(|pod| !first.contains(pod)).collect();
        let (shared, least) = wait_for_shares(&cluster, &scraper, &new, up)?;
        let (down, less) = scale_to(kubectl, &cluster, (&sources, &scraper), FEW)?;

        let report = load.stop()?;
        let verdict = check.end();
        report.ensure_no_errors("while the cluster grew and shrank")?;
        verdict.ensure_none_stale()?;
        Ok(format!(
            "{FEW} to {MANY} nodes: converged in {}, {more}; {} after the change of size each new node got at least {:.0} % of an equal share of the Gets; \
             {MANY} to {FEW}: the last pod gone after {}, {less}; {}; {}; {}",
            format_time(up),
            format_time(shared),
            least * 100.0,
            format_time(down),
            report.summary(),
            versions.end()?,
            verdict.summary()
        ))
    });
}

/// Changes the number of nodes, and waits for the ring and for the end of leaving pods; returns the time and a summary
/// of added loads.
fn scale_to(
    kubectl: &Kubectl,
    cluster: &CacheCluster<'_>,
    (sources, scraper): (&Sources, &MetricsScraper),
    nodes: u32,
) -> Result<(Duration, String)> {
    let started = Instant::now();
    let loads = sources.keys.loads();
    let causes_before = LoadCauses::of(scraper);
    kubectl.run(&["scale", &format!("cc/{NAME}"), &format!("--replicas={nodes}")])?;
    cluster.wait_converged(nodes)?;
    // Leaving pods keep serving while they drain. That time counts, too.
    wait::until(&format!("{nodes} pods to be left"), LIMIT, || {
        let pods = cluster.pods()?.len();
        ensure!(pods == nodes as usize, "{pods} pods");
        Ok(())
    })?;
    let took = started.elapsed();
    let added = sources.keys.loads() - loads;
    let fraction = added as f64 / KEYS as f64;
    let causes = LoadCauses::of(scraper).summary_since(&causes_before);
    let line = format!(
        "{} loads added for {KEYS} warm keys, {:.1} % ({causes})",
        format_count(added),
        fraction * 100.0
    );
    ensure!(fraction <= MAX_ADDED, "{nodes} nodes: {line}; at most {:.0} % may be", MAX_ADDED * 100.0);
    Ok((took, line))
}

/// Waits until every new node gets its share of the Gets; returns the time and the smallest share.
fn wait_for_shares(
    cluster: &CacheCluster<'_>,
    scraper: &MetricsScraper,
    new: &[Pod],
    before: Duration,
) -> Result<(Duration, f64)> {
    let all = cluster.pods()?;
    let client_gets = |pod: &Pod| {
        let of = |name| scraper.of(&pod.uid, name, &[GROUP]);
        of("groupcache_gets_total") - of("groupcache_peer_gets_total")
    };
    let count = || -> Vec<u64> { all.iter().map(client_gets).collect() };
    let started = Instant::now();
    let mut window = (started, count());
    wait::until("new nodes to get their share of the Gets", SHARE_LIMIT, || {
        ensure!(window.0.elapsed() >= WINDOW, "still counting");
        let now = count();
        let got: Vec<f64> = now.iter().zip(&window.1).map(|(now, was)| (now - was) as f64).collect();
        window = (Instant::now(), now);
        let part = got.iter().sum::<f64>() / all.len() as f64;
        let shares = all.iter().zip(&got).filter(|(pod, _)| new.contains(pod)).map(|(_, got)| got / part);
        let least = shares.fold(f64::INFINITY, f64::min);
        ensure!(least >= MIN_SHARE, "the pods {all:?} got {got:?} Gets");
        Ok((before + started.elapsed(), least))
    })
}
