//! A TCP proxy that behaves like a Service: each new connection goes to the next ready node.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_proxy::Proxy;

use crate::http;

/// The interval of readiness checks. Kubernetes needs longer to update all hosts.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The data and the admin port of a node.
type Ports = [SocketAddr; 2];

/// A running proxy, until the process ends.
#[derive(Clone, Copy, Debug)]
pub struct Service {
    /// The address for clients.
    pub address: SocketAddr,
}

impl Service {
    /// Starts a Service for these nodes. Each has a data, cluster and admin port.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(nodes: &[[SocketAddr; 3]]) -> Result<Self> {
        let nodes: Vec<Ports> = nodes.iter().map(|[data, _, admin]| [*data, *admin]).collect();
        let ready = Arc::new(Mutex::new(ready(&nodes)));
        let updated = Arc::clone(&ready);
        thread::spawn(move || {
            loop {
                thread::sleep(CHECK_INTERVAL);
                let now = self::ready(&nodes);
                *updated.lock().unwrap_or_else(PoisonError::into_inner) = now;
            }
        });
        // Without a ready node the connection is accepted and closed; Kubernetes would refuse it.
        let proxy = Proxy::balancing(move |number| {
            let ready = ready.lock().unwrap_or_else(PoisonError::into_inner);
            ready.get(number % ready.len().max(1)).copied()
        });
        Ok(Self { address: proxy.context("opening a port for the Service")?.address })
    }
}

fn ready(nodes: &[Ports]) -> Vec<SocketAddr> {
    let is_ready = |[_, admin]: &&Ports| http::send("GET", *admin, "/readyz").is_ok_and(|a| a.status == 200);
    nodes.iter().filter(is_ready).map(|[data, _]| *data).collect()
}
