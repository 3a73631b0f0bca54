//! Starts plain Redis servers, and in front of each a twemproxy that forwards to all of them.

use std::path::Path;
use std::process::Command;

use crate::compare::process::{ChildProcess, free_ports};
use crate::compare::workloads::costs::servers::Servers;
use crate::compare::workloads::wire::start_empty_redis;

/// Where Debian installs it, which only root has in its `PATH`.
const DEBIAN_PROGRAM: &str = "/usr/sbin/nutcracker";

pub(super) fn start(count: usize, folder: &Path) -> anyhow::Result<Servers> {
    let mut servers = Servers::default();
    let mut backends = Vec::new();
    for _ in 0..count {
        let redis = start_empty_redis(&[])?;
        backends.push(format!("    - {}:1\n", redis.address));
        servers.processes.push(redis.program);
    }
    let program = if Path::new(DEBIAN_PROGRAM).exists() { DEBIAN_PROGRAM } else { "nutcracker" };
    for _ in 0..count {
        let ports = free_ports(2)?;
        let address = ports[0];
        let stats = ports[1];
        let config = folder.join(format!("twemproxy-{}.yaml", address.port()));
        // The default hash and distribution spread similar keys unevenly.
        let pool = format!(
            "pool:\n  listen: {address}\n  redis: true\n  hash: murmur\n  distribution: modula\n  servers:\n"
        );
        std::fs::write(&config, pool + &backends.concat())?;
        let mut command = Command::new(program);
        command.args(["--verbose=3", "--conf-file"]).arg(&config);
        command.args([format!("--stats-addr={}", stats.ip()), format!("--stats-port={}", stats.port())]);
        servers.processes.push(ChildProcess::start_server(&mut command, address)?);
        servers.addresses.push(address);
    }
    Ok(servers)
}
