//! A node, Redis or memcached, set up for a pod with a memory limit.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use groupcache_launcher::node::{Ports, member_flags};
use serde_json::json;

use crate::compare::Bench;
use crate::compare::process::ChildProcess;
use crate::compare::workloads::capacity::client::{Client, TTL_SECONDS};
use crate::compare::workloads::capacity::source::SizedKey;
use crate::compare::workloads::costs::servers::{http_get, retry};

/// The share of the limit for entries: the default of a CacheCluster, and what is commonly advised for Redis.
const NODE_PERCENT: usize = 70;
const OTHERS_PERCENT: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System {
    Node,
    Redis,
    Memcached,
}

impl System {
    pub(super) const ALL: [System; 3] = [System::Node, System::Redis, System::Memcached];

    pub(super) fn name(self, bench: &Bench) -> String {
        match self {
            System::Node => "this cache".to_owned(),
            System::Redis => {
                format!("{}, allkeys-lfu", bench.settings.redis.file_name().unwrap_or_default().display())
            }
            System::Memcached => "memcached".to_owned(),
        }
    }
}

/// The groups of a node. The other systems have one keyspace.
#[derive(Clone, Copy)]
pub(super) enum GroupKind {
    KeyValue,
    ReadThrough { groups: usize, loader: SocketAddr },
}

pub(super) struct Server {
    system: System,
    client: Client,
    /// Only a node listens here.
    admin: SocketAddr,
    process: ChildProcess,
}

impl Server {
    pub(super) fn start(bench: &Bench, system: System, mib: usize, kind: GroupKind) -> anyhow::Result<Self> {
        Self::start_with(bench, bench.settings.node.as_deref(), system, mib, kind)
    }

    /// `program`: the binary of a node.
    pub(super) fn start_with(
        bench: &Bench,
        program: Option<&Path>,
        system: System,
        mib: usize,
        kind: GroupKind,
    ) -> anyhow::Result<Self> {
        let ports = Ports::free()?;
        let mut command = match system {
            System::Node => node(bench, program.context("this row needs --node")?, mib, kind, ports)?,
            System::Redis => redis(bench, mib, ports.redis),
            System::Memcached => memcached(mib, ports.redis),
        };
        let process = ChildProcess::start_server(&mut command, ports.redis)?;
        let admin = ports.admin;
        if system == System::Node {
            retry(|| {
                ensure!(metric(admin, "groupcache_serving_copies ")? == 1, "the node has no read lease");
                http_get(admin, "/readyz")
            })?;
        }
        Ok(Server { system, client: Client::connect(ports.redis)?, admin, process })
    }

    /// In seconds.
    pub(super) fn cpu_time(&self) -> anyhow::Result<f64> {
        self.process.cpu_time_of_threads()
    }

    pub(super) fn set(&mut self, keys: &[SizedKey]) -> anyhow::Result<()> {
        match self.system {
            System::Node => self.client.redis_set("g0:", keys),
            System::Redis => self.client.redis_set("", keys),
            System::Memcached => self.client.memcached_set(keys),
        }
    }

    /// Returns the keys that the caller has to load.
    pub(super) fn get(&mut self, group: usize, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        match self.system {
            System::Node => self.client.redis_get(&format!("g{group}:"), keys),
            System::Redis => self.client.redis_get("", keys),
            System::Memcached => self.client.memcached_get(keys),
        }
    }

    pub(super) fn entries(&mut self) -> anyhow::Result<u64> {
        match self.system {
            System::Node => metric(self.admin, r#"groupcache_cache_entries{group="g0",cache="main"} "#),
            System::Redis => self.client.redis_entries(),
            System::Memcached => self.client.memcached_entries(),
        }
    }
}

pub(crate) fn metric(admin: SocketAddr, series: &str) -> anyhow::Result<u64> {
    let metrics = http_get(admin, "/metrics")?;
    let value = metrics.lines().find_map(|line| line.strip_prefix(series));
    Ok(value.with_context(|| format!("the node does not export {series}"))?.parse()?)
}

fn node(bench: &Bench, program: &Path, mib: usize, kind: GroupKind, ports: Ports) -> anyhow::Result<Command> {
    let mut settings = json!({
        "resources": {"limits": {"memory": format!("{mib}Mi")}},
        "memory": {"cachePercent": NODE_PERCENT},
    });
    match kind {
        GroupKind::KeyValue => {
            let max_bytes = (mib << 20) * NODE_PERCENT / 100;
            settings["groups"] = json!([{"name": "g0", "loader": "None", "maxBytes": max_bytes}]);
        }
        GroupKind::ReadThrough { groups, loader } => {
            let group = |index| json!({"name": format!("g{index}"), "ttlSeconds": TTL_SECONDS});
            settings["groups"] = (0..groups).map(group).collect();
            settings["loaders"] = json!([{"name": "source", "grpc": {"target": loader.to_string()}}]);
        }
    }
    let config = bench.folder.path().join("capacity.json");
    std::fs::write(&config, settings.to_string())?;
    let mut command = Command::new(program);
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
