//! A TCP proxy that simulates a network partition: while it is cut, bytes are dropped and connections stay open.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

/// How soon a quiet connection notices that the proxy was cut or restored.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A connection on this machine succeeds immediately, or not at all.
const CONNECT: Duration = Duration::from_secs(1);

/// Forwards connections to a port unless it is cut.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// The address of the proxy, to use instead of the port itself.
    pub address: SocketAddr,
    cut: Arc<AtomicBool>,
}

impl Proxy {
    /// A proxy to `port` that runs until the process ends.
    ///
    /// # Errors
    /// When no port is free for the proxy.
    pub fn to(port: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").context("opening a port for the proxy")?;
        let proxy = Self { address: listener.local_addr()?, cut: Arc::default() };
        let cut = Arc::clone(&proxy.cut);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let cut = Arc::clone(&cut);
                thread::spawn(move || serve(&client, port, &cut).ok());
            }
        });
        Ok(proxy)
    }

    /// Cuts the proxy: bytes in both directions are lost, and no connection ends.
    pub fn cut(&self) {
        self.cut.store(true, Ordering::SeqCst);
    }

    /// Restores the proxy. Connections from before or during the cut end; new ones work.
    pub fn restore(&self) {
        self.cut.store(false, Ordering::SeqCst);
    }
}

fn serve(client: &TcpStream, port: SocketAddr, cut: &Arc<AtomicBool>) -> Result<()> {
    // A connection that is made during the cut waits for its end, and is then closed.
    if cut.load(Ordering::SeqCst) {
        while cut.load(Ordering::SeqCst) {
            thread::sleep(POLL_INTERVAL);
        }
        return Ok(());
    }
    // If the node refuses the connection, so does the proxy.
    let server = TcpStream::connect_timeout(&port, CONNECT)?;
    let back = (server.try_clone()?, client.try_clone()?);
    let cut_back = Arc::clone(cut);
    thread::spawn(move || forward(&back.0, &back.1, &cut_back).ok());
    forward(client, &server, cut)
}

/// Forwards one direction until the connection ends, or until a cut is over.
fn forward(mut from: &TcpStream, mut to: &TcpStream, cut: &AtomicBool) -> Result<()> {
    from.set_read_timeout(Some(POLL_INTERVAL))?;
    to.set_nodelay(true)?;
    let mut bytes = vec![0; 64 * 1024];
    let mut was_cut = false;
    let end = loop {
        let read = from.read(&mut bytes);
        let is_cut = cut.load(Ordering::SeqCst);
        was_cut |= is_cut;
        if was_cut && !is_cut {
            break Ok(());
        }
        match read {
            Ok(0) if !was_cut => break Ok(()),
            Ok(read) if !was_cut => {
                if let Err(error) = to.write_all(&bytes[..read]) {
                    break Err(error);
                }
            }
            // Bytes that are sent during a cut are lost.
            Ok(_) => thread::sleep(POLL_INTERVAL),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) if was_cut => thread::sleep(POLL_INTERVAL),
            Err(error) => break Err(error),
        }
    };
    to.shutdown(Shutdown::Both).ok();
    from.shutdown(Shutdown::Both).ok();
    Ok(end?)
}
