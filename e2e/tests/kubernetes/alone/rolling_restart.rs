//! Five nodes restart one by one under load: no Get fails, and at most 5% of the keys are reloaded.
//!
//! With `GROUPCACHE_E2E_KEYS=1000000` there are that many keys instead of 10,000, each read once a minute.
//!
//! Guarantee: P1.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::checker::Check;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::load_causes::LoadCauses;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::settings;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::wait;
use groupcache_e2e::watch::Watch;

const NODES: u32 = 5;
/// The number of nodes that must always be ready.
const MIN_READY: u64 = 5;
const KEYS: u64 = 10_000;
/// The maximum number of loads that a restart of all nodes may add, as a fraction of the keys. It allows for a busy
/// machine; without handoff there would be more than one load per key.
const MAX_ADDED: f64 = 0.05;
/// Gets of single keys at full speed.
const LOAD: &str = "--group unicode --keys=10000 --zipf 0 --callers 64 --until-signal";
/// The size of a value in the run with many keys.
const VALUE_BYTES: usize = 40;

/// Catches: a node that is stopped before the ring has settled, or closes its port before clients know; a node whose
/// entries are not handed off; a handoff that brings back removed values.
#[test]
fn a_rolling_restart_fails_no_get_and_adds_few_loads() {
    scenario("rolling_restart", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let spec = ClusterSpec { replicas: NODES, drain_seconds: 10, ..sources.spec() };
        let custom = settings::number("KEYS");
        let (keys, spec) = custom.map_or((KEYS, spec.clone()), |keys| (keys, with_more_memory(spec)));
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let before = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, before.len())?;
        let started = Instant::now();
        if custom.is_some() {
            sources.fill_in_batches(&fleet, keys, VALUE_BYTES)?;
        } else {
            sources.fill(&fleet, usize::try_from(keys)?)?;
        }
        let filled = started.elapsed();
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let line = custom.map_or_else(|| LOAD.to_owned(), once_a_minute);
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &split(&line))?;
        let check = start_check(&sources, &fleet, custom.is_some())?;
        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        let causes_before = LoadCauses::of(&scraper);
        let loads = sources.keys.loads();

        let ready = Watch::begin(kubectl, "ready", &["statefulset", NAME], "{.status.readyReplicas}")?;
        let started = Instant::now();
        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        cluster.wait_all_replaced(&before)?;
        cluster.wait_converged(NODES)?;
        let took = started.elapsed();
        let added = sources.keys.loads() - loads;
        let report = load.stop()?;
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        let least = ready.numbers().into_iter().min();
        ensure!(
            least == Some(MIN_READY),
            "the surge pod stands in for the missing node, so {MIN_READY} must be ready; the fewest were {least:?}"
        );
        let causes = LoadCauses::of(&scraper);
        let rate = report.per_second();
        // Each node's keys move to the others when it leaves, and back when it returns. With the surge pod there
        // is one node more, and each has fewer keys.
        let handed_off = causes.handed_off_since(&causes_before) as f64 / (2 * keys) as f64;
        let fraction = added as f64 / keys as f64;
        let line = format!(
            "{NODES} nodes in {}, filled in {}: {}, {} keys/s, {:.1} reads of a key a minute; {} loads added for {} warm keys, {:.1} % ({:.1} % of \
             what changed its owner was handed off; {}); {}; {}",
            format_time(took),
            format_time(filled),
            report.summary(),
            format_count(rate as u64),
            rate * 60.0 / keys as f64,
            format_count(added),
            format_count(keys),
            fraction * 100.0,
            handed_off * 100.0,
            causes.summary_since(&causes_before),
            versions.end()?,
            verdict.summary()
        );
        report.ensure_no_errors(&format!("during a rolling restart: {line}"))?;
        ensure!(fraction <= MAX_ADDED, "over {:.0} % of the keys were reloaded: {line}", MAX_ADDED * 100.0);
        Ok(line)
    });
}

/// Starts the checker. With many keys it calls less often, and states are checked less often, so that the callers can
/// use the CPUs.
fn start_check(sources: &Sources, fleet: &Fleet, many: bool) -> Result<Check> {
    if !many {
        return sources.check(fleet);
    }
    wait::set_check_interval(Duration::from_secs(2));
    sources.check_slowly(fleet)
}

/// A spec with enough memory for all keys, plus those that are handed off while another node restarts. It uses the
/// default drain time, and a CPU request that fits this many keys.
fn with_more_memory(spec: ClusterSpec) -> ClusterSpec {
    ClusterSpec { memory: "1Gi", max_bytes: "320Mi", cpu: "300m", drain_seconds: 35, ..spec }
}

/// The arguments of callers that read all keys once a minute, in batches.
fn once_a_minute(keys: u64) -> String {
    let rate = keys.div_ceil(60);
    format!("--group unicode --keys {keys} --in-turn --batch 128 --callers 16 --rate {rate} --until-signal")
}

fn split(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}
