//! `--wire --writes`: checks histories at the API of the real Rust client, over routes that stall and deliver late.
//!
//! The seed selects a read-through, an Owned or a Replicated group. Routes fail all the time. In half of the seeds one
//! node also pauses or crashes, which loses no entry of a key-value group.

use std::sync::Arc;
use std::time::Duration;

use groupcache_history::check::Anomaly;
use groupcache_history::guarantee::Guarantee;
use groupcache_history::operation::{Call, Outcome as CallOutcome};

use crate::faults::{Fault, Faults};
use crate::network::{Network, Pod};
use crate::operator::Operator;
use crate::plan::Plan;
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::snapshot::TRAVEL_TIME;
use crate::wire::WireNetwork;
use crate::wire::writes::routes::{RouteFault, Routes};
use crate::wire::writes::writers::{CLIENTS, Phase, Writers};
use crate::world::{Options, Outcome, thread_cpu_time};

mod routes;
mod writers;

const NODES: usize = 3;

/// The staleness bound, in milliseconds like all times here.
const BOUND: u64 = 1000;

/// The number of faults of routes in a run.
const ROUTE_FAULTS: usize = 10;

/// The delays of a route: shorter and longer than the lifetime of an attempt.
const DELAYS: [u64; 4] = [60, 400, 1300, MAX_DELAY];
const MAX_DELAY: u64 = 2500;

/// The timeout for starting, for healing and for the last reads.
const LIMIT: u64 = 60_000;

/// A copy of an entry expires later by its time in transit.
const EXPIRY_GRACE: Duration = Duration::from_millis(10 * BOUND);

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    let began = thread_cpu_time();
    options.begin(seed);
    let mut run = Run::start(Shared::new(plan(seed), options.keep_journal));
    match run.run_phases() {
        Ok(()) => run.check_histories(),
        Err(what) => run.shared.checker.lock().report_violation(run.shared.now(), "liveness", what),
    }
    let outcome = run.finish();
    Outcome { cpu_time: thread_cpu_time().saturating_sub(began), ..outcome }
}

fn plan(seed: u64) -> Plan {
    let plan = Plan::key_value(seed);
    Plan {
        nodes: NODES,
        slots: NODES,
        bound: BOUND,
        // The longer one outlasts the lifetime of an attempt.
        window: TRAVEL_TIME + if seed.is_multiple_of(4) { BOUND } else { 200 },
        is_key_value: !seed.is_multiple_of(3),
        copies: (seed % 3 == 1).then_some(2),
        ..plan
    }
}

struct Run {
    shared: Arc<Shared>,
    network: WireNetwork,
    operator: Operator,
    pods: Vec<Pod>,
    faults: Faults,
    /// By client. While one has a fault, the other can see what its writes do.
    routes: [Routes; CLIENTS],
    writers: Arc<Writers>,
    rng: SeededRng,
}

impl Run {
    fn start(shared: Arc<Shared>) -> Self {
        let pods: Vec<Pod> = (0..NODES).map(|slot| Pod::new(slot, 0)).collect();
        let mut network = WireNetwork::new(&shared);
        pods.iter().for_each(|pod| network.start(pod));
        let routes = std::array::from_fn(|_| Routes::new(NODES));
        let writers = Arc::new(Writers::new(&shared, &routes));
        network.net.client("writers", Arc::clone(&writers).run());
        Run {
            operator: Operator::new(&shared.plan, &pods),
            faults: Faults::new(&shared.plan),
            rng: SeededRng::new(shared.plan.seed, 30),
            shared,
            network,
            pods,
            routes,
            writers,
        }
    }

    fn run_phases(&mut self) -> Result<(), String> {
        self.run_until("the cluster has started", Self::is_healthy)?;
        self.writers.enter(Phase::Writing);
        self.run_for(200);
        let node_fault_at = self.rng.index(2 * ROUTE_FAULTS);
        for number in 0..ROUTE_FAULTS {
            if number == node_fault_at {
                self.begin_node_fault();
            }
            self.disturb_route();
        }
        // What is still on its way must meet later writes.
        self.run_for(MAX_DELAY / 2);
        self.writers.enter(Phase::Idle);
        self.run_for(MAX_DELAY / 2);
        self.run_until("the cluster has healed", Self::is_healthy)?;
        self.writers.enter(Phase::Reading);
        self.run_until("every key was read", |run| run.writers.phase() == Phase::Done)
    }

