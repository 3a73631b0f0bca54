//! The nodes that the workloads share, each in a cgroup, with their source.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::contract::Language;
use groupcache_e2e::driver::{self, Driver};
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::{http, ports, program, settings, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::job::{Callers, Client, Job, KEY_VALUE_GROUP, MAIN_GROUP, OTHER_GROUP, Until};
use super::libraries;

const MIB: f64 = (1 << 20) as f64;
/// The share of the limit for groups: the default of a CacheCluster.
const CACHE_PERCENT: u64 = 70;
/// The budgets of the groups beside the main one. They are small, because unused memory could hide an excess.
const SMALL_GROUPS_MIB: u64 = 6;
const FILL_VALUE_BYTES: usize = 30_000;
/// Far more than any step needs, even on a busy host.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budgets {
    /// Only the key-value group has `maxBytes`.
    Pooled,
    Fixed,
}

/// What the main group holds when a workload starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Empty,
    Full,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) nodes: usize,
    pub(super) limit_mib: u64,
    pub(super) budgets: Budgets,
    pub(super) has_tls: bool,
}

pub(super) struct Cluster {
    name: &'static str,
    pub(super) setup: Setup,
    pub(super) content: Content,
    pub(super) pids: Vec<u32>,
    drivers: Vec<Driver>,
    nodes: Nodes,
    source: SocketAddr,
    certificates: TempDir,
    _source_process: ChildProcess,
    _cgroups: Vec<Cgroup>,
}

impl Setup {
    pub(super) fn new(limit_mib: u64, budgets: Budgets) -> Self {
        Setup { nodes: 3, limit_mib, budgets, has_tls: false }
    }

    fn main_group_mib(self) -> u64 {
        self.limit_mib * CACHE_PERCENT / 100 - SMALL_GROUPS_MIB
    }

    fn configuration(self, source: SocketAddr) -> Value {
        let mut groups = vec![
            json!({"name": MAIN_GROUP, "loaderName": MAIN_GROUP, "ttlSeconds": 3600}),
            json!({"name": OTHER_GROUP, "loaderName": OTHER_GROUP, "ttlSeconds": 3600, "maxValueBytes": "32Ki"}),
            json!({"name": driver::GROUP, "loader": "Caller", "ttlSeconds": 3600, "loadTimeoutMilliseconds": 20_000}),
        ];
        if self.budgets == Budgets::Fixed {
            for (group, mib) in groups.iter_mut().zip([self.main_group_mib(), 1, 3]) {
                group["maxBytes"] = format!("{mib}Mi").into();
            }
        }
        groups.push(json!({
            "name": KEY_VALUE_GROUP, "loader": "None", "copies": 1, "eviction": "Allowed",
            "maxBytes": "2Mi", "maxValueBytes": "32Ki",
        }));
        // The slowest source takes longer than the default timeout.
        let url = format!("http://{source}/keys/{{key}}");
        let loader = |name| json!({"name": name, "http": {"url": url}, "timeoutMilliseconds": 10_000});
        json!({"groups": groups, "loaders": [loader(MAIN_GROUP), loader(OTHER_GROUP)]})
    }
}

impl Cluster {
    pub(super) fn start(name: &'static str, setup: Setup) -> Result<Self> {
        let source = ports::free(1)?[0];
        let mut command = Command::new(settings::path("ORDINARY_WORK")?);
        command.args(["source", &source.to_string()]);
        let source_process = ChildProcess::start(&format!("{name}-source"), &mut command)?;
        wait::until("the source to listen", TIMEOUT, || http::send("GET", source, "/peak"))?;

        let certificates = tempfile::tempdir()?;
        let folder = certificates.path().display().to_string();
        let share = CACHE_PERCENT.to_string();
        let mut flags = vec!["--memory-share", &share];
        if setup.has_tls {
            let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
            fs::write(certificates.path().join("tls.crt"), issued.cert.pem())?;
            fs::write(certificates.path().join("tls.key"), issued.signing_key.serialize_pem())?;
            flags.extend(["--data-tls-dir", &folder]);
        }
        let mut cgroups = Vec::new();
        for number in 0..setup.nodes {
            cgroups.push(Cgroup::with_memory_limit(&format!("{name}-{number}"), setup.limit_mib << 20)?);
        }
        let mut nodes = Nodes::start_in_each(&cgroups, &flags, name, &setup.configuration(source))?;
        nodes.wait_serving()?;
        let mut pids = Vec::new();
        for node in &mut nodes.nodes {
            pids.push(node.process()?.id());
        }
        Ok(Cluster {
            name,
            setup,
            content: Content::Empty,
            pids,
            drivers: Vec::new(),
            nodes,
            source,
            certificates,
            _source_process: source_process,
            _cgroups: cgroups,
        })
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes.nodes
    }

