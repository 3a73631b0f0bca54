//! The host of an application: its clock, its resolver, and its connections over the simulated network.
//!
//! turmoil cannot pause a process. So an application has its own runtime, and reaches turmoil's sockets through pipes.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_client::resolve::{Resolve, ResolveError};
use groupcache_client::simulation::Host;
use parking_lot::Mutex;
use tokio::io::{DuplexStream, copy, duplex, split};
use tokio::sync::{Notify, mpsc};
use turmoil::net::TcpStream;

use crate::plan::NearMutation;
use crate::shared::{Shared, name};
use crate::wire::ports::DATA_PORT;

const SOCKET_BUFFER_BYTES: usize = 64 << 10;

/// A host, which outlives its processes.
pub(super) struct ClientHost {
    shared: Arc<Shared>,
    dials: mpsc::UnboundedSender<Dial>,
    /// The microseconds that its clock counts per millisecond.
    clock_rate: u64,
    /// The milliseconds that its clock has missed.
    missed: AtomicU64,
    /// An address leads to the node that is this many places after its own.
    shift: AtomicUsize,
    nodes: Mutex<BTreeSet<usize>>,
    links: Arc<HostLinks>,
}

#[derive(Default)]
struct HostLinks {
    /// The bits of the nodes to and from which nothing passes.
    held: Mutex<u16>,
    changed: Notify,
    closed: Notify,
}

/// A connection that an application has opened.
pub struct Dial {
    node: usize,
    pipe: DuplexStream,
    links: Arc<HostLinks>,
}

/// Resolves to all nodes that were ever started. The port of an address is the node's slot.
pub(super) struct Resolver(pub(super) Arc<ClientHost>);

impl ClientHost {
    pub(super) fn new(shared: Arc<Shared>, dials: mpsc::UnboundedSender<Dial>, clock_rate: u64) -> Self {
        ClientHost {
            shared,
            dials,
            clock_rate,
            missed: AtomicU64::new(0),
            shift: AtomicUsize::new(0),
            nodes: Mutex::default(),
            links: Arc::default(),
        }
    }

    pub(super) fn add_node(&self, node: usize) {
        self.nodes.lock().insert(node);
    }

    pub(super) fn hold(&self, nodes: u16) {
        if std::mem::replace(&mut *self.links.held.lock(), nodes) != nodes {
            self.links.changed.notify_waiters();
        }
    }

    pub(super) fn close_remote_ends(&self) {
        self.links.closed.notify_waiters();
    }

    pub(super) fn reroute(&self) {
        self.shift.fetch_add(1, Ordering::Relaxed);
        self.close_remote_ends();
    }

    fn node_at(&self, address: SocketAddr) -> usize {
        let nodes = self.nodes.lock();
        let place = nodes.range(..usize::from(address.port())).count() + self.shift.load(Ordering::Relaxed);
        *nodes.iter().cycle().nth(place).expect("the address was resolved")
    }

    pub(super) fn has_stopping_clock(&self) -> bool {
        self.shared.plan.near.is_some_and(|near| near.mutation == Some(NearMutation::ClockStops))
    }

    pub(super) fn resume_after(&self, milliseconds: u64) {
        if self.has_stopping_clock() {
            self.missed.fetch_add(milliseconds, Ordering::Relaxed);
        }
    }
}

impl Host for ClientHost {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>> {
        let (socket, pipe) = duplex(SOCKET_BUFFER_BYTES);
        let _ = self.dials.send(Dial { node: self.node_at(address), pipe, links: self.links.clone() });
        Box::pin(async { Ok(socket) })
    }

    fn now(&self) -> Duration {
        Duration::from_micros((self.shared.now() - self.missed.load(Ordering::Relaxed)) * self.clock_rate)
    }
}

impl Resolve for Resolver {
    fn resolve(&self) -> BoxFuture<'_, Result<Vec<SocketAddr>, ResolveError>> {
        let addresses =
            self.0.nodes.lock().iter().map(|node| (Ipv4Addr::LOCALHOST, *node as u16).into()).collect();
        Box::pin(async { Ok(addresses) })
    }
}

impl HostLinks {
    async fn wait_until_held_is(&self, expected: bool, node: usize) {
        while (*self.held.lock() & (1 << node) != 0) != expected {
            self.changed.notified().await;
        }
    }
}

/// Connects the applications' pipes to the nodes. It must run on a host of turmoil.
pub async fn connect_all(mut dials: mpsc::UnboundedReceiver<Dial>) {
    while let Some(Dial { node, mut pipe, links }) = dials.recv().await {
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = links.closed.notified() => {}
                () = forward_unless_held(node, &mut pipe, &links) => {}
            }
            // The application learns of the end only when the link works.
            links.wait_until_held_is(false, node).await;
        });
    }
}

async fn forward_unless_held(node: usize, pipe: &mut DuplexStream, links: &HostLinks) {
    let mut forwarding = pin!(forward(node, pipe));
    loop {
        tokio::select! {
            biased;
            () = links.wait_until_held_is(true, node) => links.wait_until_held_is(false, node).await,
            _ = &mut forwarding => return,
        }
    }
}

async fn forward(node: usize, pipe: &mut DuplexStream) -> io::Result<u64> {
    let (mut from_node, mut to_node) = split(TcpStream::connect((name(node), DATA_PORT)).await?);
    let (mut from_client, mut to_client) = split(pipe);
    tokio::select! {
        biased;
        end = copy(&mut from_node, &mut to_client) => end,
        end = copy(&mut from_client, &mut to_node) => end,
    }
}
