//! A node, Redis or memcached, set up for a pod with a memory limit.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use groupcache_launcher::admin;
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::node::{Ports, member_flags};
use serde_json::json;

use crate::compare::Bench;
use crate::compare::process::ChildProcess;
use crate::compare::workloads::BASELINE_NODE;
use crate::compare::workloads::capacity::client::{Client, TTL_SECONDS};
use crate::compare::workloads::capacity::values::{SizedKey, Values};
use crate::compare::workloads::costs::servers::retry;

/// The share of the limit for entries: the default of a CacheCluster, and what is commonly advised for Redis.
pub(super) const NODE_PERCENT: usize = 70;
const OTHERS_PERCENT: usize = 80;

/// A node is idle if its bytes stay the same for this long, and it uses less than this share of a core.
const IDLE_TIME: Duration = Duration::from_millis(300);
const IDLE_SHARE: f64 = 0.1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System {
    Node,
    BaselineNode,
    Redis,
    /// Redis, with a client that compresses each value.
    CompressingClient,
    Memcached,
}

impl System {
    /// What the CPU time of a node is compared with.
    pub(super) fn reference(bench: &Bench) -> System {
        if bench.settings.baseline_node.is_some() { System::BaselineNode } else { System::Redis }
    }

    pub(super) fn name(self, bench: &Bench) -> String {
        let redis = bench.settings.redis.file_name().unwrap_or_default().display();
        match self {
            System::Node => "this cache".to_owned(),
            System::BaselineNode => BASELINE_NODE.to_owned(),
            System::Redis => format!("{redis}, allkeys-lfu"),
            System::CompressingClient => format!("{redis}, zstd in the client"),
            System::Memcached => "memcached".to_owned(),
        }
    }

    fn is_node(self) -> bool {
        matches!(self, System::Node | System::BaselineNode)
    }
}

/// The groups of a node. The other systems have one keyspace.
#[derive(Clone, Copy)]
pub(super) enum GroupKind {
    KeyValue,
    ReadThrough { groups: usize, loader: SocketAddr },
}

pub(super) struct Server {
    pub(super) system: System,
    kind: GroupKind,
    client: Client,
    values: Values,
    /// Only a node listens at all of them.
    ports: Ports,
    process: ChildProcess,
}

impl Server {
    pub(super) fn start(
        bench: &Bench,
        system: System,
        mib: usize,
        kind: GroupKind,
        values: Values,
    ) -> anyhow::Result<Self> {
        let ports = Ports::free()?;
        let settings = &bench.settings;
        let mut command = match system {
            System::Node => node(bench, settings.node.as_deref(), mib, kind, ports)?,
            System::BaselineNode => node(bench, settings.baseline_node.as_deref(), mib, kind, ports)?,
            System::Redis | System::CompressingClient => redis(bench, mib, ports.redis),
            System::Memcached => memcached(mib, ports.redis),
        };
        let process = ChildProcess::start_server(&mut command, ports.redis)?;
        if system.is_node() {
            retry(|| {
                ensure!(metric(ports.admin, "groupcache_serving_copies")? == 1, "the node has no read lease");
                admin::get(ports.admin, "/readyz")
            })?;
        }
        Ok(Server {
            system,
            kind,
            client: Client::connect(ports.redis, values.clone())?,
            values,
            ports,
            process,
        })
    }

