//! The CPU time of all servers per operation: a cluster of node processes, and Redis Cluster with as many processes.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context;

use crate::compare::Bench;
use crate::compare::calls::Callers;
use crate::compare::connections::{Connections, requests};
use crate::compare::protocol::{Protocol, command};
use crate::compare::rounds::{self, SystemUnderTest, Workload};
use crate::compare::workloads::costs::servers::{ONE_COPY, READ_THROUGH, Servers, TWO_COPIES};
use crate::compare::workloads::wire::{CLIENTS, PIPELINE, REDIS};
use crate::keys;

pub(super) mod batches;
pub(super) mod forwarded;
mod nodes;
mod redis_cluster;
pub(super) mod scripts;
pub(crate) mod servers;
mod twemproxy;

const REDIS_CLUSTER: &str = "Redis Cluster";
const WITH_REPLICAS: &str = "Redis Cluster, replicas, WAIT 1";

/// Each client has one key for this much of a round's length. Short rounds then need little preparation.
const LENGTH_PER_KEY: Duration = Duration::from_millis(5);

/// The time limit for a pass over keys that must be complete.
const PASS_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Get,
    /// A unary gRPC call at a node, and a GET at Redis.
    GrpcGet,
    Set,
    PipelinedSet,
    Delete,
    Increment,
    IncrementOneKey,
}

/// The name in the table, the operation, and the group of its keys.
type Case = (&'static str, Operation, &'static str);

const CLUSTER_CASES: [Case; 6] = [
    ("GET through any node", Operation::Get, ONE_COPY),
    ("SET, 2 copies", Operation::Set, TWO_COPIES),
    ("DEL, 2 copies", Operation::Delete, TWO_COPIES),
    ("INCR, 2 copies", Operation::Increment, TWO_COPIES),
    ("INCR of one key, 2 copies", Operation::IncrementOneKey, TWO_COPIES),
    ("Broadcast Remove in a read-through group", Operation::Delete, READ_THROUGH),
];

const SINGLE_NODE_CASES: [Case; 2] = [
    ("Pipelined SET", Operation::PipelinedSet, ONE_COPY),
    ("Hit over unary gRPC", Operation::GrpcGet, keys::GROUP),
];

/// Measures the cases of clusters at each size, and then those of one node.
pub(super) fn measure(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let folder = bench.folder.path();
    for &size in &bench.settings.cluster_sizes {
        let nodes = nodes::start_each_build(bench, size)?;
        let primaries = redis_cluster::start(size, size, folder)?;
        let replicated = redis_cluster::start(size, size / 2, folder)?;
        for case in CLUSTER_CASES {
            let redis =
                if case.2 == TWO_COPIES { (WITH_REPLICAS, &replicated) } else { (REDIS_CLUSTER, &primaries) };
            done(compare(bench, case, &nodes, redis)?);
        }
    }
    let nodes = nodes::start_each_build(bench, 1)?;
    let redis = redis_cluster::standalone()?;
    for case in SINGLE_NODE_CASES {
        done(compare(bench, case, &nodes, (REDIS, &redis))?);
    }
    Ok(())
}

fn compare(
    bench: &Bench,
    case: Case,
    nodes: &[(&str, Servers)],
    redis: (&str, &Servers),
) -> anyhow::Result<Workload> {
    let (name, operation, group) = case;
    let keys_per_client = (bench.settings.length.div_duration_f64(LENGTH_PER_KEY) as usize).max(PIPELINE);
    let mut systems = Vec::new();
    for (name, servers) in nodes.iter().map(|(name, servers)| (*name, servers)).chain([redis]) {
        let load = Load { servers, group, keys_per_client };
        systems.push(load.system(name, operation, bench.settings.length)?);
    }
    let servers = match redis.1.processes.len() {
        1 => "1 server".to_owned(),
        count => format!("{count} servers"),
    };
    let name = format!("{name}, CPU time of {servers} (lower is better)");
    rounds::measure(&name, "µs", &mut systems, &[nodes::baseline_or(bench, redis.0)], bench.rounds())
}

/// The clients of one system under test, and their keys.
#[derive(Clone, Copy)]
struct Load<'a> {
    servers: &'a Servers,
    group: &'static str,
    keys_per_client: usize,
}

