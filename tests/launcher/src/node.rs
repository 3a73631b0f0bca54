//! The ports and flags of node processes.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;

use crate::ports;

/// Where a node listens.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// For HTTP and gRPC clients.
    pub data: SocketAddr,
    /// For other nodes.
    pub cluster: SocketAddr,
    /// For probes and metrics.
    pub admin: SocketAddr,
    /// For Redis clients.
    pub redis: SocketAddr,
}

impl Ports {
    /// Free ports on loopback.
    ///
    /// # Errors
    /// When there are none left.
    pub fn free() -> Result<Self> {
        let free = ports::free(4)?;
        Ok(Self { data: free[0], cluster: free[1], admin: free[2], redis: free[3] })
    }

    /// The flags of a node on these ports, except for how it finds the other members.
    #[must_use]
    pub fn flags(&self, name: &str, config: &Path) -> Vec<String> {
        vec![
            format!("--name={name}"),
            format!("--config={}", config.display()),
            format!("--data-address={}", self.data),
            format!("--cluster-address={}", self.cluster),
            format!("--admin-address={}", self.admin),
            format!("--redis-address={}", self.redis),
        ]
    }
}

/// The flags of the node at `index` of a static membership. Its name is `node-INDEX`.
#[must_use]
pub fn member_flags(ring: &[Ports], index: usize, config: &Path) -> Vec<String> {
    let members: Vec<String> =
        ring.iter().enumerate().map(|(index, ports)| format!("node-{index}={}", ports.cluster)).collect();
    let mut flags = ring[index].flags(&format!("node-{index}"), config);
    flags.push(format!("--members={}", members.join(",")));
    flags
}