    fn ca_file(&self) -> Option<PathBuf> {
        self.setup.has_tls.then(|| self.certificates.path().join("tls.crt"))
    }

    pub(super) fn has_lost_a_node(&mut self) -> Result<bool> {
        for node in &mut self.nodes.nodes {
            if !node.process()?.is_running()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Starts the driver of a library, unless it runs.
    pub(super) fn start_driver(&mut self, language: Language) -> Result<()> {
        if self.driver(language).is_err() {
            self.drivers.push(Driver::start(
                self.name,
                language,
                &self.nodes.addresses(),
                0,
                libraries::source(),
            )?);
        }
        Ok(())
    }

    pub(super) fn driver(&self, language: Language) -> Result<&Driver> {
        self.drivers.iter().find(|driver| driver.language == language).context("the driver was not started")
    }

    /// Empties or fills the main group, whatever the last workload has left.
    pub(super) fn prepare(&mut self, content: Content) -> Result<()> {
        self.content = content;
        self.nodes.wait_serving()?;
        match content {
            Content::Empty => {
                program::output(self.ctl()?.args(["flush", MAIN_GROUP, "--yes"]), None).map(drop)
            }
            Content::Full => wait::until("the cache to be full", TIMEOUT, || self.fill()),
        }
    }

    /// Succeeds if every node is full. Otherwise it loads what is missing.
    fn fill(&self) -> Result<()> {
        let mut least = f64::MAX;
        let mut is_full = true;
        for metrics in self.metrics()? {
            let cached = metrics.of_group("cache_bytes", MAIN_GROUP)? / MIB;
            let budget = metrics.of_group("cache_budget_bytes", MAIN_GROUP)? / MIB;
            // A pooled budget grows with the group, and when connections return their loan.
            is_full &= cached > 0.97 * budget && budget > 0.9 * self.setup.main_group_mib() as f64;
            least = least.min(cached);
        }
        if is_full {
            return Ok(());
        }
        // A pooled group may also take the memory of the small ones, and keys are not spread evenly.
        let missing_mib = 1.1 * ((self.setup.main_group_mib() + SMALL_GROUPS_MIB) as f64 - least);
        let values = ((missing_mib as usize) << 20) * self.setup.nodes / FILL_VALUE_BYTES;
        let job = Job { callers: 8, shared: Some(1), value_bytes: FILL_VALUE_BYTES, ..Job::of(Client::Go) };
        self.run(&Job { calls: values / job.callers, ..job })?;
        bail!("a node had {least:.0} MiB")
    }

    /// Starts the callers of a job, and waits until they are ready to begin.
    pub(super) fn spawn(&self, job: &Job, until: Until, deadline: Duration) -> Result<Callers> {
        Callers::start(self.name, &job.to_json(self.nodes(), self.ca_file().as_deref(), until, deadline))
    }

    /// Runs a job that prepares a workload, and must not fail.
    pub(super) fn run(&self, job: &Job) -> Result<()> {
        let mut callers = self.spawn(job, Until::CallsAreMade, TIMEOUT)?;
        callers.begin()?;
        let report = callers.finish()?;
        ensure!(report.failed() == 0, "loading values: {report:?}");
        Ok(())
    }

    /// `groupcachectl` for this cluster.
    pub(super) fn ctl(&self) -> Result<Command> {
        let mut command = Command::new(settings::path("GROUPCACHECTL")?);
        command.args(["--address", &self.nodes.addresses(), "--deadline", "30s"]);
        if let Some(file) = self.ca_file() {
            command.arg("--ca-file").arg(file);
        }
        Ok(command)
    }

    pub(super) fn metrics(&self) -> Result<Vec<Metrics>> {
        self.nodes().iter().map(|node| Metrics::at(node.addresses()[2])).collect()
    }

    /// What each node has cached, in all groups.
    pub(super) fn cached_mib(&self) -> Result<Vec<f64>> {
        self.metrics()?.iter().map(|metrics| Ok(metrics.total("cache_bytes")? / MIB)).collect()
    }

    /// The most concurrent loads at the source since the last call.
    pub(super) fn take_peak_loads(&self) -> Result<usize> {
        Ok(http::send("GET", self.source, "/peak")?.body.parse()?)
    }
}
