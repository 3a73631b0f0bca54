//! A TCP proxy between two nodes. It counts connections, and tests can delay or close them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};

/// The value of `hold_from` while no connection is held.
const HOLD_NONE: usize = usize::MAX;

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    /// The number of connections so far.
    connections: Arc<AtomicUsize>,
    /// Connections with this number or a higher one are held.
    hold_from: watch::Sender<usize>,
    close_all: Arc<Notify>,
}

impl Proxy {
    pub(crate) async fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (hold_from, first_held) = watch::channel(HOLD_NONE);
        let proxy = Proxy {
            address: listener.local_addr().unwrap(),
            connections: Arc::default(),
            hold_from,
            close_all: Arc::default(),
        };
        let connections = Arc::clone(&proxy.connections);
        let close_all = Arc::clone(&proxy.close_all);
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let number = connections.fetch_add(1, Ordering::Relaxed);
                let close_all = Arc::clone(&close_all);
                let first_held = first_held.clone();
                tokio::spawn(async move {
                    let far = TcpStream::connect(target).await.unwrap();
                    let (near_in, near_out) = near.into_split();
                    let (far_in, far_out) = far.into_split();
                    tokio::select! {
                        () = forward(near_in, far_out, number, first_held.clone()) => {}
                        () = forward(far_in, near_out, number, first_held) => {}
                        () = close_all.notified() => {}
                    }
                });
            }
        });
        proxy
    }

    /// The number of connections so far.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Holds all bytes on connections with this number or a higher one, counted from 0.
    pub(crate) fn hold_from(&self, number: usize) {
        self.hold_from.send_replace(number);
    }

    /// Forwards the bytes of all connections again.
    pub(crate) fn release(&self) {
        self.hold_from.send_replace(HOLD_NONE);
    }

    pub(crate) fn close_all(&self) {
        self.close_all.notify_waiters();
    }
}

/// Forwards one direction of a connection.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    number: usize,
    mut first_held: watch::Receiver<usize>,
) {
    let mut piece = vec![0; 64 << 10];
    while let Ok(read @ 1..) = from.read(&mut piece).await {
        if first_held.wait_for(|first| number < *first).await.is_err()
            || to.write_all(&piece[..read]).await.is_err()
        {
            return;
        }
    }
}