    fn disturb_route(&mut self) {
        let client = self.rng.index(CLIENTS);
        let node = self.rng.index(NODES);
        let delay = Duration::from_millis(self.rng.one_of(&DELAYS));
        let fault = self.rng.one_of(&[RouteFault::LateRequests(delay), RouteFault::LateReplies(delay)]);
        self.shared
            .journal()
            .describe(self.shared.now(), || format!("fault: {fault:?} between client {client} and n{node}"));
        self.shared.checker.lock().fault_begins("late routes");
        self.routes[client].set_fault(node, Some(fault));
        let lasts = self.rng.number(50, 300);
        self.run_for(lasts);
        if self.rng.permille(700) {
            self.shared
                .journal()
                .describe(self.shared.now(), || format!("fault: client {client} loses n{node}"));
            self.routes[client].disconnect_client(node);
        }
        self.routes[client].set_fault(node, None);
        self.shared.checker.lock().fault_ends();
        let pause = self.rng.number(50, 400);
        self.run_for(pause);
    }

    fn begin_node_fault(&mut self) {
        let node = self.rng.index(NODES);
        let fault =
            self.rng.one_of(&[Fault::Frozen(node), Fault::Crashed(node), Fault::Partition(1 << node)]);
        self.shared.journal().describe(self.shared.now(), || format!("fault: {fault:?}"));
        *self.shared.checker.lock().stats.faults.entry(fault.kind()).or_default() += 1;
        self.faults.add_until(fault, self.shared.now() + self.rng.number(BOUND / 2, 3 * BOUND));
        if fault == Fault::Crashed(node) {
            self.network.crash(node);
        }
        self.network.apply_faults(&self.faults);
    }

    fn end_node_faults(&mut self, now: u64) {
        for fault in self.faults.take_ended(now, false) {
            if let Fault::Crashed(node) = fault {
                self.network.start(&self.pods[node]);
            }
            self.network.apply_faults(&self.faults);
        }
    }

    fn is_healthy(&self) -> bool {
        let all_serve = (0..NODES).all(|slot| self.network.process(slot).serves);
        all_serve && self.faults.present().next().is_none()
    }

    fn run_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let limit = self.shared.now() + LIMIT;
        while !is_reached(self) {
            if self.shared.now() > limit {
                return Err(format!("timed out waiting until {what}"));
            }
            self.run_for(20);
        }
        Ok(())
    }

    fn run_for(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            let now = self.shared.advance();
            self.end_node_faults(now);
            if now.is_multiple_of(20) {
                for push in self.operator.step(now, &self.shared) {
                    self.network.push(push);
                }
            }
            for ack in self.network.advance() {
                self.operator.acknowledged(ack);
            }
        }
    }

    fn check_histories(&self) {
        let plan = &self.shared.plan;
        // A read-through group may drop any value, and its reads are ordered only after writes that have ended.
        let losses = if plan.is_key_value { None } else { Some(Duration::ZERO..Duration::MAX) };
        let guarantee = Guarantee {
            is_replicated: plan.copies.is_none(),
            losses: losses.into_iter().collect(),
            expiry_grace: EXPIRY_GRACE,
            ..Guarantee::default()
        };
        let Some((key, violation)) = self.writers.recorder().first_violation(&guarantee) else { return };
        let name = match violation.anomaly {
            Anomaly::Undecided => "undecided",
            _ if plan.is_key_value => "P9",
            _ => "P3",
        };
        let at = violation.at.as_millis() as u64;
        self.shared.checker.lock().report_violation(at, name, format!("key-{key}: {violation}"));
    }

    fn finish(mut self) -> Outcome {
        // Tasks that use the network when they are dropped need it to exist.
        (0..NODES).for_each(|slot| self.network.crash(slot));
        drop(self.network);
        let checker = self.shared.checker.lock();
        let mut stats = checker.stats.clone();
        let recorder = self.writers.recorder();
        stats.histories.keys = recorder.keys() as u64;
        for operation in recorder.operations() {
            stats.histories.operations += 1;
            if operation.call != Call::Get {
                stats.removes += 1;
                stats.succeeded += u64::from(matches!(operation.outcome, CallOutcome::Replied(_)));
            }
        }
        stats.simulated = self.shared.now();
        let journal = self.shared.journal();
        stats.events = journal.count();
        Outcome {
            seed: self.shared.plan.seed,
            stats,
            violations: checker.violations.clone(),
            digest: journal.digest(),
            journal: journal.tail(0),
            cpu_time: Duration::ZERO,
        }
    }
}
