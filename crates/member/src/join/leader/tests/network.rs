//! A simulated network for processes with real gossip, leaders and memberships.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::join::gossip::Gossip;
use crate::join::gossip::cipher::Cipher;
use crate::join::gossip::network::Datagrams;
use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::Seeds;
use futures::future::{BoxFuture, join_all};
use groupcache_process::readiness::Readiness;
use groupcache_proto::cluster::{Caller, Configuration, FollowRequest, FollowResponse, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{PreviousMembership, Snapshot, State, Version};
use groupcache_tls::authority::Authority;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::join::leader::bootstrap::EarlierRing;
use crate::join::leader::client::LeaderClient;
use crate::join::leader::{Leader, LocalStatus, follow, readiness};
use crate::membership::{Membership, ThisProcess};
use crate::metrics::SnapshotMetrics;

const KEY: &[u8] = b"the key of this network";

/// A datagram and its sender.
type Datagram = (Vec<u8>, SocketAddr);

#[derive(Default)]
struct SharedNetwork {
    inboxes: HashMap<SocketAddr, mpsc::UnboundedSender<Datagram>>,
    leaders: HashMap<SocketAddr, (String, Arc<Leader>)>,
    /// These processes are partitioned from all others.
    cut_off: HashSet<SocketAddr>,
    /// This process answers no calls.
    stalled: Option<SocketAddr>,
    datagrams: u64,
    /// Every membership that any process has adopted, by ring and version. No version may have two contents.
    written: BTreeMap<(String, Version), Snapshot>,
}

/// The network, and its processes by port.
pub(super) struct Network {
    shared: Arc<Mutex<SharedNetwork>>,
    pub(super) nodes: BTreeMap<u16, Node>,
    pub(super) seeds: Seeds,
    /// The file with which processes start.
    pub(super) configuration: Option<Configuration>,
    random: StdRng,
    /// The zone and the machine of the processes that start next.
    pub(super) location: LocalStatus,
    authority: Authority,
    /// The last memberships of the processes that were killed, as in their files.
    ring_files: BTreeMap<u16, Snapshot>,
}

pub(super) struct Node {
    pub(super) process: Process,
    pub(super) membership: Arc<Membership>,
    gossip: Option<Gossip>,
    pub(super) readiness: Readiness,
    draining: Arc<AtomicBool>,
    _leader: AbortOnDropHandle<()>,
}

pub(super) fn at(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 1000 + port))
}

impl Network {
    /// Creates a network whose processes join from these ports.
    pub(super) fn new(seed: u64, join: &[u16]) -> Self {
        Network {
            shared: Arc::default(),
            nodes: BTreeMap::new(),
            seeds: join.iter().map(|port| at(*port)).collect(),
            configuration: None,
            location: LocalStatus::default(),
            random: StdRng::seed_from_u64(seed),
            authority: Authority::of_shared_key(KEY).unwrap(),
            ring_files: BTreeMap::new(),
        }
    }

    /// Starts a process, named after its port.
    pub(super) fn start(&mut self, port: u16) {
        self.start_as(&format!("n{port:03}"), port);
    }

    pub(super) fn start_as(&mut self, name: &str, port: u16) {
        let mut process = Process::new(name, at(port));
        process.id = self.random.random();
        let (sender, inbox) = mpsc::unbounded_channel();
        let interface = Interface {
            me: process.address,
            shared: Arc::clone(&self.shared),
            inbox: tokio::sync::Mutex::new(inbox),
        };
        let (_, seeds) = watch::channel(self.seeds.clone());
        let random = StdRng::seed_from_u64(self.random.random());
        let gossip = Gossip::start(process.clone(), Cipher::new(KEY), interface, seeds.clone(), random);
        let me = ThisProcess::new(&process.name, &process.uid());
        let membership = Membership::new(me, 1 << 30, SnapshotMetrics::default(), Box::new(|_, _| ()));
        let membership = Arc::new(membership);
        let client = SimulatedClient { me: process.clone(), shared: Arc::clone(&self.shared) };
        let shared = Arc::clone(&self.shared);
        let address = process.address;
        let draining = Arc::<AtomicBool>::default();
        let is_draining = Arc::clone(&draining);
        let location = self.location.clone();
        let local_status = Box::new(move || LocalStatus {
            serves: shared.lock().serves(address),
            draining: is_draining.load(Ordering::Relaxed),
            ..location.clone()
        });
        let earlier = self.ring_files.get(&port).cloned();
        let earlier = earlier.map(|snapshot| EarlierRing { snapshot, file: "key.ring".into() });
        let leader = Leader::new(
            process.clone(),
            Arc::clone(&membership),
            Arc::new(client),
            (gossip.alive(), seeds),
            self.authority.clone(),
            self.configuration.clone(),
            local_status,
        );
        let leader = Arc::new(leader.with_earlier_ring(earlier));
        {
            let mut shared = self.shared.lock();
            shared.inboxes.insert(process.address, sender);
            shared.leaders.insert(process.address, (process.name.clone(), Arc::clone(&leader)));
        }
        let readiness = Readiness::new();
        let in_ring = readiness.condition("ring", "starting");
        let running = tokio::spawn(async move {
            tokio::join!(leader.run(), readiness::update(&leader, in_ring));
        });
        let gossip = Some(gossip);
        let _leader = AbortOnDropHandle::new(running);
        let node = Node { process, membership, gossip, readiness, draining, _leader };
        self.nodes.insert(port, node);
    }

