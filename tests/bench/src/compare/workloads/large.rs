//! Gets of large values over the Redis protocol, from one node and from redis-server.

use std::sync::Arc;

use crate::compare::Bench;
use crate::compare::connections::{self, Connections, requests};
use crate::compare::process::{self, Process, free_ports};
use crate::compare::protocol::Protocol;
use crate::compare::rounds::{self, Workload};
use crate::compare::workloads::wire::{REDIS, server_system, start_empty_redis};

const SIZES: [(&str, usize); 2] = [("100 KiB", 100 << 10), ("1 MiB", 1 << 20)];

const KEYS: u32 = 16;
const CLIENTS: usize = 16;

/// Measures the CPU time of the servers for each size.
pub(super) fn measure(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let member = free_ports(1)?[0].to_string();
    let node = Process::start(process::rust_driver()?.arg("without-loader").arg(member))?;
    let redis = bench.settings.go.as_ref().map(|_| start_empty_redis(&[])).transpose()?;
    let mut servers = vec![("this cache, Redis port", &node.program, node.ready.redis[0])];
    servers.extend(redis.as_ref().map(|redis| (REDIS, &redis.program, redis.address)));
    for (size, bytes) in SIZES {
        let protocol = Protocol::RedisLarge { bytes };
        let requests = requests(&Vec::from_iter(0..KEYS), 1, |indexes| protocol.gets(indexes));
        let mut systems = Vec::new();
        for (name, program, address) in &servers {
            connections::store(protocol, *address, KEYS as usize)?;
            let targets = (0..CLIENTS).map(|_| (*address, Arc::clone(&requests)));
            let mut connections = Connections::connect(protocol, targets)?;
            systems
                .push(server_system(name, program, move |length| connections.round(length)).by_server_time());
        }
        let name = format!("Get of {size} over the Redis protocol, server CPU time (lower is better)");
        done(rounds::measure(&name, "µs", &mut systems, &[REDIS], bench.rounds())?);
    }
    Ok(())
}
