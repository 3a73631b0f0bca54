//! Server processes that are measured together.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::compare::process::ChildProcess;
use crate::compare::protocol::command;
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
        let of_node = |admin: &SocketAddr| Ok(count_peer_calls(&http_get(*admin, "/metrics")?));
        let calls: anyhow::Result<f64> = self.admin_addresses.iter().map(of_node).sum();
        Ok(Some(calls?).filter(|_| !self.admin_addresses.is_empty()))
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

fn count_peer_calls(metrics: &str) -> f64 {
    let calls = metrics.lines().filter(|line| line.starts_with("groupcache_peer_requests_total{"));
    let calls = calls.filter(|line| !line.contains(r#"call="beat""#));
    calls.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

/// A blocking connection for the commands that set servers up.
pub(super) struct RedisClient(BufReader<TcpStream>);

impl RedisClient {
    pub(super) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        Ok(RedisClient(BufReader::new(connect(address)?)))
    }

    /// The text of the reply, which must be a string or a number.
    pub(super) fn ask(&mut self, words: &[&str]) -> anyhow::Result<String> {
        self.0.get_mut().write_all(command(words).as_bytes())?;
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let (kind, text) = line.trim_end().split_at_checked(1).context("a server has closed a connection")?;
        ensure!(kind != "-", "{}: {text}", words.join(" "));
        if kind != "$" {
            return Ok(text.to_owned());
        }
        let mut bytes = vec![0; text.parse::<usize>()? + "\r\n".len()];
        self.0.read_exact(&mut bytes)?;
        Ok(String::from_utf8(bytes)?.trim_end().to_owned())
    }
}

/// The whole response, which must have status 200.
pub(crate) fn http_get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = connect(address)?;
    let mut response = String::new();
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut response)?;
    ensure!(response.split(' ').nth(1) == Some("200"), "GET {path} at {address}: {response}");
    Ok(response)
}

pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<TcpStream> {
    let stream = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Repeats a step until it succeeds. Returns its last error after a timeout.
pub(crate) fn retry<T>(mut step: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        match step() {
            Err(_) if started.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(50)),
            result => return result,
        }
    }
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
        assert_eq!(count_peer_calls(metrics), 7.0);
    }
}
