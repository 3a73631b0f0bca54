//! Starts a cluster of node processes with a static membership.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use groupcache_launcher::admin;
use groupcache_launcher::node::{Ports, member_flags};
use groupcache_launcher::ports::free_port;
use serde_json::json;

use crate::compare::Bench;
use crate::compare::process::ChildProcess;
use crate::compare::workloads::BASELINE_NODE;
use crate::compare::workloads::costs::servers::{
    ONE_COPY, READ_THROUGH, RedisClient, Servers, TWO_COPIES, retry,
};
use crate::keys;

/// Starts a cluster of the node, and one of the baseline node if there is one. Returns them with their names.
pub(super) fn start_each_build(bench: &Bench, count: usize) -> anyhow::Result<Vec<(&'static str, Servers)>> {
    let program = bench.settings.node.as_ref().context("this row needs --node")?;
    let folder = bench.folder.path();
    let mut started = vec![("this cache", start(program, count, folder)?)];
    if let Some(baseline) = &bench.settings.baseline_node {
        started.push((BASELINE_NODE, start(baseline, count, folder)?));
    }
    Ok(started)
}

/// The system to which ratios relate: the baseline node, or without one `other`.
pub(super) fn baseline_or<'a>(bench: &Bench, other: &'a str) -> &'a str {
    if bench.settings.baseline_node.is_some() { BASELINE_NODE } else { other }
}

/// Starts the nodes, and waits until each accepts writes.
pub(super) fn start(program: &Path, count: usize, folder: &Path) -> anyhow::Result<Servers> {
    let ring = (0..count).map(|_| Ports::free()).collect::<anyhow::Result<Vec<_>>>()?;
    let settings = json!({
        // From this size on, scripts get the most memory.
        "resources": {"limits": {"memory": "1Gi"}},
        "groups": [
            // Without hot copies, every Get of another node's key is forwarded.
            {"name": ONE_COPY, "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "32Mi", "hotCachePercent": 0},
            {"name": TWO_COPIES, "loader": "None", "maxBytes": "32Mi", "copies": 2, "eviction": "Allowed"},
            {"name": READ_THROUGH, "loaderName": "unused", "maxBytes": "32Mi"},
            {"name": keys::GROUP, "loaderName": "unused", "maxBytes": "256Mi", "maxValueBytes": "8Mi",
             "hotCachePercent": 0},
        ],
        // The keys of these groups are set, so a miss fails the run.
        "loaders": [{"name": "unused", "http": {"url": format!("http://{}/{{key}}", free_port())}}],
    });
    // Each cluster has its own file, because nodes follow changes to it.
    let config = folder.join(format!("nodes-{}.json", ring[0].cluster.port()));
    std::fs::write(&config, settings.to_string())?;
    let mut servers = Servers::default();
    for (at, ports) in ring.iter().enumerate() {
        let mut command = Command::new(program);
        command.args(member_flags(&ring, at, &config)).arg("--log=error");
        servers.processes.push(ChildProcess::start_server(&mut command, ports.admin)?);
        servers.addresses.push(ports.redis);
        servers.data_addresses.push(ports.data);
        servers.admin_addresses.push(ports.admin);
    }
    for (redis, admin) in servers.addresses.iter().zip(&servers.admin_addresses) {
        retry(|| admin::get(*admin, "/readyz"))?;
        for group in [ONE_COPY, TWO_COPIES, READ_THROUGH] {
            retry(|| RedisClient::connect(*redis)?.ask(&["DEL", &format!("{group}:ready")]))?;
        }
    }
    Ok(servers)
}
