//! The shared parts of a member, built and connected before its port is served.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use groupcache_cluster::settings::{NearCache, Settings};
use groupcache_group::direct::DirectTiming;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_tls::reloader::Reloader;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::certificates::certificates;
use crate::config::Config;
use crate::control::NodeControl;
use crate::join::PendingJoin;
use crate::join::gossip::{Gossip, GossipStats};
use crate::join::leader::LocalStatus;
use crate::membership::{Install, Membership, ThisProcess};
use crate::memory::Memory;
use crate::metrics::MemberMetrics;
use crate::peer_probes::PeerProbes;
use crate::peers::{PeerClient, PeerVersion};
use crate::pool_loan;
use crate::program::Program;
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_ports::accepting::Acceptor;
use groupcache_ports::listener::port::Port;
use groupcache_ports::listener::{self, Limits};
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::secured;
use groupcache_ports::serving::Endpoints;

/// Length of the queue of versions seen from peers. When it is full, versions are dropped; the peer's next call reports
/// them again.
const VERSION_QUEUE: usize = 16;

/// The shared parts of a member. Cheap to clone; clones share them.
#[derive(Clone)]
pub struct Parts {
    /// The groups that this member serves.
    pub groups: Arc<Groups>,
    /// The current snapshot.
    pub membership: Arc<Membership>,
    /// Answers requests about memberships.
    pub control: Arc<NodeControl>,
    /// The memory budget for responses of all ports.
    pub outgoing: Outgoing,
    /// The certificates of the cluster port; `None`: it does not use TLS.
    pub certificates: Option<Reloader>,
    /// What this member counts.
    pub metrics: MemberMetrics,
    /// Statistics of the gossip; `None` without `--join`.
    pub gossip: Option<GossipStats>,
    pub(crate) probes: Arc<PeerProbes>,
}

impl Parts {
    /// Starts serving on a bound port.
    #[must_use]
    pub fn serve(&self, acceptor: Box<dyn Acceptor>, endpoints: Endpoints, limits: Limits) -> Port {
        let outgoing = self.outgoing.clone();
        let metrics = self.metrics.connections.clone();
        Port::open(|end| listener::serve(acceptor, endpoints, limits, end, outgoing, metrics))
    }
}

/// How other members identify and reach this process.
pub(crate) struct ProcessIdentity {
    me: ThisProcess,
    /// Host and port at which others reach the cluster port; empty: the address in their membership is used.
    address: String,
    certificates: Option<Reloader>,
    pending_join: Option<PendingJoin>,
}

impl ProcessIdentity {
    /// Determines the identity of the process whose cluster port is bound to `cluster`.
    ///
    /// # Errors
    /// If the certificates are invalid, or the process has no address that others can call.
    pub(crate) async fn new(config: &Config, cluster: SocketAddr) -> anyhow::Result<Self> {
        let Some(join) = &config.join else {
            let certificates = match &config.fixed_key {
                Some(key) => Some(Reloader::new(key.node_credentials()?)),
                None => certificates(config.tls_dir.as_deref())?,
            };
            return Ok(ProcessIdentity {
                me: ThisProcess::new(&config.name, &config.pod_uid),
                address: announced_address(config, cluster),
                certificates,
                pending_join: None,
            });
        };
        let pending_join =
            PendingJoin::prepare(join, &config.name, cluster, config.advertise.as_deref()).await?;
        Ok(ProcessIdentity {
            // A restarted process has lost its memberships, so it counts as a new member: its uid is new, too.
            me: ThisProcess::new(&config.name, &pending_join.process.uid()),
            address: pending_join.process.address.to_string(),
            certificates: Some(pending_join.credentials.clone()),
            pending_join: Some(pending_join),
        })
    }
}

/// The address that the node announces to other members. With a static membership the others take it from their own
/// list.
fn announced_address(config: &Config, cluster: SocketAddr) -> String {
    let bound = || (config.fixed.is_none() && !cluster.ip().is_unspecified()).then(|| cluster.to_string());
    config.advertise.clone().or_else(bound).unwrap_or_default()
}