    /// Ends a process, as a crash would.
    pub(super) fn kill(&mut self, port: u16) {
        let ring = self.nodes.get(&port).and_then(|_| self.ring(port));
        self.ring_files.extend(ring.map(|ring| (port, ring)));
        let mut shared = self.shared.lock();
        shared.inboxes.remove(&at(port));
        shared.leaders.remove(&at(port));
        self.nodes.remove(&port);
    }

    /// Stops a process gracefully.
    pub(super) async fn leave(&mut self, port: u16) {
        self.nodes[&port].draining.store(true, Ordering::Relaxed);
        let leader = Arc::clone(&self.shared.lock().leaders[&at(port)].1);
        leader.wait_for_quorum_without_me().await;
        self.end_gossip(port).await;
        self.kill(port);
    }

    /// Waits until all processes are ready.
    pub(super) async fn is_ready(&self) {
        let all = self.nodes.values().map(|node| node.readiness.ready());
        let all = timeout(Duration::from_secs(60), join_all(all)).await;
        assert!(all.is_ok(), "{}", self.describe());
    }

    /// Stops a process from responding to calls, or resumes it. Its gossip continues.
    pub(super) fn stall(&mut self, port: Option<u16>) {
        self.shared.lock().stalled = port.map(at);
    }

    /// How many processes a ring waits for, by the metric of a process.
    pub(super) fn missing_processes(&self, port: u16) -> usize {
        readiness::missing_processes(&self.leader(port))
    }

    pub(super) fn leader(&self, port: u16) -> Arc<Leader> {
        Arc::clone(&self.shared.lock().leaders[&at(port)].1)
    }

    /// Ends the gossip of a process that continues to run.
    pub(super) async fn end_gossip(&mut self, port: u16) {
        let gossip = self.nodes.get_mut(&port).and_then(|node| node.gossip.take());
        gossip.expect("it takes part").leave().await;
    }

    /// Partitions these processes from all others. An empty list heals the network.
    pub(super) fn cut_off(&mut self, ports: &[u16]) {
        self.shared.lock().cut_off = ports.iter().map(|port| at(*port)).collect();
    }

    pub(super) fn datagrams(&self) -> u64 {
        self.shared.lock().datagrams
    }

    /// The current membership at a process. Also checks that no process had another one with the same version.
    pub(super) fn ring(&self, port: u16) -> Option<Snapshot> {
        let snapshot = self.nodes[&port].membership.in_force()?.view.snapshot().clone();
        let key = (snapshot.cluster_uid().to_owned(), snapshot.version());
        let mut shared = self.shared.lock();
        let known = shared.written.entry(key).or_insert_with(|| snapshot.clone());
        assert_eq!(*known, snapshot, "two memberships of one version");
        Some(snapshot)
    }

    /// Whether exactly these processes are the owners in one membership that all of them have adopted.
    pub(super) fn is_one_ring(&self, ports: impl IntoIterator<Item = u16>) -> bool {
        let ports: Vec<u16> = ports.into_iter().collect();
        let Some(first) = self.ring(ports[0]) else { return false };
        let owners: HashSet<String> = first.members().iter().map(|member| member.pod_uid.clone()).collect();
        let expected: HashSet<String> = ports.iter().map(|port| self.nodes[port].process.uid()).collect();
        let all_own = first.members().iter().all(|member| member.state == State::Active);
        all_own && owners == expected && ports.iter().all(|port| self.ring(*port).as_ref() == Some(&first))
    }

