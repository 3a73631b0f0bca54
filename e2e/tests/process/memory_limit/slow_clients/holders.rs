//! The clients that hold memory. Each sends one request, and stays until it is cut off or stopped.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;
use groupcache_e2e::http2;
use groupcache_e2e::node::Node;
use groupcache_e2e::sized::SLOW_PREFIX;

use super::{GROUPS, LARGE_KEY, SMALL_KEY};

/// A slow client moves 200 KB/s.
const SLOW_BYTES: usize = 10_000;
const SLOW_PAUSE: Duration = Duration::from_millis(50);

/// A kind of client. The numbers are the sizes of its values.
#[derive(Clone, Copy, Debug)]
pub(super) enum Holder {
    HttpReader(Pace),
    RedisReader(Pace),
    StalledGrpcReader,
    HttpUpload(usize),
    RedisUpload(usize),
    /// It sends its Gets at full speed, and reads slowly.
    Pipeline,
    /// It never sends its EXEC.
    Transaction(usize),
    Idle,
    /// It waits for large values of a slow source.
    SlowSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Fast,
    Slow,
    Stalled,
}

/// What a client sends, how fast it does so, and how fast it reads.
struct Script {
    port: SocketAddr,
    request: Vec<u8>,
    sends: Pace,
    reads: Pace,
}

impl Holder {
    fn script(self, node: &Node, number: usize) -> Script {
        let group = GROUPS[0];
        let data = node.addresses()[0];
        let redis = node.redis();
        let reader =
            |port, request: String, reads| Script { port, request: request.into(), sends: Pace::Fast, reads };
        let upload = |port, request: String| Script {
            port,
            request: request.into(),
            sends: Pace::Slow,
            reads: Pace::Fast,
        };
        let head = |method, key: &str| {
            format!("{method} /v1/groups/{group}/keys/{key} HTTP/1.1\r\nhost: localhost\r\n")
        };
        let set = |bytes| {
            let name = format!("{group}:held");
            format!("*3\r\n$3\r\nSET\r\n${}\r\n{name}\r\n${bytes}\r\n{}\r\n", name.len(), "v".repeat(bytes))
        };
        match self {
            Holder::HttpReader(pace) => reader(data, head("GET", LARGE_KEY) + "\r\n", pace),
            Holder::RedisReader(pace) => reader(redis, format!("GET {group}:{LARGE_KEY}\r\n"), pace),
            Holder::StalledGrpcReader => {
                let request = http2::calls("Get", &http2::get(group, LARGE_KEY), 1);
                Script { port: data, request, sends: Pace::Fast, reads: Pace::Fast }
            }
            Holder::HttpUpload(bytes) => upload(
                data,
                format!("{}content-length: {bytes}\r\n\r\n{}", head("PUT", "held"), "v".repeat(bytes)),
            ),
            Holder::RedisUpload(bytes) => upload(redis, set(bytes)),
            Holder::Pipeline => {
                reader(redis, format!("GET {group}:{SMALL_KEY}\r\n").repeat(800_000), Pace::Slow)
            }
            Holder::Transaction(bytes) => reader(redis, format!("MULTI\r\n{}", set(bytes)), Pace::Fast),
            Holder::Idle => reader(redis, "PING\r\n".into(), Pace::Stalled),
            Holder::SlowSource => {
                let key = format!("{SLOW_PREFIX}100000-{number}");
                reader(data, head("GET", &key) + "\r\n", Pace::Fast)
            }
        }
    }
}

/// Running clients.
pub(super) struct Holders {
    streams: Vec<Arc<TcpStream>>,
    threads: Vec<JoinHandle<io::Result<()>>>,
}

impl Holders {
    pub(super) fn start(node: &Node, holder: Holder, count: usize) -> Result<Self> {
        let mut holders = Holders { streams: Vec::new(), threads: Vec::new() };
        for number in 0..count {
            let Script { port, request, sends, reads } = holder.script(node, number);
            let stream = Arc::new(TcpStream::connect(port)?);
            let sender = Arc::clone(&stream);
            holders.threads.push(thread::spawn(move || send(&sender, &request, sends)));
            if reads != Pace::Stalled {
                let reader = Arc::clone(&stream);
                holders.threads.push(thread::spawn(move || read(&reader, reads)));
            }
            holders.streams.push(stream);
        }
        Ok(holders)
    }

    /// Disconnects them, and returns their addresses.
    pub(super) fn stop(self) -> Vec<SocketAddr> {
        let addresses = self.streams.iter().filter_map(|stream| stream.local_addr().ok()).collect();
        // Both fail for a client that was cut off.
        self.streams.iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        self.threads.into_iter().for_each(|thread| drop(thread.join()));
        addresses
    }
}

fn send(mut stream: &TcpStream, request: &[u8], pace: Pace) -> io::Result<()> {
    for part in request.chunks(SLOW_BYTES) {
        stream.write_all(part)?;
        pause(pace);
    }
    Ok(())
}

fn read(mut stream: &TcpStream, pace: Pace) -> io::Result<()> {
    let mut part = vec![0; SLOW_BYTES];
    while stream.read(&mut part)? > 0 {
        pause(pace);
    }
    Ok(())
}

fn pause(pace: Pace) {
    if pace == Pace::Slow {
        // This sleep makes the client slow.
        thread::sleep(SLOW_PAUSE);
    }
}
