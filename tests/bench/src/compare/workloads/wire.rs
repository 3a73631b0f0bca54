//! Gets over the network from one server: a node, golang/groupcache, redis-server and memcached.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::ValueEnum;

use crate::compare::Bench;
use crate::compare::calls::Callers;
use crate::compare::connections::{self, Connections, Request, requests};
use crate::compare::process::{self, ChildProcess, GoLibrary, GoRole, Process, free_ports};
use crate::compare::protocol::Protocol;
use crate::compare::rounds::{self, Reading, SystemUnderTest, Workload};
use crate::compare::workloads::{GOLANG, per_second};
use crate::driver::Round;
use crate::driver::alone::Library;

/// The number of clients. Each waits for a response before it sends the next request.
pub(super) const CLIENTS: usize = 64;

/// The pipeline depth, a common setting of redis-benchmark.
pub(super) const PIPELINE: usize = 16;

/// The number of keys in a Get of many keys.
const MANY: usize = 100;

pub(super) const REDIS: &str = "redis-server";
const MEMCACHED: &str = "memcached, native protocol";

/// A server and its address.
pub(super) struct Server {
    pub(super) program: ChildProcess,
    pub(super) address: SocketAddr,
}

/// Starts a node. Returns the address of its data port, which serves HTTP and gRPC, and of its Redis port.
pub(super) fn start_node(keys: usize, flags: &[&str]) -> anyhow::Result<(Process, SocketAddr, SocketAddr)> {
    let mut command = process::rust_driver()?;
    command.args(["nodes", &keys.to_string(), "0", "1"]).arg(free_ports(1)?[0].to_string());
    let node = Process::start(command.args(flags))?;
    let data = node.ready.data[0];
    let redis = node.ready.redis[0];
    Ok((node, data, redis))
}

/// Starts a server that consists only of a library that nodes use.
pub(super) fn start_alone(library: Library, keys: usize) -> anyhow::Result<(Process, SocketAddr)> {
    let mut command = process::rust_driver()?;
    let name = library.to_possible_value().context("a library without a name")?;
    let server = Process::start(command.args(["alone", name.get_name(), &keys.to_string()]))?;
    let address = server.ready.data[0];
    Ok((server, address))
}

/// Starts an empty redis-server with more arguments.
pub(super) fn start_empty_redis(arguments: &[&str]) -> anyhow::Result<Server> {
    let address = free_ports(1)?[0];
    let mut command = Command::new(REDIS);
    // Without saving to disk, as a cache.
    command.args(["--save", "", "--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
    Ok(Server { program: ChildProcess::start_server(command.args(arguments), address)?, address })
}

/// Starts a redis-server with all keys, unless other projects are left out.
pub(super) fn start_redis(bench: &Bench) -> anyhow::Result<Option<Server>> {
    let start = |_| {
        let server = start_empty_redis(&[])?;
        connections::store(Protocol::Redis, server.address, bench.settings.keys)?;
        Ok(server)
    };
    bench.settings.go.as_ref().map(start).transpose()
}

/// redis-server as a system under test, with this many clients that get single keys.
pub(super) fn redis_system<'a>(
    bench: &Bench,
    redis: &'a Server,
    clients: usize,
) -> anyhow::Result<SystemUnderTest<'a>> {
    let requests = requests(&bench.order, 1, |indexes| Protocol::Redis.gets(indexes));
    let mut connections = Connections::connect(Protocol::Redis, vec![(redis.address, requests); clients])?;
    Ok(server_system(REDIS, &redis.program, move |length| connections.round(length)))
}

fn start_memcached(keys: usize) -> anyhow::Result<Server> {
    let address = free_ports(1)?[0];
    let mut command = Command::new("memcached");
    // As root, memcached needs the name of a user.
    command.args(["-m", "1024", "-u", "root", "-l", &address.ip().to_string(), "-p"]);
    command.arg(address.port().to_string());
    let program = ChildProcess::start_server(&mut command, address)?;
    connections::store(Protocol::Memcached, address, keys)?;
    Ok(Server { program, address })
}

/// A system under test that consists of one server. `round` sends the Gets.
pub(super) fn server_system<'a>(
    name: &str,
    server: &'a ChildProcess,
    round: impl FnMut(Duration) -> anyhow::Result<Round> + 'a,
) -> SystemUnderTest<'a> {
    multi_server_system(name, vec![server], round)
}

/// A system under test that consists of several servers.
pub(super) fn multi_server_system<'a>(
    name: &str,
    servers: Vec<&'a ChildProcess>,
    mut round: impl FnMut(Duration) -> anyhow::Result<Round> + 'a,
) -> SystemUnderTest<'a> {
    let round = move |length| {
        let time = || servers.iter().map(|server| server.cpu_time()).sum::<anyhow::Result<f64>>();
        let before = time()?;
        let round = round(length)?;
        let micros_per_key = |seconds: f64| Some(seconds * 1e6 / round.operations as f64);
        let server = micros_per_key(time()? - before);
        let client = micros_per_key(round.cpu_seconds);
        Ok(Reading { value: per_second(round), server, client, peer_calls: None })
    };
    SystemUnderTest { name: name.to_owned(), round: Box::new(round) }
}