/// Builds the parts, the gossip (with `--join`), and the queue of versions seen from peers.
pub(crate) fn build(
    config: &Config,
    ProcessIdentity { me, address, certificates, pending_join }: ProcessIdentity,
    program: Arc<dyn Program>,
    metrics: MemberMetrics,
    background: &mut JoinSet<()>,
) -> (Parts, Option<Gossip>, mpsc::Receiver<PeerVersion>) {
    let clock = program.clock();
    let (version_sender, versions) = mpsc::channel(VERSION_QUEUE);
    let account = program.memory_account(&config.memory);
    let peers = PeerClient::new(
        Arc::clone(&me.name),
        me.boot,
        secured::dialer(certificates.as_ref()),
        config.idle_timeout,
        version_sender.clone(),
        metrics.peers.clone(),
        clock.clone(),
    );
    let peers = Arc::new(peers.with_memory(account.clone()));
    let all_peers = program.peers(Arc::clone(&peers), clock.clone());
    let groups = Arc::new(Groups::new(all_peers, Leases::new(clock)).with_memory(account.clone()));
    // Nodes with different static lists share no voters, who could tell them of each other's restrictions.
    if config.fixed.is_none() {
        groups.leases().enable_direct_writes(DirectTiming::default());
    }
    groups.roles().set_machine(&config.machine);
    let working = account.working.clone();
    let outgoing = Outgoing::of(account, config.memory.connection_share());
    if config.memory.fills_container() {
        working.cover_sockets();
    }
    background.spawn(pool_loan::adjust_forever(Arc::clone(groups.pool()), working.clone()));
    let install =
        installer(Arc::clone(&groups), Arc::clone(&peers), Arc::clone(&program), config.memory, working);
    // A static membership comes from this node's own flags and is not signed.
    let signers = certificates.clone().filter(|_| config.fixed.is_none());
    let membership = Membership::new(me, config.memory.groups, metrics.snapshots.clone(), install);
    let membership = Arc::new(membership.signed_for(signers));
    let control = NodeControl::new(
        Arc::clone(&membership),
        Arc::clone(&peers),
        version_sender,
        address,
        certificates.clone(),
        program,
        Arc::clone(&groups),
    );
    let probes = Arc::<PeerProbes>::default();
    background.spawn(Arc::clone(&probes).run(Arc::clone(&membership), Arc::clone(&peers)));
    let control = control.with_probes(Arc::clone(&probes));
    let (control, gossip) = match pending_join {
        Some(pending_join) => {
            start_gossip(config, pending_join, control, peers, (&membership, &groups), background)
        }
        None => (control, None),
    };
    let parts = Parts {
        groups,
        membership,
        control: Arc::new(control),
        outgoing,
        certificates,
        metrics,
        gossip: gossip.as_ref().map(Gossip::stats),
        probes,
    };
    (parts, gossip, versions)
}

/// Returns the function that applies adopted snapshots. It configures the groups before the view: a node that owns keys
/// must know their groups.
fn installer(
    groups: Arc<Groups>,
    peers: Arc<PeerClient>,
    program: Arc<dyn Program>,
    memory: Memory,
    working: WorkingMemory,
) -> Install {
    let workers = Handle::current().metrics().num_workers();
    working.set_limit(memory.working(&[memory.groups], workers));
    Box::new(move |configuration, view| {
        peers.agreement().set_membership(&view, &configuration);
        let bounds = (configuration.staleness_bound, configuration.longest_bound);
        groups.pool().prepare(configuration.pool.clone());
        let configured = program.configure(configuration, &view);
        groups.leases().set_bounds(bounds.0, bounds.1);
        let max_size = |group: &Settings| {
            if groups.pool().contains(&group.name) { memory.groups } else { group.max_bytes }
        };
        let sizes: Vec<u64> = configured.iter().map(|(group, _)| max_size(group)).collect();
        groups.memory().tables.set_guaranteed(memory.tables(&sizes));
        let rest = memory.working(&sizes, workers);
        let lends = configured.iter().any(|(group, _)| group.near_cache == NearCache::Leased);
        let lending_bytes = if lends { memory.lending(rest) } else { 0 };
        groups.lender().set_budget(lending_bytes);
        working.set_limit(rest - lending_bytes);
        program.install(configured, &groups);
        peers.members(view.snapshot().members());
        groups.adopt(view);
    })
}

/// Starts gossip and leader election.
fn start_gossip(
    config: &Config,
    pending_join: PendingJoin,
    control: NodeControl,
    peers: Arc<PeerClient>,
    (membership, groups): (&Arc<Membership>, &Arc<Groups>),
    background: &mut JoinSet<()>,
) -> (NodeControl, Option<Gossip>) {
    let draining = Arc::<AtomicBool>::default();
    let groups = Arc::clone(groups);
    let is_draining = Arc::clone(&draining);
    let zone = config.zone.clone();
    let machine = config.machine.clone();
    let local_status = move || LocalStatus {
        serves: groups.leases().serves_now(),
        taking_over: groups.are_taking_over(),
        draining: is_draining.load(Ordering::Relaxed),
        zone: zone.clone(),
        machine: machine.clone(),
    };
    let (gossip, leader) =
        pending_join.start(Arc::clone(membership), peers, Box::new(local_status), background);
    (control.with_leader(draining, leader), Some(gossip))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: nodes on several hosts that call each other at 0.0.0.0.
    #[test]
    fn a_node_announces_no_address_that_others_cannot_call() {
        let any = "0.0.0.0:8081".parse().unwrap();
        let reachable = "10.0.0.1:8081".parse().unwrap();
        let bound = Config::local("a");
        assert_eq!(
            (announced_address(&bound, any), announced_address(&bound, reachable)),
            (String::new(), "10.0.0.1:8081".into())
        );
        let listed = Config { fixed: Some(Default::default()), ..bound };
        assert_eq!(
            (announced_address(&listed, any), announced_address(&listed, reachable)),
            (String::new(), String::new())
        );
        let advertised = Config { advertise: Some("cache-a:9".into()), ..listed };
        assert_eq!(announced_address(&advertised, any), "cache-a:9");
    }
}