impl<'a> Load<'a> {
    fn system(
        self,
        name: &str,
        operation: Operation,
        length: Duration,
    ) -> anyhow::Result<SystemUnderTest<'a>> {
        let mut setters = self.connect(Operation::Set)?;
        if matches!(operation, Operation::Get | Operation::GrpcGet) {
            setters.pass(PASS_TIMEOUT, &mut [usize::MAX; CLIENTS])?;
        }
        let idle_share = self.servers.idle_share(length)?;
        if operation == Operation::GrpcGet
            && let Some(address) = self.servers.data_addresses.first()
        {
            let callers = Callers::grpc(*address, &self.indexes()?.collect::<Vec<_>>())?;
            let round = move |length| self.servers.cost(idle_share, || callers.get(CLIENTS, length));
            return Ok(SystemUnderTest { name: name.to_owned(), round: Box::new(round) });
        }
        let mut clients = self.connect(operation)?;
        let round = move |length| {
            // Only keys that exist are deleted: as many as could be set in one round.
            let mut counts = [usize::MAX; CLIENTS];
            if operation == Operation::Delete {
                setters.pass(length, &mut counts)?;
            }
            self.servers.cost(idle_share, || match operation {
                Operation::Delete => clients.pass(PASS_TIMEOUT, &mut counts),
                _ => clients.round(length),
            })
        };
        Ok(SystemUnderTest { name: name.to_owned(), round: Box::new(round) })
    }

    fn connect(self, operation: Operation) -> anyhow::Result<Connections> {
        let waits = self.servers.has_replicas;
        let (protocol, depth) = match operation {
            Operation::Get | Operation::GrpcGet => (Protocol::Redis, 1),
            Operation::PipelinedSet => (Protocol::RedisWrites { waits }, PIPELINE),
            _ => (Protocol::RedisWrites { waits }, 1),
        };
        let targets = self.keys_of_clients(operation)?.into_iter().map(|(address, indexes)| {
            let write =
                |indexes: &[u32]| indexes.iter().flat_map(|index| self.request(operation, *index)).collect();
            (address, requests(&indexes, depth, write))
        });
        Connections::connect(protocol, targets)
    }

    /// The server and the keys of each client. A node gets any keys, and a primary of Redis Cluster only its own.
    fn keys_of_clients(self, operation: Operation) -> anyhow::Result<Vec<(SocketAddr, Vec<u32>)>> {
        let addresses = &self.servers.addresses;
        if operation == Operation::IncrementOneKey {
            let primary = self.servers.primaries_of(&[self.key(operation, 0)])?.map(|primaries| primaries[0]);
            let address = |client: usize| addresses[primary.unwrap_or(client % addresses.len())];
            return Ok((0..CLIENTS).map(|client| (address(client), vec![0])).collect());
        }
        let indexes = self.indexes()?;
        let names: Vec<String> = indexes.clone().map(|index| self.key(operation, index)).collect();
        let primaries = self.servers.primaries_of(&names)?;
        let mut clients: Vec<_> =
            addresses.iter().cycle().take(CLIENTS).map(|at| (*at, Vec::new())).collect();
        for (at, index) in indexes.enumerate() {
            let server = primaries.as_ref().map_or(at % addresses.len(), |primaries| primaries[at]);
            let of_server = clients.iter_mut().skip(server).step_by(addresses.len());
            of_server.min_by_key(|(_, keys)| keys.len()).context("a server has no client")?.1.push(index);
        }
        Ok(clients)
    }

    fn indexes(self) -> anyhow::Result<Range<u32>> {
        Ok(0..u32::try_from(CLIENTS * self.keys_per_client)?)
    }

    fn key(self, operation: Operation, index: u32) -> String {
        let is_counter = matches!(operation, Operation::Increment | Operation::IncrementOneKey);
        let name = keys::name(index as usize);
        format!("{}:{}", self.group, if is_counter { name.replace("user", "hits") } else { name })
    }

    fn request(self, operation: Operation, index: u32) -> Vec<u8> {
        let key = self.key(operation, index);
        let mut request = match operation {
            Operation::Get | Operation::GrpcGet => return command(&["GET", &key]).into_bytes(),
            Operation::Set | Operation::PipelinedSet => Protocol::redis_set(&key, index as usize),
            Operation::Delete => command(&["DEL", &key]).into_bytes(),
            Operation::Increment | Operation::IncrementOneKey => command(&["INCR", &key]).into_bytes(),
        };
        if self.servers.has_replicas {
            request.extend(command(&["WAIT", "1", "30000"]).into_bytes());
        }
        request
    }
}
