//! A proxy that delays data, and still delivers what it has read when its client is gone.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

const BUFFER_BYTES: usize = 16 << 10;

/// The end of a connection arrives this long after its last data, so that a late request has time to run.
const LINGER: Duration = Duration::from_millis(200);

/// A running proxy.
#[derive(Clone, Debug)]
pub struct LateProxy {
    /// The address to use instead of the target's.
    pub address: SocketAddr,
    route: Arc<Mutex<Route>>,
}

/// How long data takes through the proxy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delays {
    /// From the client to the target.
    pub requests: Duration,
    /// From the target to the client.
    pub replies: Duration,
}

#[derive(Debug, Default)]
struct Route {
    delays: Delays,
    clients: Vec<Weak<TcpStream>>,
}

/// Data, and when it is delivered.
type Chunk = (Instant, Vec<u8>);

impl LateProxy {
    /// A proxy without delays.
    ///
    /// # Errors
    /// When no port is free.
    pub fn to(target: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = LateProxy { address: listener.local_addr()?, route: Arc::default() };
        let acceptor = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let proxy = acceptor.clone();
                // The client sees any error as the end of its connection.
                thread::spawn(move || proxy.serve(&Arc::new(client), target).ok());
            }
        });
        Ok(proxy)
    }

    /// Sets the delays of the data that the proxy reads from now on.
    pub fn set_delays(&self, delays: Delays) {
        self.lock().delays = delays;
    }

    /// Closes the clients' ends of all connections.
    pub fn disconnect_clients(&self) {
        for client in self.lock().clients.drain(..).filter_map(|client| client.upgrade()) {
            client.shutdown(Shutdown::Both).ok();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Route> {
        self.route.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, client: &Arc<TcpStream>, target: SocketAddr) -> io::Result<()> {
        let server = &TcpStream::connect(target)?;
        self.lock().clients.push(Arc::downgrade(client));
        let (requests, queued_requests) = mpsc::channel();
        let (replies, queued_replies) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(move || self.read(client, |delays| delays.requests, &requests));
            scope.spawn(move || self.read(server, |delays| delays.replies, &replies));
            scope.spawn(move || deliver(queued_replies, client, Duration::ZERO));
            deliver(queued_requests, server, LINGER)
        })
    }

    /// Reads to the end, even if nobody takes the data any more.
    fn read(&self, mut from: &TcpStream, delay: fn(Delays) -> Duration, queue: &Sender<Chunk>) {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            queue.send((Instant::now() + delay(self.lock().delays), buffer[..length].to_vec())).ok();
        }
    }
}

fn deliver(queue: Receiver<Chunk>, mut to: &TcpStream, linger: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    for (due, data) in queue {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        to.write_all(&data)?;
    }
    thread::sleep(linger);
    to.shutdown(Shutdown::Write)
}
