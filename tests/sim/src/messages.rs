//! The fast network: each node runs in its own runtime, and messages between nodes are values instead of bytes.
//!
//! Each node runs the unmodified code of `groupcache-group`. A crash drops the runtime. A frozen process does not run,
//! but its clocks keep advancing.

use std::sync::Arc;

use groupcache_cluster::answer::Origin;
use groupcache_group::group::Group;
use groupcache_store::value::{Entry, Outcome as KeyOutcome};
use parking_lot::Mutex;

use crate::calls::Call;
use crate::faults::Faults;
use crate::messages::client::EmbeddedClient;
use crate::messages::delivery::{Body, Delivery, Message, Reply};
use crate::messages::host::Host;
use crate::network::{Network, Pod, ProcessState, Push, PushAck};
use crate::plan::{MAX_NODES, Plan};
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::world::{self, Options, Outcome};

pub mod client;
pub mod delivery;
pub mod exemption;
pub mod host;
pub mod node;
pub mod outgoing;
pub mod peer_get;
pub mod peers;
pub mod server;

/// The hosts and the messages between them.
#[derive(Debug)]
pub struct MessageNetwork {
    shared: Arc<Shared>,
    delivery: Arc<Mutex<Delivery>>,
    hosts: Vec<Host>,
    rng: SeededRng,
    processes: u64,
}

/// Runs one seed on the message network, with a replicated key-value group.
#[must_use]
pub fn run_replicated(seed: u64, options: &Options) -> Outcome {
    world::run_planned::<MessageNetwork>(Plan::key_value(seed), options)
}

/// Runs one seed on the message network, with a partitioned key-value group.
#[must_use]
pub fn run_owned(seed: u64, options: &Options) -> Outcome {
    world::run_planned::<MessageNetwork>(Plan::owned_key_value(seed), options)
}

/// Runs one seed on the message network, with removals by tag and by prefix.
#[must_use]
pub fn run_tagged(seed: u64, options: &Options) -> Outcome {
    world::run_planned::<MessageNetwork>(Plan::tagged(seed), options)
}

/// Runs one seed on the message network, with the long absence of a node.
#[must_use]
pub fn run_with_absence(seed: u64, options: &Options) -> Outcome {
    world::run_planned::<MessageNetwork>(Plan::with_absence(seed), options)
}

/// Runs one seed on the message network, with direct writes. Every fourth has the long absence of a node, and as
/// many have early refreshes of zone copies.
#[must_use]
pub fn run_direct(seed: u64, options: &Options) -> Outcome {
    let plan = match seed % 4 {
        0 => Plan::with_absence(seed).with_direct_writes(),
        // These seeds are even, so their values have no validator that would hide a deletion.
        2 => Plan::of(seed).with_direct_writes().with_zone_refreshes(),
        _ => Plan::of(seed).with_direct_writes(),
    };
    world::run_planned::<MessageNetwork>(plan, options)
}

/// Runs one seed on the message network.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    world::run::<MessageNetwork>(seed, options)
}

impl Network for MessageNetwork {
    fn plan(seed: u64) -> Plan {
        Plan::of(seed)
    }

    fn new(shared: &Arc<Shared>) -> Self {
        let mut rng = SeededRng::new(shared.plan.seed, 7);
        let hours = |rng: &mut SeededRng| rng.number(0, 5) * 3_600_000 + rng.number(0, 1000);
        let hosts = (0..MAX_NODES).map(|slot| Host::new(slot, hours(&mut rng), rng.number(0, 300))).collect();
        let delivery = Arc::new(Mutex::new(Delivery::new(shared)));
        MessageNetwork { shared: Arc::clone(shared), delivery, hosts, rng, processes: 0 }
    }

    fn start(&mut self, pod: &Pod) {
        self.processes += 1;
        self.delivery.lock().process_starts(pod.slot, self.processes);
        self.hosts[pod.slot].start(&self.shared, &self.delivery, pod);
    }

    fn crash(&mut self, slot: usize) {
        self.delivery.lock().process_ends(slot);
        self.hosts[slot].crash();
        self.delivery.lock().send_cancellations();
    }

    fn apply_faults(&mut self, faults: &Faults) {
        self.delivery.lock().apply_faults(faults);
        for host in &mut self.hosts {
            host.apply_faults(&self.shared, faults);
        }
    }

    fn push(&mut self, push: Push) {
        self.delivery.lock().push(push);
    }

    fn call(&mut self, call: Call) {
        self.hosts[call.spec.node]
            .with_node(|node| EmbeddedClient::new(node).map(|client| tokio::spawn(call.run(client))));
    }

    fn advance(&mut self) -> Vec<PushAck> {
        let arrived = self.delivery.lock().take_arrived();
        let acks = arrived.into_iter().filter_map(|message| self.deliver(message)).collect();
        // Vary which node runs first.
        let first = self.rng.index(MAX_NODES);
        for at in 0..MAX_NODES {
            self.hosts[(first + at) % MAX_NODES].tick();
        }
        let sent = self.delivery.lock().sent();
        self.shared.checker.lock().stats.messages = sent;
        acks
    }

    fn process(&self, slot: usize) -> ProcessState {
        let host = &self.hosts[slot];
        let process = host.with_node(|node| ProcessState::of(&node.groups));
        ProcessState { tasks: host.tasks(), ..process.unwrap_or_default() }
    }

    fn cached_values(&self, slot: usize) -> Vec<Option<u64>> {
        let value = |entry: Option<Entry>| match entry?.outcome {
            KeyOutcome::Value(bytes) => bytes.as_ref().try_into().map(u64::from_le_bytes).ok(),
            KeyOutcome::NotFound => None,
        };
        let values = |group: Arc<Group>| {
            // A backup holds entries that it does not serve.
            let entry = |key| group.held(key).or_else(|| Some(group.cached(key, Origin::Client)?.entry));
            self.shared.keys.iter().map(|key| value(entry(key.as_bytes()))).collect()
        };
        self.hosts[slot].with_node(|node| node.group().map(values)).flatten().unwrap_or_default()
    }
}

impl MessageNetwork {
    /// The host of a slot.
    #[must_use]
    pub fn host(&self, slot: usize) -> &Host {
        &self.hosts[slot]
    }

    /// Hands a message to its node, or returns it if it is an acknowledgement for the operator.
    fn deliver(&mut self, message: Message) -> Option<PushAck> {
        if self.shared.plan.is_key_value {
            self.shared.journal().describe(self.shared.now(), || message.to_string());
        }
        let Message { call, from, to, sender, body, .. } = message;
        match body {
            Body::Reply(Reply::Pushed(ack)) => return Some(ack),
            Body::Reply(reply) => self.delivery.lock().deliver_reply(call, reply),
            Body::Request(version, request) => {
                self.hosts[to]
                    .with_node(|node| server::handle_call(node, (from, sender), call, version, request));
            }
            Body::Cancel => {
                self.hosts[to].with_node(|node| server::cancel_call(node, call));
            }
        }
        None
    }
}
