//! Gets through any node of a read-through group without hot copies, beside Redis Cluster and twemproxy.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;
use std::{panic, thread};

use anyhow::{Context, ensure};
use tempfile::TempDir;

use crate::compare::Bench;
use crate::compare::connections::{self, Connections, requests};
use crate::compare::paced::PacedClients;
use crate::compare::protocol::{Protocol, redis_key};
use crate::compare::rounds::{self, Reading, SystemUnderTest, Workload};
use crate::compare::workloads::costs::servers::{Servers, retry};
use crate::compare::workloads::costs::{REDIS_CLUSTER, nodes, redis_cluster, twemproxy};
use crate::compare::workloads::wire::CLIENTS;
use crate::driver::timed;

const TWEMPROXY: &str = "twemproxy and Redis";

/// The keys with values of one size. A cluster holds several of these, so their indexes differ.
struct KeySet {
    size: &'static str,
    protocol: Protocol,
    indexes: Range<u32>,
    /// The SETs that are sent together.
    pipeline: usize,
}

const SMALL: KeySet = KeySet { size: "100 B", protocol: Protocol::Redis, indexes: 0..1_000, pipeline: 100 };

/// Each has 48 MiB, which is more than the CPU caches hold.
const LARGE: [KeySet; 2] = [large("100 KiB", 100 << 10, 1_000..1_480), large("1 MiB", 1 << 20, 2_000..2_048)];

const STREAMED: KeySet = large("8 MiB", 8 << 20, 3_000..3_012);

const fn large(size: &'static str, bytes: usize, indexes: Range<u32>) -> KeySet {
    KeySet { size, protocol: Protocol::RedisLarge { bytes }, indexes, pipeline: 1 }
}

/// The servers for large values, and the clients of each.
const LARGE_SERVERS: usize = 3;
const LARGE_CLIENTS: usize = 3;

/// The small Gets per second at each server, and the clients that share them.
const LOW_RATE: usize = 500;
const LOW_RATE_CLIENTS: usize = 2;

/// The streamed values per second at each server. The rate is fixed, or else a faster system would get more of them.
const STREAM_RATE: usize = 4;

/// A 99th percentile needs longer rounds.
const TAIL_LENGTH_FACTOR: u32 = 4;

/// Small Gets at each cluster size: as many as possible, and at a low rate.
pub(in crate::compare::workloads) fn small_values(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    for &size in &bench.settings.cluster_sizes {
        let clusters = Clusters::start(bench, size)?;
        clusters.store(&SMALL)?;
        done(cpu_time(&clusters, &SMALL, CLIENTS.div_ceil(size))?);
        let name = format!("Get through any of {size} nodes at {LOW_RATE}/s each");
        done(cpu_time_at_low_rate(&clusters, &name)?);
        done(median_latency(&clusters, &name)?);
    }
    Ok(())
}

/// Gets of large values, and what they do to the latency of small ones.
pub(in crate::compare::workloads) fn large_values(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    let clusters = Clusters::start(bench, LARGE_SERVERS)?;
    for keys in &LARGE {
        clusters.store(keys)?;
        done(cpu_time(&clusters, keys, LARGE_CLIENTS)?);
    }
    clusters.store(&SMALL)?;
    clusters.store(&STREAMED)?;
    done(tail_latency(&clusters)?);
    Ok(())
}

fn cpu_time(clusters: &Clusters<'_>, keys: &KeySet, clients: usize) -> anyhow::Result<Workload> {
    let name = format!("Get of {} through any of {} nodes, CPU time", keys.size, clusters.size);
    clusters.compare(&name, REDIS_CLUSTER, |servers, idle_share| {
        let mut targets = Vec::new();
        for (address, indexes) in keys_of_clients(servers, keys, clients)? {
            targets.push((address, requests(&indexes, 1, |indexes| keys.protocol.gets(indexes))));
        }
        let mut connections = Connections::connect(keys.protocol, targets)?;
        Ok(move |length| servers.cost(idle_share, || connections.round(length)))
    })
}

fn cpu_time_at_low_rate(clusters: &Clusters<'_>, name: &str) -> anyhow::Result<Workload> {
    clusters.compare(&format!("{name}, CPU time"), REDIS_CLUSTER, |servers, idle_share| {
        let mut clients = paced(servers, &SMALL, LOW_RATE_CLIENTS, LOW_RATE)?;
        Ok(move |length| {
            servers.cost(idle_share, || timed(length, |_| Ok(clients.round(length)?.len() as u64)))
        })
    })
}

fn median_latency(clusters: &Clusters<'_>, name: &str) -> anyhow::Result<Workload> {
    clusters.compare(&format!("{name}, median latency"), TWEMPROXY, |servers, _| {
        let mut clients = paced(servers, &SMALL, LOW_RATE_CLIENTS, LOW_RATE)?;
        Ok(move |length| Ok(percentile(&clients.round(length)?, 50)))
    })
}

