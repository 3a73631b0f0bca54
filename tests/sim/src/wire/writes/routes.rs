//! The routes from a client to the nodes. Like a proxy, a route delivers what it has read even if its client is gone.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_client::resolve::{Resolve, ResolveError};
use groupcache_client::simulation::Host;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};
use turmoil::net::TcpStream;

use crate::shared::name;
use crate::wire::ports::DATA_PORT;

const BUFFER_BYTES: usize = 16 << 10;

/// The end of a connection reaches the node this long after its last data, so that a late write has time to run.
const LINGER: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) enum RouteFault {
    LateRequests(Duration),
    LateReplies(Duration),
}

/// One route to each node. The port of an address is the node's slot.
#[derive(Clone)]
pub(super) struct Routes(Vec<Arc<Route>>);

#[derive(Default)]
struct Route {
    fault: Mutex<Option<RouteFault>>,
    disconnected: Notify,
}

#[derive(Clone, Copy)]
enum Direction {
    ToNode,
    ToClient,
}

/// Data, and when it is delivered.
type Chunk = (Instant, Vec<u8>);

impl Routes {
    pub(super) fn new(nodes: usize) -> Self {
        Routes((0..nodes).map(|_| Arc::default()).collect())
    }

    /// The fault applies to the data that the route reads from now on.
    pub(super) fn set_fault(&self, node: usize, fault: Option<RouteFault>) {
        *self.0[node].fault.lock() = fault;
    }

    /// Closes the client's ends of its connections to a node.
    pub(super) fn disconnect_client(&self, node: usize) {
        self.0[node].disconnected.notify_waiters();
    }
}

impl Host for Routes {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>> {
        let node = usize::from(address.port());
        let route = Arc::clone(&self.0[node]);
        Box::pin(async move {
            let stream = TcpStream::connect((name(node), DATA_PORT)).await?;
            let (socket, pipe) = duplex(BUFFER_BYTES);
            tokio::spawn(route.serve(pipe, stream));
            Ok(socket)
        })
    }

    fn now(&self) -> Duration {
        turmoil::elapsed()
    }
}

impl Resolve for Routes {
    fn resolve(&self) -> BoxFuture<'_, Result<Vec<SocketAddr>, ResolveError>> {
        let addresses = (0..self.0.len()).map(|node| (Ipv4Addr::LOCALHOST, node as u16).into()).collect();
        Box::pin(async { Ok(addresses) })
    }
}

impl Route {
    async fn serve(self: Arc<Self>, client: DuplexStream, node: TcpStream) {
        let (from_client, to_client) = split(client);
        let (from_node, to_node) = split(node);
        let (requests, queued_requests) = mpsc::unbounded_channel();
        let (replies, queued_replies) = mpsc::unbounded_channel();
        tokio::spawn(Arc::clone(&self).read(from_node, Direction::ToClient, replies));
        tokio::spawn(async move {
            let mut to_node = deliver(queued_requests, to_node).await?;
            sleep(LINGER).await;
            to_node.shutdown().await
        });
        tokio::select! {
            biased;
            () = self.disconnected.notified() => {}
            () = Arc::clone(&self).read(from_client, Direction::ToNode, requests) => {}
            _ = deliver(queued_replies, to_client) => {}
        }
    }

    /// Reads to the end, even if nobody takes the data any more.
    async fn read(
        self: Arc<Self>,
        mut from: impl AsyncRead + Unpin,
        direction: Direction,
        queue: mpsc::UnboundedSender<Chunk>,
    ) {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = queue.send((Instant::now() + self.delay(direction), buffer[..length].to_vec()));
        }
    }

    fn delay(&self, direction: Direction) -> Duration {
        match (*self.fault.lock(), direction) {
            (Some(RouteFault::LateRequests(delay)), Direction::ToNode)
            | (Some(RouteFault::LateReplies(delay)), Direction::ToClient) => delay,
            _ => Duration::ZERO,
        }
    }
}

async fn deliver<W: AsyncWrite + Unpin>(
    mut queue: mpsc::UnboundedReceiver<Chunk>,
    mut to: W,
) -> io::Result<W> {
    while let Some((due, data)) = queue.recv().await {
        if due > Instant::now() {
            sleep_until(due).await;
        }
        to.write_all(&data).await?;
    }
    Ok(to)
}
