//! A fixture for planned changes: a small cache that is filled to a given level, under Gets and Removes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cachecluster::{CacheCluster, ClusterSpec, NAME};
use crate::cluster_network::ClusterNetwork;
use crate::fleet::Fleet;
use crate::http::Connection;
use crate::kubectl::Kubectl;
use crate::load::{self, PodLoad};
use crate::scenario::{format_count, format_time};
use crate::scraper::MetricsScraper;
use crate::sources::Sources;
use crate::wait;

const GROUP: [&str; 1] = ["{name: unicode, maxBytes: 4Mi, maxValueBytes: 16Ki, loaderName: names}"];
const MAX_BYTES: u64 = 4 << 20;
const LABEL: &str = "group=\"unicode\"";
/// A membership change costs some loads whatever the size of the cache, so a limit of 1 % needs many entries. The
/// single node runs in CI, with debug binaries.
const VALUE_BYTES: usize = 500;
const SINGLE_NODE_VALUE_BYTES: usize = 3000;
/// These keys fill at most half of a node. Their size tells how many fit.
const SAMPLE_KEYS: u64 = 700;
const LIMIT: Duration = Duration::from_secs(120);

/// A cluster whose group `unicode` holds the keys `key-0`, `key-1`, and so on.
#[derive(Debug)]
pub struct FullCache<'a> {
    /// Its sources.
    pub sources: Sources,
    /// The number of keys that were loaded.
    pub keys: u64,
    kubectl: &'a Kubectl,
    network: ClusterNetwork,
    cluster: CacheCluster<'a>,
    fleet: Fleet,
    replicas: u32,
}

/// The loads that a change has caused, including those of entries that are missing after it.
#[derive(Debug)]
pub struct Reloads {
    /// As a percentage of the cached keys.
    pub percent: f64,
    /// Only the entries that are missing afterwards, as a percentage of the cached keys.
    pub missing_percent: f64,
    /// Those of the most used tenth, as a percentage of it.
    pub most_used_percent: f64,
    /// The figures, for the scenario's result.
    pub summary: String,
}

