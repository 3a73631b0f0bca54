//! The interface of both networks: node processes and the links between them, in virtual time.

use std::sync::Arc;

use groupcache_cluster::stats::Sizes;
use groupcache_group::groups::Groups;
use groupcache_group::leases::suspension::SuspensionEnd;
use groupcache_ring::{Snapshot, State, Version};
use parking_lot::Mutex;

use crate::calls::Call;
use crate::faults::Faults;
use crate::plan::{GROUP, Plan};
use crate::shared::Shared;

/// The cluster port of every node, also in the operator's memberships.
pub const CLUSTER_PORT: u16 = 1;

/// Nodes and the network between them. `MessageNetwork` is the fast one; `WireNetwork` uses the real transport.
pub trait Network {
    /// The plan of a seed, no larger than this network can run within seconds.
    fn plan(seed: u64) -> Plan;

    /// A network without nodes.
    fn new(shared: &Arc<Shared>) -> Self;

    /// Starts the process of a pod.
    fn start(&mut self, pod: &Pod);

    /// Kills the process in a slot.
    fn crash(&mut self, slot: usize);

    /// Applies these faults to links and processes, and ends all others.
    fn apply_faults(&mut self, faults: &Faults);

    /// Sends a snapshot of the operator to a pod.
    fn push(&mut self, push: Push);

    /// Runs a call of an application.
    fn call(&mut self, call: Call);

    /// Simulates one millisecond of the applications that have their own reads and faults.
    fn step_applications(&mut self, _with_faults: bool, _with_calls: bool) {}

    /// Simulates one millisecond; returns the acknowledgements of pushes that arrived in it.
    fn advance(&mut self) -> Vec<PushAck>;

    /// The state of the process in a slot; the default if none runs.
    fn process(&self, slot: usize) -> ProcessState;

    /// The values that the node in a slot holds, by key. Only for key-value groups.
    fn cached_values(&self, slot: usize) -> Vec<Option<u64>> {
        let _ = slot;
        Vec::new()
    }
}

/// A pod, which outlives its processes.
#[derive(Clone, Debug)]
pub struct Pod {
    /// The slot of its node.
    pub slot: usize,
    /// Its uid. A pod that replaces it has another one.
    pub uid: String,
    /// The last snapshot that its process has adopted.
    pub disk: Arc<Mutex<Option<Arc<Snapshot>>>>,
}

impl Pod {
    /// The pod with this number in a slot, with an empty disk.
    #[must_use]
    pub fn new(slot: usize, number: u64) -> Self {
        Pod { slot, uid: format!("{slot}-{number}"), disk: Arc::default() }
    }
}

/// A snapshot for a pod.
#[derive(Clone, Debug)]
pub struct Push {
    /// The slot of the pod.
    pub slot: usize,
    /// The uid of the pod.
    pub uid: String,
    /// The snapshot to adopt.
    pub snapshot: Arc<Snapshot>,
}

/// The acknowledgement of a push.
#[derive(Clone, Debug)]
pub struct PushAck {
    /// The uid of the pod.
    pub uid: String,
    /// The version that the pod uses now.
    pub version: Version,
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessState {
    /// The version of its membership.
    pub version: Version,
    /// True if it is a member, and not Joining any more.
    pub member: bool,
    /// True if it may serve copies.
    pub serves: bool,
    /// The numbers of its entries and flights.
    pub sizes: Sizes,
    /// Removes that succeeded because unreachable nodes were fenced.
    pub fenced: u64,
    /// Its writes that involved only the replicas, and those that went to all members although direct writes are on.
    pub direct: (u64, u64),
    /// The suspensions after which it has kept its entries.
    pub resumed: u64,
    /// Those after which it has dropped them.
    pub dropped: u64,
    /// The number of its tasks; 0 if they cannot be counted.
    pub tasks: usize,
}

impl ProcessState {
    /// The state of a process with these groups. Call it inside the process's runtime.
    #[must_use]
    pub fn of(groups: &Groups) -> Self {
        let view = groups.view();
        let group = groups.get(GROUP);
        let state = view.as_ref().and_then(|view| view.my_state());
        let resumed = groups.leases().suspensions(SuspensionEnd::Resumed);
        let suspensions: u64 = SuspensionEnd::ALL.iter().map(|end| groups.leases().suspensions(*end)).sum();
        let stats = group.as_ref().map(|group| group.stats()).unwrap_or_default();
        ProcessState {
            direct: (
                stats.direct_writes,
                stats.broadcasts_unstable + stats.broadcasts_hot_key + stats.broadcasts_replica,
            ),
            resumed,
            dropped: suspensions - resumed,
            version: view.map(|view| view.version()).unwrap_or_default(),
            member: matches!(state, Some(State::Active | State::Draining)),
            serves: groups.leases().serves_now()
                && group
                    .as_ref()
                    .and_then(|group| group.key_value())
                    .is_none_or(|group| group.waiting_for().is_none()),
            sizes: group.as_ref().map(|group| group.sizes()).unwrap_or_default(),
            fenced: stats.removes_barred,
            tasks: 0,
        }
    }
}
