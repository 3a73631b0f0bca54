//! Synchronously replicated writes: three nodes, and redis-server with two replicas.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use anyhow::ensure;

use crate::compare::Bench;
use crate::compare::connections::{Connections, REQUESTS, requests};
use crate::compare::process::{self, Process, free_ports};
use crate::compare::protocol::{Protocol, command, redis_key};
use crate::compare::rounds::{self, Workload};
use crate::compare::workloads::wire::{CLIENTS, Server, multi_server_system, start_empty_redis};
use crate::keys;

const SERVERS: usize = 3;

const REDIS: &str = "redis-server, 2 replicas, WAIT 1";

/// Starts a redis-server with replicas, and waits until they are in sync. The first server is the primary.
fn start_replicated_redis(bench: &Bench) -> anyhow::Result<Vec<Server>> {
    let folder = bench.folder.path().display().to_string();
    // Start the replicas' initial sync without delay.
    let mut all = vec![start_empty_redis(&["--repl-diskless-sync-delay", "0"])?];
    let primary = all[0].address;
    let host = primary.ip().to_string();
    let port = primary.port().to_string();
    for number in 1..SERVERS {
        let file = format!("replica-{number}.rdb");
        all.push(start_empty_redis(&["--replicaof", &host, &port, "--dir", &folder, "--dbfilename", &file])?);
    }
    let mut stream = TcpStream::connect(primary)?;
    let mut reply = [0; 4];
    stream.write_all(command(&["WAIT", "2", "30000"]).as_bytes())?;
    stream.read_exact(&mut reply)?;
    ensure!(&reply == b":2\r\n", "the replicas of redis-server are not in sync");
    Ok(all)
}

/// Measures each command. The clients are spread over the nodes and rarely write the same key.
pub(super) fn measure(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let start = |flags: &[&str]| {
        let members = free_ports(SERVERS)?.into_iter().map(|address| address.to_string());
        Process::start(process::rust_driver()?.arg("without-loader").args(flags).args(members))
    };
    let nodes = [
        ("this cache, Owned, 2 replicas", start(&["--copies", "2"])?),
        ("this cache, Replicated", start(&[])?),
    ];
    let redis = bench.settings.go.as_ref().map(|_| start_replicated_redis(bench)).transpose()?;
    let mut clusters = Vec::from(
        nodes.each_ref().map(|(name, nodes)| (*name, vec![&nodes.program], nodes.ready.redis.clone(), false)),
    );
    if let Some(redis) = &redis {
        clusters.push((
            REDIS,
            redis.iter().map(|server| &server.program).collect(),
            vec![redis[0].address],
            true,
        ));
    }
    let value = "v".repeat(keys::VALUE_BYTES);
    let order = (0..).take(REQUESTS).collect::<Vec<u32>>();
    let commands: [(&str, &str, &[&str]); 3] =
        [("SET", "SET", &[&value]), ("INCR", "INCR", &[]), ("SET NX", "SET", &[&value, "NX", "PX", "10"])];
    for (number, (name, verb, arguments)) in commands.into_iter().enumerate() {
        let mut systems = Vec::new();
        for (name, programs, addresses, waits) in &clusters {
            let wait = if *waits { command(&["WAIT", "1", "30000"]) } else { String::new() };
            let requests = requests(&order, 1, |indexes| {
                // Each command has its own keys.
                let key = redis_key(number * REQUESTS + indexes[0] as usize);
                (command(&[&[verb, &key], arguments].concat()) + &wait).into_bytes()
            });
            let targets =
                addresses.iter().cycle().take(CLIENTS).map(|address| (*address, Arc::clone(&requests)));
            let mut connections = Connections::connect(Protocol::RedisWrites { waits: *waits }, targets)?;
            systems
                .push(multi_server_system(name, programs.clone(), move |length| connections.round(length)));
        }
        let name = format!("{name} at {SERVERS} servers, {CLIENTS} clients");
        done(rounds::measure(&name, "writes/s", &mut systems, &[REDIS], bench.rounds())?);
    }
    Ok(())
}