fn tail_latency(clusters: &Clusters<'_>) -> anyhow::Result<Workload> {
    let name = format!(
        "Get through any of {} nodes beside a stream of {} values, p99 latency",
        clusters.size, STREAMED.size
    );
    clusters.compare(&name, TWEMPROXY, |servers, _| {
        let mut clients = paced(servers, &SMALL, LOW_RATE_CLIENTS, LOW_RATE)?;
        let mut stream = paced(servers, &STREAMED, 1, STREAM_RATE)?;
        Ok(move |length| p99_beside(&mut clients, &mut stream, length * TAIL_LENGTH_FACTOR))
    })
}

fn p99_beside(
    clients: &mut PacedClients,
    stream: &mut PacedClients,
    length: Duration,
) -> anyhow::Result<Reading> {
    thread::scope(|scope| {
        let streaming = scope.spawn(|| stream.round(length));
        let latencies = clients.round(length);
        streaming.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?;
        Ok(percentile(&latencies?, 99))
    })
}

fn percentile(sorted: &[Duration], percent: usize) -> Reading {
    Reading { value: sorted[sorted.len() * percent / 100].as_secs_f64() * 1e6, ..Reading::default() }
}

/// `clients` and `per_second` are for each server.
fn paced(
    servers: &Servers,
    keys: &KeySet,
    clients: usize,
    per_second: usize,
) -> anyhow::Result<PacedClients> {
    let targets = keys_of_clients(servers, keys, clients)?;
    PacedClients::connect(keys.protocol, targets, per_second * servers.addresses.len())
}

/// The clients of a server divide its keys, so that no Get joins another. A node or a proxy gets all keys, and a
/// primary of Redis Cluster only its own.
fn keys_of_clients(
    servers: &Servers,
    keys: &KeySet,
    clients: usize,
) -> anyhow::Result<Vec<(SocketAddr, Vec<u32>)>> {
    let names: Vec<String> = keys.indexes.clone().map(|index| redis_key(index as usize)).collect();
    let primaries = servers.primaries_of(&names)?;
    let mut targets = Vec::new();
    for client in 0..clients {
        for (server, address) in servers.addresses.iter().enumerate() {
            let mut served = Vec::new();
            for (at, index) in keys.indexes.clone().enumerate() {
                if primaries.as_ref().is_none_or(|primaries| primaries[at] == server) {
                    served.push(index);
                }
            }
            ensure!(served.len() >= clients, "a server has fewer keys than clients");
            targets.push((*address, served.into_iter().skip(client).step_by(clients).collect()));
        }
    }
    Ok(targets)
}

/// The systems under test, with the same number of servers.
struct Clusters<'a> {
    bench: &'a Bench,
    size: usize,
    all: Vec<Cluster>,
    _folder: TempDir,
}

struct Cluster {
    name: &'static str,
    servers: Servers,
    idle_share: f64,
}

impl<'a> Clusters<'a> {
    fn start(bench: &'a Bench, size: usize) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut started = nodes::start_each_build(bench, size)?;
        started.push((REDIS_CLUSTER, redis_cluster::start(size, size, folder.path())?));
        started.push((TWEMPROXY, twemproxy::start(size, folder.path())?));
        let mut all = Vec::new();
        for (name, servers) in started {
            // At a low rate this is much of the CPU time, so it is measured for longer than a round.
            let idle_share = servers.idle_share(bench.settings.length * 2)?;
            all.push(Cluster { name, servers, idle_share });
        }
        Ok(Clusters { bench, size, all, _folder: folder })
    }

    fn store(&self, keys: &KeySet) -> anyhow::Result<()> {
        for Cluster { name, servers, .. } in &self.all {
            let mut targets = keys_of_clients(servers, keys, 1)?;
            if !servers.has_slots {
                targets.truncate(1);
            }
            for (address, indexes) in targets {
                for indexes in indexes.chunks(keys.pipeline) {
                    retry(|| connections::store_keys(keys.protocol, address, indexes)).context(*name)?;
                }
            }
        }
        Ok(())
    }

    /// `connect` gets a cluster and its idle share, and returns its round. The ratios are to the baseline node, or
    /// without one to `reference`.
    fn compare<'s, R>(
        &'s self,
        name: &str,
        reference: &str,
        connect: impl Fn(&'s Servers, f64) -> anyhow::Result<R>,
    ) -> anyhow::Result<Workload>
    where
        R: FnMut(Duration) -> anyhow::Result<Reading> + 's,
    {
        let mut systems = Vec::new();
        for cluster in &self.all {
            let round = connect(&cluster.servers, cluster.idle_share).context(cluster.name)?;
            systems.push(SystemUnderTest { name: cluster.name.to_owned(), round: Box::new(round) });
        }
        let reference = nodes::baseline_or(self.bench, reference);
        let name = format!("{name} (lower is better)");
        rounds::measure(&name, "µs", &mut systems, &[reference], self.bench.rounds())
    }
}