    /// Opens another connection.
    pub(super) fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(self.ports.redis, self.values.clone())
    }

    /// In seconds.
    pub(super) fn cpu_time(&self) -> anyhow::Result<f64> {
        self.process.cpu_time_of_threads()
    }

    /// What the keys of a group begin with.
    pub(super) fn prefix(&self, group: usize) -> String {
        match self.kind {
            GroupKind::ReadThrough { .. } if self.system.is_node() => format!("g{group}:"),
            _ => String::new(),
        }
    }

    pub(super) fn set(&mut self, keys: &[SizedKey]) -> anyhow::Result<()> {
        match self.system {
            System::Memcached => self.client.memcached_set(keys),
            _ => self.client.redis_set(&self.prefix(0), keys),
        }
    }

    /// Returns the keys that have no value.
    pub(super) fn get(&mut self, group: usize, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        match self.system {
            System::Memcached => self.client.memcached_get(keys),
            _ => self.client.redis_get(&self.prefix(group), keys),
        }
    }

    /// Gets the keys, and sets those that are missing. Returns their number, which is 0 if a node loads them.
    pub(super) fn read(&mut self, group: usize, keys: &[SizedKey]) -> anyhow::Result<usize> {
        let mut missing = self.get(group, keys)?;
        // A node also loads a key once that occurs twice in a request.
        missing.sort_unstable();
        missing.dedup();
        self.set(&missing)?;
        Ok(missing.len())
    }

    pub(super) fn entries(&mut self) -> anyhow::Result<u64> {
        match self.system {
            System::Node | System::BaselineNode => self.main_cache("entries"),
            System::Redis | System::CompressingClient => self.client.redis_entries(),
            System::Memcached => self.client.memcached_entries(),
        }
    }

    /// Waits until a node has trained its dictionary, and has compressed its entries with it.
    pub(super) fn wait_until_idle(&self) -> anyhow::Result<()> {
        if !self.system.is_node() {
            return Ok(());
        }
        retry(|| {
            let bytes = self.main_cache("bytes")?;
            let cpu_before = self.cpu_time()?;
            std::thread::sleep(IDLE_TIME);
            let share = (self.cpu_time()? - cpu_before) / IDLE_TIME.as_secs_f64();
            ensure!(
                share < IDLE_SHARE && self.main_cache("bytes")? == bytes,
                "the node stays busy without calls"
            );
            Ok(())
        })
    }

    fn main_cache(&self, gauge: &str) -> anyhow::Result<u64> {
        metric(self.ports.admin, &format!(r#"groupcache_cache_{gauge}{{group="g0",cache="main"}}"#))
    }
}

pub(crate) fn metric(admin: SocketAddr, series: &str) -> anyhow::Result<u64> {
    let value = Metrics::read([admin])?.get(series);
    Ok(value.with_context(|| format!("the node does not export {series}"))? as u64)
}

fn node(
    bench: &Bench,
    program: Option<&Path>,
    mib: usize,
    kind: GroupKind,
    ports: Ports,
) -> anyhow::Result<Command> {
    let mut settings = json!({
        "resources": {"limits": {"memory": format!("{mib}Mi")}},
        "memory": {"cachePercent": NODE_PERCENT},
    });
    match kind {
        GroupKind::KeyValue => {
            let max_bytes = (mib << 20) * NODE_PERCENT / 100;
            settings["groups"] = json!([{"name": "g0", "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": max_bytes}]);
        }
        GroupKind::ReadThrough { groups, loader } => {
            let group = |index| json!({"name": format!("g{index}"), "ttlSeconds": TTL_SECONDS});
            settings["groups"] = (0..groups).map(group).collect();
            settings["loaders"] = json!([{"name": "source", "grpc": {"target": loader.to_string()}}]);
        }
    }
    // Each node has its own file, because it follows changes to it.
    let config = bench.folder.path().join(format!("capacity-{}.json", ports.cluster.port()));
    std::fs::write(&config, settings.to_string())?;
    let mut command = Command::new(program.context("this row needs --node")?);
    command.args(member_flags(&[ports], 0, &config)).arg("--log=error");
    Ok(command)
}

fn redis(bench: &Bench, mib: usize, address: SocketAddr) -> Command {
    let mut command = Command::new(&bench.settings.redis);
    command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
    command.args(["--save", "", "--dir"]).arg(bench.folder.path());
    command.args(["--maxmemory-policy", "allkeys-lfu", "--maxmemory"]);
    command.arg(((mib << 20) * OTHERS_PERCENT / 100).to_string());
    command
}

fn memcached(mib: usize, address: SocketAddr) -> Command {
    let mut command = Command::new("memcached");
    // As root, memcached needs the name of a user.
    command.args(["-u", "root", "-l", &address.ip().to_string(), "-p", &address.port().to_string()]);
    command.args(["-m", &(mib * OTHERS_PERCENT / 100).to_string()]);
    command
}
