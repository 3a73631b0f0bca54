//! The wire network: nodes run their real transport over a simulated network that carries bytes.
//!
//! Both ports are the real ones, with all their protocols, and links fail like TCP connections.
//! [turmoil](https://docs.rs/turmoil) provides the network and virtual time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::simulation::switch_off;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use turmoil::Sim;

use crate::calls::Call;
use crate::faults::Faults;
use crate::network::{Network, Pod, ProcessState, Push, PushAck};
use crate::plan::{NearMutation, NearPlan, Plan};
use crate::shared::{Shared, name};
use crate::snapshot::TRAVEL_TIME;
use crate::wire::links::{Links, NORMAL_LATENCY, OPERATOR_HOST};
use crate::wire::near::Applications;
use crate::wire::process::WireHost;
use crate::world::{self, Options, Outcome};

pub mod apply;
pub mod client;
pub mod connection;
mod getter;
pub mod links;
pub mod near;
pub mod ports;
pub mod process;
pub mod writes;

/// Slots for nodes that join later.
const SPARE_SLOTS: usize = 1;

/// The maximum initial number of nodes. Each node costs CPU time in every simulated millisecond.
const MAX_FIRST_NODES: usize = 4;

/// The limit of segments per connection, and of connections per port: more than a run needs.
const SEGMENTS: usize = 4096;

/// Hosts on turmoil's network. One is for the operator, and one for all applications.
pub struct WireNetwork {
    shared: Arc<Shared>,
    net: Sim<'static>,
    links: Links,
    /// All hosts that were ever started.
    hosts: BTreeMap<usize, Arc<Mutex<WireHost>>>,
    calls: mpsc::UnboundedSender<Call>,
    pushes: mpsc::UnboundedSender<Push>,
    acks: mpsc::UnboundedReceiver<PushAck>,
    near: Option<Applications>,
}

/// Runs one seed over the real transport.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    world::run::<WireNetwork>(seed, options)
}

/// Runs one seed in which applications read through the real Rust client, with leased near caches.
#[must_use]
pub fn run_near(seed: u64, options: &Options) -> Outcome {
    world::run_planned::<WireNetwork>(near_plan(seed, None), options)
}

/// Like [`run_near`], with direct writes.
#[must_use]
pub fn run_near_direct(seed: u64, options: &Options) -> Outcome {
    let plan = near_plan(seed, None);
    // As few keys as without them, because the applications read each one after a pause.
    world::run_planned::<WireNetwork>(Plan { keys: plan.keys, ..plan.with_direct_writes() }, options)
}

/// Like [`run_near`], with a deliberate bug.
#[must_use]
pub fn run_near_with(seed: u64, mutation: NearMutation) -> Outcome {
    world::run_planned::<WireNetwork>(near_plan(seed, Some(mutation)), &Options::default())
}

fn near_plan(seed: u64, mutation: Option<NearMutation>) -> Plan {
    let plan = WireNetwork::plan(seed);
    Plan {
        near: Some(NearPlan { has_getters: seed.is_multiple_of(2), mutation }),
        has_tags: !seed.is_multiple_of(3),
        // Only the applications read, and their copies must live long enough to meet a fault.
        gets: 0,
        removes: plan.removes / 2,
        steady_time: 1000,
        ..plan
    }
}

impl Network for WireNetwork {
    fn plan(seed: u64) -> Plan {
        let plan = Plan::of(seed);
        let nodes = plan.nodes.min(MAX_FIRST_NODES);
        Plan {
            nodes,
            slots: nodes + SPARE_SLOTS,
            bound: plan.bound.min(2000),
            window: plan.window + TRAVEL_TIME,
            // Bytes cost more CPU time than messages, and each host costs some in every millisecond. A steady phase
            // must be longer than the recovery time of four seconds.
            gets: plan.gets / 4,
            removes: plan.removes * 2 / 3,
            steady_time: 8000,
            fault_time: 12_000,
            // The checks cannot see from outside which node is isolated.
            serve_stale: false,
            ..plan
        }
    }

    fn new(shared: &Arc<Shared>) -> Self {
        let mut net = turmoil::Builder::new()
            .simulation_duration(Duration::MAX)
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(NORMAL_LATENCY)
            .tcp_capacity(SEGMENTS)
            .rng_seed(shared.plan.seed)
            .enable_random_order()
            .build();
        let (calls, calls_receiver) = mpsc::unbounded_channel();
        let (pushes, pushes_receiver) = mpsc::unbounded_channel();
        let (acks_sender, acks) = mpsc::unbounded_channel();
        net.client(OPERATOR_HOST, apply::run(Arc::clone(shared), pushes_receiver, acks_sender));
        let (dials, dials_receiver) = mpsc::unbounded_channel();
        let calling = client::run(Arc::clone(shared), calls_receiver);
        net.client("applications", async move {
            tokio::spawn(near::host::connect_all(dials_receiver));
            calling.await
        });
        let near = shared.plan.near.map(|_| Applications::new(shared, &dials));
        if let Some(NearMutation::Node(rule)) = shared.plan.near.and_then(|near| near.mutation) {
            switch_off(rule);
        }
        let shared = Arc::clone(shared);
        let links = Links::default();
        let hosts = BTreeMap::new();
        WireNetwork { shared, net, links, hosts, calls, pushes, acks, near }
    }

    fn start(&mut self, pod: &Pod) {
        if let Some(host) = self.hosts.get(&pod.slot) {
            host.lock().restart(pod);
            self.net.bounce(name(pod.slot));
            return;
        }
        let host = Arc::new(Mutex::new(WireHost::new(pod)));
        self.hosts.insert(pod.slot, Arc::clone(&host));
        let shared = Arc::clone(&self.shared);
        self.net.host(name(pod.slot), move || process::run(Arc::clone(&shared), Arc::clone(&host)));
        self.links.add_host(pod.slot);
        if let Some(near) = &self.near {
            near.add_node(pod.slot);
        }
    }

    fn crash(&mut self, slot: usize) {
        self.net.crash(name(slot));
    }

    fn apply_faults(&mut self, faults: &Faults) {
        self.links.apply_faults(&mut self.net, faults, &self.shared.plan);
        if let Some(near) = &mut self.near {
            near.apply_faults(faults);
        }
    }

    fn push(&mut self, push: Push) {
        let _ = self.pushes.send(push);
    }

    fn call(&mut self, call: Call) {
        let _ = self.calls.send(call);
    }

    fn step_applications(&mut self, with_faults: bool, with_calls: bool) {
        if let Some(near) = &mut self.near {
            near.step(with_faults, with_calls);
        }
    }

    fn advance(&mut self) -> Vec<PushAck> {
        self.net.step().expect("a node could not be started");
        std::iter::from_fn(|| self.acks.try_recv().ok()).collect()
    }

    fn process(&self, slot: usize) -> ProcessState {
        self.hosts.get(&slot).map(|host| host.lock().state).unwrap_or_default()
    }
}
