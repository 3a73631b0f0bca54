//! Gets at a node that does not own the key, and has to fetch the value from its owner.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use crate::compare::Bench;
use crate::compare::connections::{Connections, requests};
use crate::compare::process::{self, GoLibrary, GoRole, Process, free_ports};
use crate::compare::protocol::Protocol;
use crate::compare::rounds::{self, Reading, SystemUnderTest, Workload};
use crate::compare::workloads::wire::{redis_system, server_system, start_redis};
use crate::compare::workloads::{GO_GROUPCACHES, per_second};
use crate::driver::nodes;
use crate::keys;

/// The numbers of concurrent callers, each a workload.
const CALLERS: [usize; 4] = [1, 16, 64, 256];

/// The numbers of nodes in the measured clusters.
const CLUSTERS: [usize; 2] = [3, 50];
/// The number of clients of a cluster.
const CLIENTS: usize = 64;

/// The number of different Gets.
const REQUESTS: usize = 100_000;

/// The number of Gets for each pair of nodes before the rounds, so that all nodes are connected: a node connects to
/// another one when it first needs a key from it.
const WARM_UP_GETS: u64 = 3;

/// A process that gets keys, and the process that owns them.
struct Pair {
    name: &'static str,
    requester: Process,
    _owner: Process,
}

/// Starts `count` of the members, beginning with `first`, in one process.
fn start_members(keys: usize, first: usize, count: usize, members: &[SocketAddr]) -> anyhow::Result<Process> {
    let mut command = process::rust_driver()?;
    command.args(["nodes", &keys.to_string(), &first.to_string(), &count.to_string()]);
    Process::start(command.args(members.iter().map(ToString::to_string)))
}

/// Starts two processes with a Go library.
fn start_go_pair(
    keys: usize,
    program: &Path,
    library: GoLibrary,
    name: &'static str,
) -> anyhow::Result<Pair> {
    let [owner, requester] = free_ports(2)?[..] else { anyhow::bail!("two ports were not found") };
    let start = |role, addresses: &[SocketAddr]| {
        let mut command = process::go_driver(program, role, library, keys);
        Process::start(command.args(addresses.iter().map(ToString::to_string)))
    };
    Ok(Pair {
        name,
        _owner: start(GoRole::Owner, &[owner])?,
        requester: start(GoRole::Asker, &[requester, owner])?,
    })
}

/// One process gets keys that another process owns.
pub(super) fn gets(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let addresses = free_ports(2)?;
    let count = bench.settings.keys;
    let owner = start_members(count, 0, 1, &addresses)?;
    let mut pairs =
        vec![Pair { name: "this cache", requester: start_members(count, 1, 1, &addresses)?, _owner: owner }];
    for (library, name) in GO_GROUPCACHES {
        if let Some(program) = &bench.settings.go {
            pairs.push(start_go_pair(count, program, library, name)?);
        }
    }
    let redis = start_redis(bench)?;
    for callers in CALLERS {
        let systems = pairs.iter_mut().map(|Pair { name, requester, .. }| SystemUnderTest {
            name: (*name).to_owned(),
            round: Box::new(move |length| {
                Ok(Reading { value: per_second(requester.round(callers, length)?), ..Reading::default() })
            }),
        });
        let plural = if callers == 1 { "" } else { "s" };
        let name = format!("Get of a key owned by a peer, {callers} caller{plural}");
        let references = GO_GROUPCACHES.map(|(_, name)| name);
        let mut systems: Vec<_> = systems.collect();
        // With one caller, this shows the round-trip latency on this host.
        let redis = redis.as_ref().filter(|_| callers == 1);
        systems.extend(redis.map(|redis| redis_system(bench, redis, callers)).transpose()?);
        done(rounds::measure(&name, "requests/s", &mut systems, &references, bench.rounds())?);
    }
    Ok(())
}

/// Clusters with all nodes in one process. Clients get keys over HTTP from nodes that do not own them.
pub(super) fn clusters(bench: &Bench) -> anyhow::Result<Workload> {
    let protocol = Protocol::Http("/v1/groups/bench/keys/");
    let started = CLUSTERS.map(|count| {
        let addresses = free_ports(count)?;
        anyhow::Ok((
            count,
            start_members(bench.settings.keys, 0, count, &addresses)?,
            nodes::ring(&addresses),
        ))
    });
    let started = started.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    // Connects only after all clusters have started, because nodes close idle connections.
    let clusters = started.into_iter().map(|(count, cluster, ring)| {
        let owner = |index: &u32| (*index, ring.owner(keys::name(*index as usize).as_bytes()));
        let owned: Vec<(u32, Option<usize>)> = bench.order.iter().take(REQUESTS).map(owner).collect();
        let requests = (0..count).map(|node| {
            let others = owned.iter().filter(|(_, owner)| *owner != Some(node)).map(|(index, _)| *index);
            requests(&others.collect::<Vec<_>>(), 1, |indexes| protocol.gets(indexes))
        });
        let requests: Vec<_> = requests.collect();
        let target =
            |client: usize| (cluster.ready.data[client % count], Arc::clone(&requests[client % count]));
        let mut connections = Connections::connect(protocol, (0..CLIENTS).map(target))?;
        let mut gets = 0;
        let pairs = (count * count) as u64;
        while gets < pairs * WARM_UP_GETS {
            gets += connections.round(bench.settings.length)?.operations;
        }
        anyhow::Ok((count, cluster, connections))
    });
    let mut clusters = clusters.collect::<anyhow::Result<Vec<_>>>()?;
    let systems = clusters.iter_mut().map(|(count, cluster, connections)| {
        server_system(&format!("{count} nodes"), &cluster.program, |length| connections.round(length))
            .by_server_time()
    });
    let name = "CPU time of a forwarded Get, all nodes (lower is better)";
    let mut systems: Vec<_> = systems.collect();
    rounds::measure(name, "µs", &mut systems, &["3 nodes"], bench.rounds())
}
