//! Server processes that are measured together.

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::redis::{command, read_reply};
use groupcache_launcher::wait::Wait;

use crate::compare::process::ChildProcess;
use crate::compare::rounds::Reading;
use crate::driver::Round;

/// The groups of the nodes. For Redis they are prefixes of the keys.
pub(super) const ONE_COPY: &str = "one";
pub(super) const TWO_COPIES: &str = "two";
pub(super) const READ_THROUGH: &str = "loaded";

/// The hash slots of Redis Cluster.
pub(super) const SLOTS: usize = 16_384;

/// How long servers may take to become ready, or to answer.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A cluster of nodes, or of redis-servers with or without proxies.
#[derive(Debug, Default)]
pub(super) struct Servers {
    pub(super) processes: Vec<ChildProcess>,
    /// Where clients connect: the Redis ports of all nodes, the primaries of Redis, or the proxies.
    pub(super) addresses: Vec<SocketAddr>,
    /// The data ports of nodes.
    pub(super) data_addresses: Vec<SocketAddr>,
    /// The admin ports of nodes.
    pub(super) admin_addresses: Vec<SocketAddr>,
    /// Whether each address serves only an equal range of the hash slots.
    pub(super) has_slots: bool,
    /// Whether each write must be followed by a `WAIT`.
    pub(super) has_replicas: bool,
}

impl Servers {
    /// The CPU time that all processes have used, in seconds.
    pub(super) fn cpu_time(&self) -> anyhow::Result<f64> {
        self.processes.iter().map(ChildProcess::cpu_time_of_threads).sum()
    }

    /// The share of a core that the processes use without clients.
    pub(super) fn idle_share(&self, length: Duration) -> anyhow::Result<f64> {
        let before = self.cpu_time()?;
        let started = Instant::now();
        std::thread::sleep(length);
        Ok((self.cpu_time()? - before) / started.elapsed().as_secs_f64())
    }

    /// The CPU time for each operation of a round, less what the processes use when idle.
    pub(super) fn cost(
        &self,
        idle_share: f64,
        round: impl FnOnce() -> anyhow::Result<Round>,
    ) -> anyhow::Result<Reading> {
        let calls_before = self.peer_calls()?;
        let cpu_before = self.cpu_time()?;
        let round = round()?;
        let cpu = self.cpu_time()? - cpu_before - idle_share * round.seconds;
        let calls = self.peer_calls()?.zip(calls_before).map(|(after, before)| after - before);
        let per_operation = |total: f64| total / round.operations as f64;
        Ok(Reading {
            value: per_operation(cpu * 1e6),
            server: None,
            client: Some(per_operation(round.cpu_seconds * 1e6)),
            peer_calls: calls.map(per_operation),
        })
    }

    /// The calls that the nodes have made to each other, without heartbeats. `None` for Redis.
    fn peer_calls(&self) -> anyhow::Result<Option<f64>> {
        let metrics = Metrics::read(self.admin_addresses.iter().copied())?;
        Ok((!self.admin_addresses.is_empty()).then(|| count_peer_calls(&metrics)))
    }

    /// For each key, the index of the address that serves it. `None` if every address serves every key.
    pub(super) fn primaries_of(&self, keys: &[String]) -> anyhow::Result<Option<Vec<usize>>> {
        if !self.has_slots {
            return Ok(None);
        }
        let mut client = RedisClient::connect(self.addresses[0])?;
        let primary = |key: &String| {
            let slot: usize = client.ask(&["CLUSTER", "KEYSLOT", key])?.parse()?;
            Ok(slot * self.addresses.len() / SLOTS)
        };
        keys.iter().map(primary).collect::<anyhow::Result<_>>().map(Some)
    }
}

fn count_peer_calls(metrics: &Metrics) -> f64 {
    let calls = |labels: &[&str]| metrics.sum("groupcache_peer_requests_total", labels).unwrap_or_default();
    calls(&[]) - calls(&[r#"call="beat""#])
}

/// A blocking connection for the commands that set servers up.
pub(super) struct RedisClient(BufReader<TcpStream>);

impl RedisClient {
    pub(super) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        Ok(RedisClient(BufReader::new(connect(address)?)))
    }

    /// The text of the reply, which must be a string or a number.
    pub(super) fn ask(&mut self, words: &[&str]) -> anyhow::Result<String> {
        self.0.get_mut().write_all(&command(words))?;
        let reply = read_reply(&mut self.0)?;
        let (kind, text) = reply.split_at_checked(1).context("an empty reply")?;
        ensure!(kind != "-" && reply != "$-1", "{}: {text}", words.join(" "));
        Ok(text.trim_end().to_owned())
    }
}

pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<TcpStream> {
    let stream = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Repeats a step until it succeeds. Fails with its last error after a timeout.
pub(crate) fn retry<T>(step: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    Wait { limit: TIMEOUT, pause: Duration::from_millis(50) }.until("the servers", step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_and_other_metrics_do_not_count_as_peer_calls() {
        let metrics = r#"# TYPE groupcache_peer_requests counter
groupcache_peer_requests_total{call="purge",code="ok"} 5
groupcache_peer_requests_total{call="store",code="deadline"} 2
groupcache_peer_requests_total{call="beat",code="ok"} 100
groupcache_connections_total{port="redis"} 64
"#;
        assert_eq!(count_peer_calls(&Metrics::parse(metrics)), 7.0);
    }
}
