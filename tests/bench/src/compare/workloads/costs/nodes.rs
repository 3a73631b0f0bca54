//! Starts a cluster of node processes with a static membership.

use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::compare::process::{ChildProcess, free_ports};
use crate::compare::workloads::costs::servers::{
    ONE_COPY, READ_THROUGH, RedisClient, Servers, TWO_COPIES, http_get, retry,
};

const PORT_FLAGS: [&str; 4] = ["--cluster-address", "--redis-address", "--admin-address", "--data-address"];

/// Starts the nodes, and waits until each accepts writes.
pub(super) fn start(program: &Path, count: usize, folder: &Path) -> anyhow::Result<Servers> {
    let ports = free_ports(count * PORT_FLAGS.len() + 1)?;
    let of_nodes = || ports.chunks_exact(PORT_FLAGS.len()).enumerate();
    let settings = json!({
        // From this size on, scripts get the most memory.
        "resources": {"limits": {"memory": "1Gi"}},
        "groups": [
            // Without hot copies, every Get of another node's key is forwarded.
            {"name": ONE_COPY, "loader": "None", "maxBytes": "32Mi", "hotCachePercent": 0},
            {"name": TWO_COPIES, "loader": "None", "maxBytes": "32Mi", "copies": 2},
            {"name": READ_THROUGH, "loaderName": "unused", "maxBytes": "32Mi"},
        ],
        // The keys of this group are only set and removed.
        "loaders": [{"name": "unused", "http": {"url": format!("http://{}/{{key}}", ports[ports.len() - 1])}}],
    });
    let config = folder.join("nodes.json");
    std::fs::write(&config, settings.to_string())?;
    let members: Vec<String> = of_nodes().map(|(at, ports)| format!("node-{at}={}", ports[0])).collect();
    let mut servers = Servers::default();
    for (at, ports) in of_nodes() {
        let mut command = Command::new(program);
        command.args(["--name", &format!("node-{at}"), "--members", &members.join(",")]);
        command.args(["--log", "error", "--config"]).arg(&config);
        for (flag, address) in PORT_FLAGS.iter().zip(ports) {
            command.arg(flag).arg(address.to_string());
        }
        servers.processes.push(ChildProcess::start_server(&mut command, ports[2])?);
        servers.addresses.push(ports[1]);
        servers.admin_addresses.push(ports[2]);
    }
    for (redis, admin) in servers.addresses.iter().zip(&servers.admin_addresses) {
        retry(|| http_get(*admin, "/readyz"))?;
        for group in [ONE_COPY, TWO_COPIES, READ_THROUGH] {
            retry(|| RedisClient::connect(*redis)?.ask(&["DEL", &format!("{group}:ready")]))?;
        }
    }
    Ok(servers)
}
