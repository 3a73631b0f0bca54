//! A node with the same components as the real binary, on the simulated network and with an in-process loader.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::Peers;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats, predecessor};
use groupcache_member::cluster;
use groupcache_member::cluster::control::Control;
use groupcache_member::control::NodeControl;
use groupcache_member::membership::{Install, Membership, ThisProcess};
use groupcache_member::metrics::MemberMetrics;
use groupcache_member::peers::{IdleTimeout, PeerClient};
use groupcache_member::program::OwnGroups;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::outgoing::Outgoing;
use groupcache_sources::loaders::guard::Guard;
use groupcache_sources::loaders::metrics::LoadMetrics;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::loader::SourceLoader;
use crate::network::CLUSTER_PORT;
use crate::network::{Pod, ProcessState};
use crate::shared::{Shared, name};
use crate::snapshot::to_wire;
use crate::wire::ports::{DATA_PORT, Port, dialer};

/// The number of announced versions that may wait to be fetched, as in the real node.
const ANNOUNCEMENTS: usize = 16;

/// The budget of groups, and of requests and answers in transit: more than a run needs.
const BYTES: u64 = 64 << 20;

/// The limit of connections and streams per port: more than a run needs.
const MAX_CONNECTIONS: usize = 1024;

/// The time between two updates of [`WireHost::state`].
const STATE_INTERVAL: Duration = Duration::from_millis(20);

/// The pod of a host, and the state of its process.
#[derive(Clone, Debug)]
pub struct WireHost {
    pod: Pod,
    /// A number that identifies the process; never 0.
    boot: u64,
    /// The state of the process at the last update.
    pub state: ProcessState,
}

impl WireHost {
    /// The host for the first process of a node.
    #[must_use]
    pub fn new(pod: &Pod) -> Self {
        WireHost { pod: pod.clone(), boot: (pod.slot as u64 + 1) << 32, state: ProcessState::default() }
    }

    /// Prepares the start of another process.
    pub fn restart(&mut self, pod: &Pod) {
        *self = WireHost { pod: pod.clone(), boot: self.boot + 1, state: ProcessState::default() };
    }
}

/// Runs a node until it is dropped.
///
/// # Errors
/// If a port is open already.
pub async fn run(shared: Arc<Shared>, host: Arc<Mutex<WireHost>>) -> turmoil::Result {
    let WireHost { pod, boot, .. } = host.lock().clone();
    let me = ThisProcess { name: Arc::from(name(pod.slot)), pod_uid: pod.uid.clone(), boot };
    let metrics = MemberMetrics::default();
    let (announcements, receiver) = mpsc::channel(ANNOUNCEMENTS);
    let clock = Clock::runtime();
    let peers = Arc::new(PeerClient::new(
        Arc::clone(&me.name),
        boot,
        dialer(),
        IdleTimeout::default(),
        announcements.clone(),
        metrics.peers.clone(),
        clock.clone(),
    ));
    let leases = Leases::new(clock);
    let groups = Arc::new(Groups::new(Arc::clone(&peers) as Arc<dyn Peers>, leases));
    if shared.plan.near.is_some() {
        groups.lender().set_budget(BYTES);
    }
    let loading = Arc::new(OnceLock::new());
    crate::direct::enable(&shared, &groups, Arc::clone(&loading), pod.slot);
    crate::compression::enable(&shared, &groups, pod.slot);
    let install = install(&groups, &peers, &shared, loading, pod.slot);
    let address = format!("{}:{CLUSTER_PORT}", me.name);
    let membership = Arc::new(Membership::new(me, BYTES, metrics.snapshots.clone(), install));
    // It is never asked for groups: `install` has the simulated source.
    let program = Arc::new(OwnGroups(Arc::new([])));
    let control = Arc::new(NodeControl::new(
        Arc::clone(&membership),
        peers,
        announcements,
        address,
        None,
        program,
        Arc::clone(&groups),
    ));

    // K4: a process starts with the last membership of its pod.
    let last = pod.disk.lock().clone();
    if let Some(last) = last {
        membership.offer(to_wire(&last, &shared.plan));
    }
    let serving = Arc::clone(&control) as Arc<dyn Control>;
    let go = Arc::default();
    let calls = Calls::new(Arc::clone(&groups), Incoming::new(BYTES), Access::open());
    let (data, _) = endpoints::data(&calls, serving, &go)?;
    let cluster = cluster::endpoints::of(Arc::clone(&groups), Arc::clone(&control) as Arc<dyn Control>);
    for (port, number, served) in [("data", DATA_PORT, data), ("cluster", CLUSTER_PORT, cluster)] {
        let limits = limits(port);
        let end = PortShutdown::default();
        let listener = Box::new(Port::open(number).await?);
        let outgoing = Outgoing::new(BYTES);
        tokio::spawn(listener::serve(listener, served, limits, end, outgoing, metrics.connections.clone()));
    }
    let catching_up = Arc::clone(&control);
    tokio::spawn(async move { catching_up.catch_up_with(receiver).await });
    tokio::spawn(async move { control.introduce().await });
    tokio::spawn(heartbeats::renew_forever(Arc::clone(&groups)));
    tokio::spawn(predecessor::rule_out(Arc::clone(&groups)));
    tokio::spawn(save_memberships(shared, pod, membership));
    loop {
        host.lock().state = ProcessState::of(&groups);
        sleep(STATE_INTERVAL).await;
    }
}

fn limits(port: &'static str) -> Limits {
    Limits {
        port,
        max_connections: MAX_CONNECTIONS,
        max_streams: MAX_CONNECTIONS as u32,
        max_age: None,
        spread: Duration::ZERO,
    }
}

/// Installs a snapshot as the real node does, but with the simulated source instead of its loaders.
fn install(
    groups: &Arc<Groups>,
    peers: &Arc<PeerClient>,
    shared: &Arc<Shared>,
    loading: Arc<OnceLock<Loading>>,
    slot: usize,
) -> Install {
    let groups = Arc::clone(groups);
    let peers = Arc::clone(peers);
    let loads = LoadMetrics::default();
    let shared = Arc::clone(shared);
    Box::new(move |checked, view| {
        groups.leases().set_bounds(checked.staleness_bound, checked.longest_bound);
        let configured = checked.groups.into_iter().filter_map(|(group, settings)| {
            let settings = settings?;
            let make = || {
                if shared.plan.has_getters() {
                    return Loading::by_callers(Arc::default());
                }
                let source = Box::new(SourceLoader::new(Arc::clone(&shared), slot));
                Loading::ByLoader(Arc::new(Guard::new(source, &group.name, &settings, &loads)))
            };
            let loading = loading.get_or_init(make).clone();
            Some((crate::direct::scheduled(&shared, slot, group), loading))
        });
        if shared.plan.is_key_value {
            groups.configure(vec![(shared.plan.settings(), Loading::None)]);
        } else {
            groups.configure(configured.collect());
        }
        peers.members(view.snapshot().members());
        groups.adopt(view);
    })
}

/// Writes every adopted snapshot to the disk, and reports it to the checker.
async fn save_memberships(shared: Arc<Shared>, pod: Pod, membership: Arc<Membership>) {
    let mut installed = membership.subscribe();
    loop {
        let now = installed.borrow_and_update().clone();
        if let Some(now) = now {
            *pod.disk.lock() = Some(Arc::new(now.view.snapshot().clone()));
            let version = now.view.version();
            shared.note("adopts", pod.slot, version.epoch, version.sequence);
            shared.checker.lock().view_changed();
        }
        if installed.changed().await.is_err() {
            return;
        }
    }
}
