//! A node's process: its groups, and how it obtains memberships.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_ring::{Snapshot, Version};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

use crate::loader::SourceLoader;
use crate::messages::delivery::{Delivery, Reply, Request};
use crate::messages::outgoing::OutgoingCalls;
use crate::messages::peers::{MessagePeers, PeerCall};
use crate::network::Pod;
use crate::plan::GROUP;
use crate::shared::{Shared, name};

/// The number of announced versions that may wait to be fetched.
const ANNOUNCEMENTS: usize = 64;

/// The timeout for fetching a snapshot from a peer.
const PULL: Duration = Duration::from_secs(1);

/// A running process.
#[derive(Debug)]
pub struct Node {
    /// Its slot.
    pub me: usize,
    /// Its pod.
    pub pod: Pod,
    /// Its groups.
    pub groups: Arc<Groups>,
    /// Its clock.
    pub clock: Clock,
    /// The environment of the simulation.
    pub shared: Arc<Shared>,
    /// The links to the other nodes.
    pub delivery: Arc<Mutex<Delivery>>,
    /// The fetches that it is answering, by call.
    pub serving: Mutex<BTreeMap<u64, AbortHandle>>,
    /// The fetches and peeks that it has sent.
    pub outgoing: Arc<OutgoingCalls>,
    announcements: mpsc::Sender<(usize, Version)>,
}

impl Node {
    /// Starts the process. Call it inside the runtime that the process is to use.
    #[must_use]
    pub fn begin(
        shared: &Arc<Shared>,
        delivery: &Arc<Mutex<Delivery>>,
        pod: &Pod,
        clock: Clock,
    ) -> Arc<Self> {
        let me = pod.slot;
        shared.checker.lock().reasons().process_starts(me);
        let (announcements, receiver) = mpsc::channel(ANNOUNCEMENTS);
        let leases = Leases::new(clock.clone());
        leases.set_bounds(shared.plan.staleness(), shared.plan.staleness());
        let peers =
            MessagePeers::new(shared.clone(), delivery.clone(), me, clock.clone(), announcements.clone());
        let outgoing = peers.outgoing();
        let groups = Arc::new(Groups::new(Arc::new(peers), leases));
        let loading = if shared.plan.is_key_value {
            Loading::None
        } else {
            Loading::ByLoader(Arc::new(SourceLoader::new(shared.clone(), me)))
        };
        let eviction = shared.plan.full.map(|full| full.eviction).unwrap_or_default();
        groups.configure(vec![(Settings { eviction, ..shared.plan.settings() }, loading.clone())]);
        crate::direct::enable(shared, &groups, Arc::new(loading.into()), me);
        crate::compression::enable(shared, &groups, me);
        let serving = Mutex::default();
        let shared = shared.clone();
        let delivery = delivery.clone();
        let pod = pod.clone();
        let node =
            Arc::new(Node { me, pod, groups, clock, shared, delivery, serving, outgoing, announcements });
        // K4: a process starts with the last view of its pod.
        let last = node.pod.disk.lock().clone();
        if let Some(snapshot) = last {
            node.install(&snapshot);
        }
        tokio::spawn(heartbeats::renew_forever(node.groups.clone()));
        tokio::spawn(node.clone().catch_up_with(receiver));
        node
    }

    /// Its group.
    #[must_use]
    pub fn group(&self) -> Option<Arc<Group>> {
        self.groups.get(GROUP)
    }

    /// The version of its membership.
    #[must_use]
    pub fn version(&self) -> Version {
        self.groups.version()
    }

    /// Adopts a snapshot if it is newer than the current one.
    pub fn adopt(&self, snapshot: &Arc<Snapshot>) {
        if snapshot.version() <= self.version() {
            return;
        }
        // K4: the snapshot must be on disk before a peer can learn of it.
        *self.pod.disk.lock() = Some(snapshot.clone());
        self.install(snapshot);
        self.shared.note("adopts", self.me, snapshot.version().epoch, snapshot.version().sequence);
        self.shared.checker.lock().view_changed();
    }

    fn install(&self, snapshot: &Arc<Snapshot>) {
        let view = Arc::new(View::of_pod(name(self.me), &self.pod.uid, snapshot.clone()));
        self.shared.checker.lock().reasons().record_view(self.shared.now(), self.me, view.clone());
        self.groups.adopt(view);
    }

    /// Notes the version that a peer has sent. A newer one is fetched.
    pub fn note_version(&self, peer: usize, version: Version) {
        if version > self.version() {
            let _ = self.announcements.try_send((peer, version));
        }
    }

    async fn catch_up_with(self: Arc<Self>, mut receiver: mpsc::Receiver<(usize, Version)>) {
        while let Some((peer, version)) = receiver.recv().await {
            self.catch_up(peer, version, Instant::now() + PULL).await;
        }
    }

    /// Fetches and adopts the newer snapshot of a peer.
    pub async fn catch_up(&self, peer: usize, version: Version, until: Instant) {
        if version <= self.version() {
            return;
        }
        let mut call = PeerCall::send(&self.delivery, self.me, peer, self.version(), Request::Pull);
        if let Ok(Some(Reply::Snapshot(Some(snapshot)))) = timeout_at(until, call.answer()).await {
            self.adopt(&snapshot);
        }
    }
}
