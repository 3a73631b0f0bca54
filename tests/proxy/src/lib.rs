//! A TCP proxy on loopback, with which tests count, hold and close connections.
//!
//! It runs on threads of its own until the process ends, so it works with and without an async runtime.

pub mod late;

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

const BUFFER_BYTES: usize = 64 << 10;

/// A running proxy. Its connections are numbered from 0.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// The address to use instead of the target's.
    pub address: SocketAddr,
    connections: Arc<Mutex<Connections>>,
    changed: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct Connections {
    accepted: usize,
    bytes: usize,
    held_from: Option<usize>,
    /// The client's side of each open connection, by its number.
    open: HashMap<usize, Arc<TcpStream>>,
}

impl Proxy {
    /// A proxy to one target.
    ///
    /// # Errors
    /// When no port is free.
    pub fn to(target: SocketAddr) -> io::Result<Self> {
        Self::balancing(move |_| Some(target))
    }

    /// A proxy that chooses a target for each connection, given its number. Without one, it closes the connection.
    ///
    /// # Errors
    /// When no port is free.
    pub fn balancing(choose: impl Fn(usize) -> Option<SocketAddr> + Send + 'static) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let proxy = Proxy { address, connections: Arc::default(), changed: Arc::default() };
        let acceptor = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten().map(Arc::new) {
                let number = acceptor.register(&client);
                let target = choose(number);
                let proxy = acceptor.clone();
                thread::spawn(move || {
                    if let Some(target) = target {
                        // The client sees any error as the end of its connection.
                        proxy.serve(number, &client, target).ok();
                    }
                    proxy.lock().open.remove(&number);
                });
            }
        });
        Ok(proxy)
    }

    /// The number of connections so far.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.lock().accepted
    }

    /// The bytes that were forwarded so far, in both directions.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Holds everything, even the end of a connection, on connections with this number or a higher one.
    pub fn hold_from(&self, number: usize) {
        self.lock().held_from = Some(number);
        self.changed.notify_all();
    }

    /// Forwards what was held, and what follows.
    pub fn release(&self) {
        self.lock().held_from = None;
        self.changed.notify_all();
    }

    /// Closes the open connections. What they held is lost.
    pub fn close_all(&self) {
        for (_, client) in self.lock().open.drain() {
            client.shutdown(Shutdown::Both).ok();
        }
        self.changed.notify_all();
    }

    /// Starts a network partition: nothing arrives, and no connection ends.
    pub fn cut(&self) {
        self.hold_from(0);
    }

    /// Ends a network partition. Connections from before or during it end; new ones work.
    pub fn restore(&self) {
        self.close_all();
        self.release();
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, client: &Arc<TcpStream>) -> usize {
        let mut connections = self.lock();
        let number = connections.accepted;
        connections.accepted += 1;
        connections.open.insert(number, Arc::clone(client));
        number
    }

    fn serve(&self, number: usize, client: &TcpStream, target: SocketAddr) -> io::Result<()> {
        self.wait_while_held(number)?;
        let server = TcpStream::connect(target)?;
        let forward = |from: &TcpStream, to: &TcpStream| {
            if self.copy(number, from, to).is_err() {
                from.shutdown(Shutdown::Both).ok();
                to.shutdown(Shutdown::Both).ok();
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| forward(&server, client));
            forward(client, &server);
        });
        Ok(())
    }

    /// Copies one direction of a connection, including its end.
    fn copy(&self, number: usize, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = from.read(&mut buffer);
            self.wait_while_held(number)?;
            match read? {
                0 => return to.shutdown(Shutdown::Write),
                length => {
                    self.lock().bytes += length;
                    to.write_all(&buffer[..length])?;
                }
            }
        }
    }

    /// Fails if the connection has been closed.
    fn wait_while_held(&self, number: usize) -> io::Result<()> {
        let mut connections = self.lock();
        while connections.open.contains_key(&number) {
            if connections.held_from.is_none_or(|first| number < first) {
                return Ok(());
            }
            connections = self.changed.wait(connections).unwrap_or_else(PoisonError::into_inner);
        }
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}
