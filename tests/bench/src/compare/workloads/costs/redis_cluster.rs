//! Starts Redis Cluster, with or without replicas.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::ensure;

use crate::compare::process::free_ports;
use crate::compare::workloads::costs::servers::{RedisClient, SLOTS, Servers, retry};
use crate::compare::workloads::wire::start_empty_redis;

/// One redis-server that is not part of a cluster.
pub(super) fn standalone() -> anyhow::Result<Servers> {
    let server = start_empty_redis(&[])?;
    Ok(Servers { processes: vec![server.program], addresses: vec![server.address], ..Servers::default() })
}

/// Starts `count` processes. Those beyond the primaries are their replicas.
pub(super) fn start(count: usize, primaries: usize, folder: &Path) -> anyhow::Result<Servers> {
    let mut servers = Servers { has_slots: true, has_replicas: primaries < count, ..Servers::default() };
    let mut clients: Vec<RedisClient> = Vec::new();
    for at in 0..count {
        let bus = free_ports(1)?[0];
        let host = bus.ip().to_string();
        let bus_port = bus.port().to_string();
        let own_folder = folder.join(format!("redis-{count}-{primaries}-{at}"));
        std::fs::create_dir(&own_folder)?;
        let own_folder = own_folder.display().to_string();
        let flags = [
            ["--cluster-enabled", "yes"],
            ["--cluster-port", &bus_port],
            ["--cluster-announce-ip", &host],
            ["--repl-diskless-sync-delay", "0"],
            ["--dir", &own_folder],
        ];
        let server = start_empty_redis(flags.as_flattened())?;
        let mut client = RedisClient::connect(server.address)?;
        client.ask(&["CLUSTER", "SET-CONFIG-EPOCH", &(at + 1).to_string()])?;
        if at < primaries {
            let first_slot = |primary: usize| (primary * SLOTS).div_ceil(primaries);
            let [first, last] = [first_slot(at), first_slot(at + 1) - 1].map(|slot| slot.to_string());
            client.ask(&["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
            servers.addresses.push(server.address);
        }
        for earlier in &mut clients {
            earlier.ask(&["CLUSTER", "MEET", &host, &server.address.port().to_string(), &bus_port])?;
        }
        clients.push(client);
        servers.processes.push(server.program);
    }
    attach_replicas(&mut clients[primaries..], &servers.addresses)?;
    for client in &mut clients {
        wait_for(client, &["CLUSTER", "INFO"], "cluster_state:ok")?;
    }
    Ok(servers)
}

fn attach_replicas(replicas: &mut [RedisClient], primaries: &[SocketAddr]) -> anyhow::Result<()> {
    for (replica, primary) in replicas.iter_mut().zip(primaries.iter().cycle()) {
        let id = RedisClient::connect(*primary)?.ask(&["CLUSTER", "MYID"])?;
        retry(|| replica.ask(&["CLUSTER", "REPLICATE", &id]))?;
    }
    replicas
        .iter_mut()
        .try_for_each(|replica| wait_for(replica, &["INFO", "replication"], "master_link_status:up"))
}

fn wait_for(client: &mut RedisClient, words: &[&str], expected: &str) -> anyhow::Result<()> {
    retry(|| {
        let reply = client.ask(words)?;
        ensure!(reply.contains(expected), "Redis Cluster does not report {expected}: {reply}");
        Ok(())
    })
}
