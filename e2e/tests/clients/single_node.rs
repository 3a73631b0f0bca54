//! Starts a ring of one node.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::Result;
use groupcache_e2e::server::{self, Server};
use groupcache_e2e::settings;

/// Returns the node with this configuration and its data port, when it is ready.
pub(crate) fn start_node(config: &str) -> Result<(Server, SocketAddr)> {
    let program = settings::program("groupcache-node")?;
    let node = server::start_ring(&mut [Command::new(program)], config)?.remove(0);
    Ok((node.server, node.ports.data))
}
