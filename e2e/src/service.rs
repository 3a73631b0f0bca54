//! A TCP proxy that behaves like a Service: each new connection goes to the next ready node.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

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
        let listener = TcpListener::bind("127.0.0.1:0").context("opening a port for the Service")?;
        let address = listener.local_addr()?;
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
        thread::spawn(move || {
            for (number, client) in listener.incoming().flatten().enumerate() {
                let node = {
                    let ready = ready.lock().unwrap_or_else(PoisonError::into_inner);
                    ready.get(number % ready.len().max(1)).copied()
                };
                // Without a ready node the connection is accepted and closed; Kubernetes would refuse it.
                let Some(node) = node else { continue };
                thread::spawn(move || connect(&client, node).ok());
            }
        });
        Ok(Self { address })
    }
}

fn ready(nodes: &[Ports]) -> Vec<SocketAddr> {
    let is_ready = |[_, admin]: &&Ports| http::send("GET", *admin, "/readyz").is_ok_and(|a| a.status == 200);
    nodes.iter().filter(is_ready).map(|[data, _]| *data).collect()
}

fn connect(client: &TcpStream, node: SocketAddr) -> io::Result<()> {
    let node = TcpStream::connect(node)?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let back = (node.try_clone()?, client.try_clone()?);
    thread::spawn(move || forward(&back.0, &back.1));
    forward(client, &node);
    Ok(())
}

/// Forwards bytes in one direction, and the end of the connection.
fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let ended = io::copy(&mut from, &mut to);
    // This fails if the other end has closed already.
    to.shutdown(if ended.is_ok() { Shutdown::Write } else { Shutdown::Both }).ok();
}
