//! A load generator that sends Gets at a fixed rate, and measures their latency.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use std::{panic, thread};

use anyhow::{Context, ensure};

use crate::compare::protocol::Protocol;

/// How long a server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Connections that take turns. Each has a thread, because tokio's timers would send a millisecond's Gets at once.
pub(super) struct PacedClients {
    clients: Vec<PacedClient>,
    /// Between two Gets of any of the clients.
    interval: Duration,
}

struct PacedClient {
    stream: TcpStream,
    protocol: Protocol,
    indexes: Vec<u32>,
    next: usize,
    buffer: Vec<u8>,
}

impl PacedClients {
    /// Opens one connection for each pair of an address and its keys. `per_second` is the rate of all together.
    pub(super) fn connect(
        protocol: Protocol,
        targets: Vec<(SocketAddr, Vec<u32>)>,
        per_second: usize,
    ) -> anyhow::Result<Self> {
        let count = targets.len();
        let mut clients = Vec::new();
        for (at, (address, indexes)) in targets.into_iter().enumerate() {
            let stream = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            // Each starts at another key, so that they do not get the same keys at the same time.
            let next = at * indexes.len() / count;
            let buffer = vec![0; protocol.buffer_bytes()];
            clients.push(PacedClient { stream, protocol, indexes, next, buffer });
        }
        Ok(PacedClients { clients, interval: Duration::from_secs(1) / u32::try_from(per_second)? })
    }

    /// Sends the Gets that are due within this time. Returns their latencies, the shortest first.
    pub(super) fn round(&mut self, length: Duration) -> anyhow::Result<Vec<Duration>> {
        let period = self.interval * u32::try_from(self.clients.len())?;
        let gets = length.div_duration_f64(period).ceil() as usize;
        let mut first = Instant::now();
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for client in &mut self.clients {
                first += self.interval;
                threads.push(scope.spawn(move || client.run(first, period, gets)));
            }
            let mut latencies = Vec::new();
            for thread in threads {
                latencies.extend(thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?);
            }
            latencies.sort_unstable();
            Ok(latencies)
        })
    }
}

impl PacedClient {
    fn run(&mut self, first: Instant, period: Duration, gets: usize) -> anyhow::Result<Vec<Duration>> {
        let mut latencies = Vec::new();
        let mut due = first;
        // When the last reply would have come if this thread always woke in time.
        let mut answered = first;
        for _ in 0..gets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            // The wait for the previous reply counts. Otherwise a long pause of a server would delay only one Get.
            answered = answered.max(due) + self.get()?;
            latencies.push(answered - due);
            due += period;
        }
        Ok(latencies)
    }

    /// Returns the time from the request to the last byte of the reply.
    fn get(&mut self) -> anyhow::Result<Duration> {
        self.next = (self.next + 1) % self.indexes.len();
        let index = self.indexes[self.next];
        let request = self.protocol.gets(&[index]);
        let sent = Instant::now();
        self.stream.write_all(&request)?;
        let mut arrived = 0;
        loop {
            let more = self.stream.read(&mut self.buffer[arrived..])?;
            let latency = sent.elapsed();
            ensure!(more > 0, "a server has closed a connection");
            arrived += more;
            if let Some((value, _)) = self.protocol.value(&self.buffer[..arrived])? {
                let is_right = self.protocol.is_right(&self.buffer[value], index as usize);
                ensure!(is_right, "the value of key {index} is wrong");
                return Ok(latency);
            }
        }
    }
}
