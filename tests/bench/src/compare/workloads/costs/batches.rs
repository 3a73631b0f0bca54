//! Batch reads through any node of a read-through group without hot copies, beside twemproxy.

use std::net::SocketAddr;

use crate::compare::Bench;
use crate::compare::calls::Callers;
use crate::compare::connections::{self, Connections, requests};
use crate::compare::protocol::Protocol;
use crate::compare::rounds::{self, SystemUnderTest, Workload};
use crate::compare::workloads::costs::servers::{Servers, retry};
use crate::compare::workloads::costs::{nodes, twemproxy};

const TWEMPROXY: &str = "twemproxy and Redis, MGET";

/// The keys of a batch, and likewise the SETs that are sent together.
const BATCH: usize = 100;
const CLIENTS: usize = 12;
const KEYS: u32 = 48_000;

/// The CPU time of all servers per key, at each cluster size.
pub(in crate::compare::workloads) fn measure(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    let indexes: Vec<u32> = (0..KEYS).collect();
    for &size in &bench.settings.cluster_sizes {
        let folder = tempfile::tempdir()?;
        let builds = nodes::start_each_build(bench, size)?;
        let proxies = twemproxy::start(size, folder.path())?;
        let mut systems = Vec::new();
        for (name, servers) in &builds {
            store(servers.addresses[0], &indexes)?;
            let idle_share = servers.idle_share(bench.settings.length)?;
            systems.push(mget(format!("{name}, MGET"), servers, idle_share, &indexes)?);
            let callers = Callers::grpc_to_each(&servers.data_addresses, &indexes)?;
            let round = move |length| servers.cost(idle_share, || callers.get_many(CLIENTS, length, BATCH));
            systems.push(SystemUnderTest { name: format!("{name}, gRPC GetMany"), round: Box::new(round) });
        }
        store(proxies.addresses[0], &indexes)?;
        systems.push(mget(
            TWEMPROXY.to_owned(),
            &proxies,
            proxies.idle_share(bench.settings.length)?,
            &indexes,
        )?);
        let name =
            format!("Batch of {BATCH} keys through any of {size} nodes, CPU time per key (lower is better)");
        done(rounds::measure(&name, "µs", &mut systems, &[TWEMPROXY], bench.rounds())?);
    }
    Ok(())
}

fn store(address: SocketAddr, indexes: &[u32]) -> anyhow::Result<()> {
    for indexes in indexes.chunks(BATCH) {
        retry(|| connections::store_keys(Protocol::Redis, address, indexes))?;
    }
    Ok(())
}

/// The clients divide the keys and the servers.
fn mget<'a>(
    name: String,
    servers: &'a Servers,
    idle_share: f64,
    indexes: &[u32],
) -> anyhow::Result<SystemUnderTest<'a>> {
    let of_clients =
        indexes.chunks(indexes.len() / CLIENTS).map(|own| requests(own, BATCH, Protocol::redis_get_many));
    let targets = servers.addresses.iter().copied().cycle().zip(of_clients);
    let mut connections = Connections::connect(Protocol::Redis, targets)?;
    let round = move |length| servers.cost(idle_share, || connections.round(length));
    Ok(SystemUnderTest { name, round: Box::new(round) })
}