impl<'a> FullCache<'a> {
    /// Creates a cluster, and fills this percentage of the group's memory.
    ///
    /// # Errors
    /// When a part does not start.
    pub fn create(kubectl: &'a Kubectl, replicas: u32, percent: u64) -> Result<Self> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let spec = ClusterSpec {
            replicas,
            drain_seconds: 10,
            groups: Vec::new(),
            extra_groups: &GROUP,
            ..sources.spec()
        };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let fleet = Fleet::follow(kubectl, replicas as usize)?;
        let keys = SAMPLE_KEYS * u64::from(replicas);
        let mut cache = Self { sources, keys, kubectl, network, cluster, fleet, replicas };
        cache.fill()?;
        cache.keys = ((keys * percent) as f64 / cache.percent_full()?) as u64;
        cache.fill()?;
        Ok(cache)
    }

    /// Repeats if keys are missing, because a node on a busy machine may not have its read lease yet.
    fn fill(&self) -> Result<()> {
        let value_bytes = if self.replicas == 1 { SINGLE_NODE_VALUE_BYTES } else { VALUE_BYTES };
        wait::until("the keys to be cached", LIMIT, || {
            self.sources.fill_in_batches(&self.fleet, self.keys, value_bytes)?;
            let cached = self.scrape()?.sum("groupcache_cache_entries", &[LABEL]);
            ensure!(cached * 100 >= self.keys * 95, "{cached} of {} are", self.keys);
            Ok(())
        })
    }

    fn percent_full(&self) -> Result<f64> {
        let bytes = self.scrape()?.sum("groupcache_cache_bytes", &[LABEL]);
        Ok(100.0 * bytes as f64 / (u64::from(self.replicas) * MAX_BYTES) as f64)
    }

    fn scrape(&self) -> Result<MetricsScraper> {
        let scraper = MetricsScraper::watch(self.kubectl, &self.network, &self.fleet)?;
        wait::until("the metrics of all nodes", LIMIT, || {
            let budgets = scraper.sum("groupcache_cache_budget_bytes", &[LABEL]);
            ensure!(budgets == u64::from(self.replicas) * MAX_BYTES, "budgets of {budgets} bytes");
            Ok(())
        })?;
        Ok(scraper)
    }

    /// Restarts all pods, and waits until only their replacements are left.
    ///
    /// # Errors
    /// When that does not happen.
    pub fn restart(&self) -> Result<()> {
        let before = self.cluster.pods()?;
        self.kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        self.cluster.wait_all_replaced(&before)?;
        self.cluster.wait_complete(self.replicas)
    }

    /// Runs `steps` under the checker and under Gets with these arguments. Returns a summary.
    ///
    /// # Errors
    /// When a step or a Get fails, or a read is stale.
    pub fn under_load(&self, keys: &[&str], steps: impl FnOnce() -> Result<()>) -> Result<String> {
        let arguments = [&["--group=unicode", "--callers=16", "--rate=200", "--until-signal"], keys].concat();
        let load = PodLoad::start(self.kubectl, "callers", &self.cluster.address(), &arguments)?;
        let check = self.sources.check_slowly(&self.fleet)?;
        let started = Instant::now();
        steps()?;
        let took = started.elapsed();
        let report = load.stop()?;
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        report.ensure_no_errors("during the change")?;
        Ok(format!("{}; {}; {}", format_time(took), report.summary(), verdict.summary()))
    }

    /// Sends Gets with these arguments at full speed.
    ///
    /// # Errors
    /// When one fails.
    pub fn read(&self, keys: &[&str], gets: u64) -> Result<()> {
        let gets = format!("--gets={gets}");
        let arguments =
            [&["--group=unicode", "--callers=8", "--batch=16", "--deadline=20s", &gets], keys].concat();
        let nodes: Vec<String> = self.fleet.data().iter().map(|node| node.now().to_string()).collect();
        let name = format!("{}-read", self.kubectl.namespace());
        let load = load::start_inside(&self.network, &name, &nodes.join(","), &arguments)?;
        load::finish_process(load)?.ensure_no_errors("before the change")
    }

    /// Measures a change. Callers read only a tenth of the keys, so the others survive only by handoff.
    ///
    /// # Errors
    /// As [`FullCache::under_load`].
    pub fn reloads(&self, change: impl FnOnce() -> Result<()>) -> Result<Reloads> {
        let tenth = self.keys / 10;
        let most_used = [&format!("--keys={tenth}"), "--in-turn"];
        self.read(&most_used, 5 * tenth)?;
        let before = self.count_cached()?;
        ensure!(before * 10 >= self.keys * 9, "only {before} of {} keys are cached", self.keys);
        let full = self.percent_full()?;
        let loads = self.sources.keys.loads();
        let traffic = self.under_load(&most_used, change)?;
        let loads = self.sources.keys.loads() - loads;
        let missing = before.saturating_sub(self.count_cached()?);
        let percent = 100.0 * (loads + missing) as f64 / before as f64;
        let missing_percent = 100.0 * missing as f64 / before as f64;
        let most_used_percent = 100.0 * loads as f64 / tenth as f64;
        let summary = format!(
            "{full:.0} % full: {percent:.1} % of {} keys reloaded ({missing} missing afterwards), {most_used_percent:.1} % of the most used tenth; {traffic}",
            format_count(before)
        );
        Ok(Reloads { percent, missing_percent, most_used_percent, summary })
    }

    /// Counts without loading, because each load would evict a key that is yet to be counted.
    fn count_cached(&self) -> Result<u64> {
        let node: SocketAddr = self.fleet.data().first().context("there are no nodes")?.now();
        self.network.run_inside(|| {
            let mut connection = Connection::open(node, LIMIT, LIMIT)?;
            let mut cached = 0;
            for key in 0..self.keys {
                let target = format!("/v1/groups/unicode/keys/key-{key}");
                connection.send("GET", &target, "Cache-Control: only-if-cached\r\n", "")?;
                cached += u64::from(connection.receive()?.status == 200);
            }
            Ok(cached)
        })
    }
}