    /// Describes the state of each process, for error messages.
    fn describe(&self) -> String {
        let describe = |(port, node): (&u16, &Node)| {
            let epoch = self.shared.lock().leaders[&at(*port)].1.following.lock().epoch;
            let previous = |previous: &PreviousMembership| {
                let members = previous.members.iter().map(|member| {
                    format!("{}{}{}", member.name, &member.state.as_str()[..1], &member.pod_uid[..3])
                });
                let members = members.collect::<Vec<_>>().join(" ");
                format!("{} of {members}, voters {}", previous.version, previous.voters.join(" "))
            };
            let ring = self.ring(*port).map(|ring| {
                let previous_memberships: Vec<String> =
                    ring.previous_memberships().iter().map(previous).collect();
                format!(
                    "{} {}; before: {}",
                    ring.cluster_uid(),
                    previous(&ring.as_previous()),
                    previous_memberships.join("; ")
                )
            });
            let left = if node.membership.ring().is_none() { "left " } else { "" };
            let alive = self.shared.lock().leaders[&at(*port)].1.alive.borrow().len();
            format!("{port} {}: {alive} alive, epoch {epoch}, {left}{ring:?}", &node.process.uid()[..3])
        };
        self.nodes.iter().map(describe).collect::<Vec<_>>().join("\n")
    }

    /// Waits until no previous membership is in effect, so that the next process may stop.
    pub(super) async fn settles(&self, port: u16) {
        while self.ring(port).is_none_or(|ring| !ring.previous_memberships().is_empty()) {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until [`Network::is_one_ring`], and returns the duration.
    pub(super) async fn becomes_one_ring(&self, ports: impl IntoIterator<Item = u16> + Clone) -> Duration {
        let start = Instant::now();
        while !self.is_one_ring(ports.clone()) {
            assert!(start.elapsed() < Duration::from_secs(300), "{}", self.describe());
            sleep(Duration::from_millis(50)).await;
        }
        start.elapsed()
    }
}

/// The network interface of a process.
struct Interface {
    me: SocketAddr,
    shared: Arc<Mutex<SharedNetwork>>,
    inbox: tokio::sync::Mutex<mpsc::UnboundedReceiver<Datagram>>,
}

impl SharedNetwork {
    fn reaches(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.cut_off.contains(&from) == self.cut_off.contains(&to)
    }

    /// Whether a majority of the voters of this process's ring still belong to it, and reach the process.
    fn serves(&self, address: SocketAddr) -> bool {
        let ring = |leader: &Leader| Some(leader.membership.ring()?.view.snapshot().clone());
        let Some(mine) = self.leaders.get(&address).and_then(|(_, leader)| ring(leader)) else {
            return false;
        };
        let leases = self.leaders.iter().filter(|(voter, (name, leader))| {
            mine.voters().contains(name)
                && self.reaches(**voter, address)
                && ring(leader).is_some_and(|ring| ring.cluster_uid() == mine.cluster_uid())
        });
        leases.count() * 2 > mine.voters().len()
    }
}

impl Datagrams for Interface {
    async fn send(&self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let mut shared = self.shared.lock();
        shared.datagrams += 1;
        if shared.reaches(self.me, to)
            && let Some(inbox) = shared.inboxes.get(&to)
        {
            let _ = inbox.send((datagram.to_vec(), self.me));
        }
        Ok(())
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let received = self.inbox.lock().await.recv().await;
        let Some((datagram, from)) = received else { return std::future::pending().await };
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok((datagram.len(), from))
    }
}

/// The client of a process.
struct SimulatedClient {
    me: Process,
    shared: Arc<Mutex<SharedNetwork>>,
}

impl SimulatedClient {
    async fn call(&self, process: &Process) -> Option<Arc<Leader>> {
        sleep(Duration::from_millis(1)).await;
        let reached = {
            let shared = self.shared.lock();
            let leader = shared.leaders.get(&process.address).filter(|(name, _)| *name == process.name);
            leader
                .filter(|_| shared.reaches(self.me.address, process.address))
                .filter(|_| shared.stalled != Some(process.address))
                .map(|(_, leader)| Arc::clone(leader))
        };
        if reached.is_none() {
            sleep(Duration::from_millis(500)).await;
        }
        reached
    }
}

impl LeaderClient for SimulatedClient {
    fn follow<'a>(
        &'a self,
        process: &'a Process,
        request: FollowRequest,
    ) -> BoxFuture<'a, Option<FollowResponse>> {
        Box::pin(async move {
            let caller = Some(Caller { node: self.me.name.clone(), ..Caller::default() });
            let receiver = self.call(process).await?;
            Some(follow::handle(&receiver, FollowRequest { caller, ..request }))
        })
    }

    fn snapshot<'a>(&'a self, process: &'a Process) -> BoxFuture<'a, Option<SignedSnapshot>> {
        Box::pin(async move {
            let leader = self.call(process).await?;
            let in_force = leader.membership.in_force()?;
            convert::open(&in_force.signed).ok()?;
            Some(in_force.signed.clone())
        })
    }
}
