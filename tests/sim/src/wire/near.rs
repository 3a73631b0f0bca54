//! Applications that use the real Rust client with leased near caches, and their faults.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::faults::{Fault, Faults};
use crate::plan::{MAX_NODES, OPERATOR};
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::wire::near::application::Application;
use crate::wire::near::host::{ClientHost, Dial};

mod application;
pub mod host;
mod slow_functions;

const APPLICATIONS: usize = 3;

/// The probability that an application reads in each millisecond, per mille.
const READS: u64 = 100;

/// The average time between the faults of one application, in milliseconds.
const BETWEEN_FAULTS: u64 = 4500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientFault {
    /// The process is killed, and a new one starts afterwards.
    Killed,
    /// The process does not run, but its clocks do.
    Frozen,
    /// Only the clock for leases runs, and the network returns later than the process.
    Suspended,
    /// Nothing passes to or from the nodes whose bits are set.
    Partitioned(u16),
    /// Like a partition from all nodes, but those see their connections closed, as behind a failing proxy.
    HalfClosed,
    /// A proxy delays all data briefly, and then closes its connections without delivering it.
    Cut,
    /// Like a cut, but each address leads to another node afterwards, as behind a load balancer.
    Rerouted,
    /// The application reads nothing, so its leases expire.
    Idle,
}

impl ClientFault {
    fn kind(self) -> &'static str {
        match self {
            ClientFault::Killed => "client kills",
            ClientFault::Frozen => "client freezes",
            ClientFault::Suspended => "client sleeps",
            ClientFault::Partitioned(_) => "client partitions",
            ClientFault::HalfClosed => "half-closed clients",
            ClientFault::Cut => "cut streams",
            ClientFault::Rerouted => "rerouted streams",
            ClientFault::Idle => "idle clients",
        }
    }
}

struct Slot {
    host: Arc<ClientHost>,
    process: Option<Application>,
    fault: Option<ClientFault>,
    fault_began: u64,
    fault_ends: u64,
}

/// All applications with near caches.
pub struct Applications {
    shared: Arc<Shared>,
    rng: SeededRng,
    slots: Vec<Slot>,
    /// The bits of the nodes that are frozen or suspended.
    stopped_nodes: u16,
}

impl Applications {
    /// Applications whose connections are opened by [`host::connect_all`].
    #[must_use]
    pub fn new(shared: &Arc<Shared>, dials: &mpsc::UnboundedSender<Dial>) -> Self {
        let mut rng = SeededRng::new(shared.plan.seed, 20);
        let slot = |_| {
            // Within the drift of 1/64 that the protocol allows.
            let clock_rate = rng.one_of(&[986, 1000, 1014]);
            let host = Arc::new(ClientHost::new(shared.clone(), dials.clone(), clock_rate));
            Slot { host, process: None, fault: None, fault_began: 0, fault_ends: 0 }
        };
        let slots = (0..APPLICATIONS).map(slot).collect();
        Applications { shared: shared.clone(), rng, slots, stopped_nodes: 0 }
    }

    /// Makes the address of a node resolve.
    pub fn add_node(&self, node: usize) {
        self.slots.iter().for_each(|slot| slot.host.add_node(node));
    }

    /// Applies the faults of nodes. A node that is partitioned from its peers still reaches the applications.
    pub fn apply_faults(&mut self, faults: &Faults) {
        self.stopped_nodes = faults.present().fold(0, |nodes, fault| match fault {
            Fault::Frozen(node) | Fault::Suspended(node) => nodes | 1 << node,
            _ => nodes,
        });
    }

    /// Simulates one millisecond.
    pub fn step(&mut self, with_faults: bool, with_calls: bool) {
        let Applications { shared, rng, .. } = self;
        for (number, slot) in self.slots.iter_mut().enumerate() {
            if let Some(fault) = slot.fault.take_if(|_| !with_faults || shared.now() >= slot.fault_ends) {
                shared.note(fault.kind(), OPERATOR, 0, number as u64);
                slot.end_fault(shared, fault, rng);
            } else if with_faults && slot.fault.is_none() && rng.number(0, BETWEEN_FAULTS) == 0 {
                let fault = slot.begin_fault(shared, rng);
                shared.note(fault.kind(), OPERATOR, 1, number as u64);
            }
            slot.host.hold(match slot.fault {
                Some(ClientFault::Partitioned(nodes)) => nodes | self.stopped_nodes,
                Some(
                    ClientFault::Suspended
                    | ClientFault::HalfClosed
                    | ClientFault::Cut
                    | ClientFault::Rerouted,
                ) => u16::MAX,
                _ => self.stopped_nodes,
            });
            if matches!(slot.fault, Some(ClientFault::Killed | ClientFault::Frozen | ClientFault::Suspended))
            {
                continue;
            }
            let process = slot.process.get_or_insert_with(|| Application::start(shared, &slot.host, number));
            if with_calls && slot.fault != Some(ClientFault::Idle) && rng.permille(READS) {
                let count = if rng.permille(100) { 3 } else { 1 };
                process.read((0..count).map(|_| rng.index(shared.plan.keys)).collect(), rng);
            }
            process.run_for_a_millisecond();
        }
    }
}

impl Slot {
    fn begin_fault(&mut self, shared: &Shared, rng: &mut SeededRng) -> ClientFault {
        let partitioned = ClientFault::Partitioned(rng.number(1, 1 << MAX_NODES) as u16);
        let fault = rng.one_of(&[
            ClientFault::Killed,
            ClientFault::Frozen,
            ClientFault::Suspended,
            ClientFault::HalfClosed,
            ClientFault::Cut,
            ClientFault::Cut,
            ClientFault::Rerouted,
            ClientFault::Idle,
            partitioned,
            partitioned,
        ]);
        // Only a sleep can show this bug.
        let fault = if self.host.has_stopping_clock() { ClientFault::Suspended } else { fault };
        match fault {
            ClientFault::Killed => self.process = None,
            ClientFault::HalfClosed => self.host.close_remote_ends(),
            _ => {}
        }
        shared.checker.lock().fault_begins(fault.kind());
        self.fault = Some(fault);
        self.fault_began = shared.now();
        self.fault_ends = shared.now()
            + match fault {
                ClientFault::Cut | ClientFault::Rerouted => rng.number(1, 1000),
                ClientFault::Idle => rng.number(3000, 7000),
                _ => rng.number(50, shared.plan.bound * 3),
            };
        fault
    }

    fn end_fault(&self, shared: &Shared, fault: ClientFault, rng: &mut SeededRng) {
        shared.checker.lock().fault_ends();
        let Some(process) = &self.process else { return };
        let duration = shared.now() - self.fault_began;
        match fault {
            ClientFault::Suspended => self.host.resume_after(duration),
            ClientFault::Cut => self.host.close_remote_ends(),
            ClientFault::Rerouted => self.host.reroute(),
            _ => {}
        }
        // The worst moment: the client has not seen what arrived meanwhile.
        (0..shared.plan.keys).for_each(|key| process.read(vec![key], rng));
        if fault == ClientFault::Frozen {
            process.skip(duration);
        }
    }
}