/// A system under test with a server that gets its requests over [`Connections`].
pub(super) fn protocol_system<'a>(
    name: &str,
    (server, address): (&'a ChildProcess, SocketAddr),
    protocol: Protocol,
    requests: &Arc<[Request]>,
) -> anyhow::Result<SystemUnderTest<'a>> {
    let targets = (0..CLIENTS).map(|_| (address, Arc::clone(requests)));
    let mut connections = Connections::connect(protocol, targets)?;
    Ok(server_system(name, server, move |length| connections.round(length)))
}

/// Gets of single keys.
pub(super) fn gets(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let (node, data, redis_port) = start_node(bench.settings.keys, &[])?;
    let redis = start_redis(bench)?;
    done(over_http(bench, (&node.program, data), redis.as_ref())?);
    let stores = redis.map(|redis| anyhow::Ok((redis, start_memcached(bench.settings.keys)?))).transpose()?;
    let pipelined = format!("Get over the Redis protocol, pipeline of {PIPELINE}");
    for (name, keys) in [("Get over the Redis protocol", 1), (&pipelined, PIPELINE)] {
        let requests = |protocol: Protocol| requests(&bench.order, keys, |indexes| protocol.gets(indexes));
        let redis_gets = requests(Protocol::Redis);
        let memcached_gets = requests(Protocol::Memcached);
        let node_port = (&node.program, redis_port);
        let mut systems =
            vec![protocol_system("this cache, Redis port", node_port, Protocol::Redis, &redis_gets)?];
        if let Some((redis, memcached)) = &stores {
            systems.push(protocol_system(
                REDIS,
                (&redis.program, redis.address),
                Protocol::Redis,
                &redis_gets,
            )?);
            let memcached = (&memcached.program, memcached.address);
            systems.push(protocol_system(MEMCACHED, memcached, Protocol::Memcached, &memcached_gets)?);
        }
        let name = format!("{name}, {CLIENTS} clients");
        done(rounds::measure(&name, "requests/s", &mut systems, &[REDIS], bench.rounds())?);
    }
    Ok(())
}

fn over_http(
    bench: &Bench,
    (node, data): (&ChildProcess, SocketAddr),
    redis: Option<&Server>,
) -> anyhow::Result<Workload> {
    let golang = bench.settings.go.as_ref().map(|program| {
        let address = free_ports(1)?[0];
        let mut command = process::go_driver(program, GoRole::Owner, GoLibrary::Golang, bench.settings.keys);
        anyhow::Ok((Process::start(command.arg(address.to_string()))?, address))
    });
    let golang = golang.transpose()?;
    let (tonic, tonic_address) = start_alone(Library::Tonic, bench.settings.keys)?;
    let (hyper, hyper_address) = start_alone(Library::Hyper, bench.settings.keys)?;
    let [grpc, tonic_grpc] = [data, tonic_address].map(|address| Callers::grpc(address, &bench.order));
    let grpc = grpc?;
    let tonic_grpc = tonic_grpc?;
    let client = Callers::rust_client(data, &bench.order)?;
    let single_gets =
        |protocol: Protocol| (protocol, requests(&bench.order, 1, |indexes| protocol.gets(indexes)));
    let (protocol, requests) = single_gets(Protocol::Http("/v1/groups/bench/keys/"));
    let mut systems = vec![
        protocol_system("this cache, HTTP", (node, data), protocol, &requests)?,
        protocol_system("hyper alone, HTTP", (&hyper.program, hyper_address), protocol, &requests)?,
        server_system("this cache, gRPC, one connection", node, |length| grpc.get(CLIENTS, length)),
        server_system("tonic alone, gRPC, one connection", &tonic.program, |length| {
            tonic_grpc.get(CLIENTS, length)
        }),
        server_system("this cache, Rust client", node, |length| client.get(CLIENTS, length)),
    ];
    if let Some((golang, address)) = &golang {
        let (protocol, requests) = single_gets(Protocol::Http("/_groupcache/bench/"));
        systems.push(protocol_system(GOLANG, (&golang.program, *address), protocol, &requests)?);
    }
    systems.extend(redis.map(|redis| redis_system(bench, redis, CLIENTS)).transpose()?);
    let name = format!("Get from a node, {CLIENTS} clients");
    rounds::measure(&name, "requests/s", &mut systems, &[GOLANG], bench.rounds())
}

/// Batched Gets.
pub(super) fn many(bench: &Bench) -> anyhow::Result<Workload> {
    let (node, data, redis_port) = start_node(bench.settings.keys, &[])?;
    let client = Callers::rust_client(data, &bench.order)?;
    let requests = requests(&bench.order, MANY, Protocol::redis_get_many);
    let redis = start_redis(bench)?;
    let system = |name, server| protocol_system(name, server, Protocol::Redis, &requests);
    let mut systems = vec![
        server_system("this cache, Rust client", &node.program, |length| {
            client.get_many(CLIENTS, length, MANY)
        }),
        system("this cache, MGET", (&node.program, redis_port))?,
    ];
    if let Some(redis) = &redis {
        systems.push(system("redis-server, MGET", (&redis.program, redis.address))?);
    }
    let name = format!("Get of {MANY} keys per batch, {CLIENTS} clients");
    rounds::measure(&name, "keys/s", &mut systems, &["redis-server, MGET"], bench.rounds())
}
