//! One run: a cluster starts and runs without faults, with faults, and after recovery, while being checked.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::simulation::{self, Rule};
use groupcache_cluster::stats::Sizes;
use rustix::time::{ClockId, clock_gettime};

use crate::calls::Call;
use crate::cancellation::Cancellation;
use crate::checker::Violation;
use crate::faults::{Fault, Faults};
use crate::network::{Network, Pod, ProcessState};
use crate::operator::Operator;
use crate::plan::Plan;
use crate::shared::{Shared, name};
use crate::stats::RunStats;
use crate::suspensions::Suspensions;
use crate::workload::{CallSpec, Operation, Workload};

pub mod absence;
mod faults;
mod lost_replicas;
mod zone_refreshes;

/// The time between two checks of all nodes, in milliseconds.
const CHECK_INTERVAL: u64 = 50;

/// The steady state begins this many milliseconds after the last fault or view change. By then broken connections have
/// been detected, which takes up to 4 s, and circuit breakers have closed.
const STEADY_AFTER_FAULT: u64 = 6000;

/// The corresponding delay for a cluster that has just started.
const STEADY_AFTER_START: u64 = 1000;

/// The timeout for starting and for healing, in milliseconds.
const STEADY_LIMIT: u64 = 90_000;

/// How soon after the last call all its resources must be freed, in milliseconds. Longer than any deadline.
const IDLE_LIMIT: u64 = 40_000;

/// How much of the journal before the first violation is shown, in milliseconds.
const JOURNAL_BEFORE: u64 = 60_000;

/// The tasks of an idle process: the heartbeat loop, catching up, and a heartbeat in flight to each voter.
const IDLE_TASKS: usize = 2 + 7;

/// Extra tasks of an idle process with a key-value group: one keeps the group in sync, and may have a call in flight.
const REPLICATION_TASKS: usize = 2;

/// The options of a run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The rule that is disabled.
    pub rule_off: Option<Rule>,
    /// Whether to keep the journal's events for [`Outcome::journal`].
    pub keep_journal: bool,
}

impl Options {
    /// Starts a run on this thread.
    pub(crate) fn begin(&self, seed: u64) {
        simulation::begin(seed, self.rule_off.as_slice());
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The stats of the run.
    pub stats: RunStats,
    /// The violations that were found.
    pub violations: Vec<Violation>,
    /// A hash of all events: runs with the same events have the same digest.
    pub digest: u64,
    /// The events before the first violation, if they were kept.
    pub journal: String,
    /// The CPU time of the run.
    pub cpu_time: Duration,
}

/// A function that runs one seed on one of the networks.
pub type RunSeed = fn(u64, &Options) -> Outcome;

/// Runs one seed to its end, or to the first violation.
#[must_use]
pub fn run<N: Network>(seed: u64, options: &Options) -> Outcome {
    run_planned::<N>(N::plan(seed), options)
}

/// Like [`run`], with a custom plan.
#[must_use]
pub fn run_planned<N: Network>(plan: Plan, options: &Options) -> Outcome {
    let began = thread_cpu_time();
    options.begin(plan.seed);
    let mut world = World::<N>::new(plan.with_some_compression(options.rule_off), options.keep_journal);
    world.run_phases();
    world.finish(began)
}

pub(crate) fn thread_cpu_time() -> Duration {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(u64::try_from(now.tv_sec).unwrap_or(0), u32::try_from(now.tv_nsec).unwrap_or(0))
}

struct World<N> {
    shared: Arc<Shared>,
    network: N,
    /// By slot: the pod, and the number of pods that it had before.
    pods: Vec<(Pod, u64)>,
    /// The slots in which a process runs.
    running: Vec<usize>,
    operator: Operator,
    faults: Faults,
    workload: Workload,
    /// The scheduled cancellations of calls in progress.
    cancellations: Vec<Cancellation>,
    /// When draining members leave, and their slots.
    leaving: Vec<(u64, usize)>,
    /// How long there must be no fault before the steady state begins.
    steady_after: u64,
    suspensions: Suspensions,
}

impl<N: Network> World<N> {
    fn new(plan: Plan, keep_journal: bool) -> Self {
        let pods: Vec<Pod> = (0..plan.slots).map(|slot| Pod::new(slot, 0)).collect();
        let operator = Operator::new(&plan, &pods[..plan.nodes]);
        let faults = Faults::new(&plan);
        let workload = Workload::new(&plan);
        let shared = Shared::new(plan, keep_journal);
        let network = N::new(&shared);
        let pods = pods.into_iter().map(|pod| (pod, 0)).collect();
        let mut world = World {
            shared,
            network,
            pods,
            running: Vec::new(),
            operator,
            faults,
            workload,
            cancellations: Vec::new(),
            leaving: Vec::new(),
            steady_after: STEADY_AFTER_START,
            suspensions: Suspensions::default(),
        };
        for slot in 0..world.shared.plan.nodes {
            world.start(slot);
        }
        world
    }

    fn run_phases(&mut self) {
        let steady_time = self.shared.plan.steady_time;
        let fault_time = self.shared.plan.fault_time;
        if !self.wait_until_steady("starting") {
            return;
        }
        self.steady_after = STEADY_AFTER_FAULT;
        if self.shared.plan.has_zone_refreshes && !zone_refreshes::run(self) {
            return;
        }
        if !self.run_for(steady_time, false) {
            return;
        }
        if self.shared.plan.direct.is_some() && !(self.wait_for_direct_write() && lost_replicas::run(self)) {
            return;
        }
        let has_passed =
            if self.shared.plan.has_absence { self.run_absence() } else { self.run_for(fault_time, true) };
        if !has_passed {
            return;
        }
        self.heal();
        if self.wait_until_steady("healing") && self.run_for(steady_time, false) {
            self.check_leftovers();
        }
    }

    /// Runs for this many milliseconds; false if there is a violation.
    fn run_for(&mut self, milliseconds: u64, with_faults: bool) -> bool {
        (0..milliseconds).all(|_| {
            self.step(with_faults, true);
            !self.has_violation()
        })
    }

    /// Makes sure that the faults meet direct writes. Returns false on a violation, which includes that none happens.
    fn wait_for_direct_write(&mut self) -> bool {
        for _ in 0..STEADY_LIMIT / CHECK_INTERVAL {
            if self.processes().iter().any(|(_, process)| process.direct.0 > 0) {
                return true;
            }
            if !self.run_for(CHECK_INTERVAL, false) {
                return false;
            }
        }
        self.shared.checker.lock().report_violation(
            self.shared.now(),
            "P16",
            "every write was broadcast".to_owned(),
        );
        false
    }

    fn has_violation(&self) -> bool {
        !self.shared.checker.lock().violations.is_empty()
    }

    /// Simulates one millisecond.
    fn step(&mut self, with_faults: bool, with_calls: bool) {
        let now = self.shared.advance();
        self.shared.checker.lock().set_time(now);
        if with_faults {
            self.update_faults(now);
        }
        self.remove_drained(now);
        if now.is_multiple_of(20) {
            for push in self.operator.step(now, &self.shared) {
                self.network.push(push);
            }
        }
        if with_calls {
            for spec in self.workload.step(now, &self.running) {
                self.call(spec);
            }
        }
        self.cancel_due_calls(now);
        self.network.step_applications(with_faults, with_calls);
        for ack in self.network.advance() {
            self.operator.acknowledged(ack);
        }
        if now.is_multiple_of(CHECK_INTERVAL) {
            self.check_nodes(now);
        }
    }

    fn call(&mut self, spec: CallSpec) {
        let ProcessState { member, serves, .. } = self.network.process(spec.node);
        let call = Call::begin(&self.shared, spec, member, serves);
        self.cancellations.extend(call.cancellation());
        self.network.call(call);
    }

    /// Cancels the calls whose callers have timed out. Some retry the write at another node.
    fn cancel_due_calls(&mut self, now: u64) {
        self.cancellations.retain(|cancellation| !cancellation.is_obsolete());
        let due: Vec<Cancellation> =
            self.cancellations.extract_if(.., |cancellation| cancellation.at <= now).collect();
        for cancellation in due {
            let Some(spec) = cancellation.cancel(&self.shared) else { continue };
            let others = self.running.iter().copied().filter(|node| *node != spec.node);
            // The next slot, so that all nodes get such calls.
            let next = others.clone().find(|node| *node > spec.node).or_else(|| others.clone().next());
            if let Some(node) = next {
                self.call(CallSpec { node, ..spec });
            }
        }
    }

    fn start(&mut self, slot: usize) {
        self.shared.note("starts", slot, 0, 0);
        self.network.start(&self.pods[slot].0);
        self.network.apply_faults(&self.faults);
        self.running.push(slot);
        self.suspensions.note_new_process(slot);
    }

    fn crash(&mut self, slot: usize) {
        self.shared.note("crashes", slot, 0, 0);
        self.shared.interrupt(slot);
        let process = self.network.process(slot);
        let mut checker = self.shared.checker.lock();
        checker.stats.fenced += process.fenced;
        checker.stats.direct += process.direct.0;
        checker.stats.broadcast += process.direct.1;
        checker.stats.resumed += process.resumed;
        checker.stats.dropped += process.dropped;
        drop(checker);
        self.suspensions.note_new_process(slot);
        self.network.crash(slot);
        self.running.retain(|running| *running != slot);
    }

    fn processes(&self) -> Vec<(usize, ProcessState)> {
        self.running.iter().map(|slot| (*slot, self.network.process(*slot))).collect()
    }

    /// Checks the entries of nodes without a lease, and updates the steady state.
    fn check_nodes(&mut self, now: u64) {
        let mut undisturbed =
            self.faults.present().next().is_none() && self.leaving.is_empty() && self.operator.is_quiescent();
        let newest = self.operator.newest();
        for (slot, process) in self.processes() {
            if let Some((guarantee, what)) = self.suspensions.check(slot, process, newest.version()) {
                self.shared.checker.lock().report_violation(now, guarantee, what);
            }
            let member = newest.member(&name(slot)).is_some();
            undisturbed &= process.version == newest.version() && (process.serves || !member);
        }
        let mut checker = self.shared.checker.lock();
        checker.update_steady(now, undisturbed, self.steady_after);
        if checker.steady_since.is_some() {
            self.suspensions.note_steady(newest.version());
        }
    }

    /// Waits for the steady state. Returns false on a violation, which includes taking too long.
    fn wait_until_steady(&mut self, phase: &str) -> bool {
        for _ in 0..STEADY_LIMIT {
            self.step(false, true);
            if self.has_violation() {
                return false;
            }
            if self.shared.checker.lock().steady_since.is_some() {
                return true;
            }
        }
        let newest = self.operator.newest();
        let processes = self.processes();
        let what = format!("{phase} took longer than {STEADY_LIMIT} ms; newest {newest:?}; {processes:?}");
        self.shared.checker.lock().report_violation(self.shared.now(), "liveness", what);
        false
    }

    /// After the last call: checks that no flight and no task is left, and no entry once all keys are removed.
    fn check_leftovers(&mut self) {
        if self.shared.plan.is_key_value && !self.crash_during_writes() {
            return;
        }
        let tasks = IDLE_TASKS + if self.shared.plan.is_key_value { REPLICATION_TASKS } else { 0 };
        let is_idle = |process: &ProcessState| process.sizes.flights == 0 && process.tasks <= tasks;
        if !self.wait_until_idle("after the last call", is_idle)
            || (self.shared.plan.is_key_value && !self.wait_until_nodes_agree())
        {
            return;
        }
        if let Some((node, _)) = self.processes().into_iter().find(|(_, process)| process.member) {
            let keys = (0..self.shared.plan.keys).collect();
            let operation = Operation::Remove;
            let timeout = IDLE_LIMIT / 2;
            self.call(CallSpec { operation, keys, node, timeout, cancels_after: None, retries: false });
            self.wait_until_idle("after all keys were removed", |process| process.sizes == Sizes::default());
        }
    }

    /// Sets all keys at one node and crashes it midway, so that other nodes must complete its writes. Returns false if
    /// the cluster does not return to the steady state.
    fn crash_during_writes(&mut self) -> bool {
        let member = self.processes().into_iter().find(|(_, process)| process.member && process.serves);
        let Some((node, _)) = member else { return false };
        for key in 0..self.shared.plan.keys {
            let operation = Operation::Set;
            let timeout = IDLE_LIMIT / 2;
            self.call(CallSpec {
                operation,
                keys: vec![key],
                node,
                timeout,
                cancels_after: None,
                retries: false,
            });
        }
        // The last messages of the crashed node to one other node are lost.
        let Some(other) = self.running.iter().copied().find(|slot| *slot != node) else { return false };
        let faults = [Fault::OneWayCut(node, other), Fault::Crashed(node)];
        for (fault, after) in faults.into_iter().zip([1 + self.shared.plan.seed % 8, 10]) {
            for _ in 0..after {
                self.step(false, false);
            }
            self.faults.add(fault);
            self.begin_fault(fault);
        }
        for _ in 0..STEADY_AFTER_FAULT {
            self.step(false, false);
        }
        self.heal();
        (0..STEADY_LIMIT).any(|_| {
            self.step(false, false);
            self.shared.checker.lock().steady_since.is_some()
        })
    }

    /// Waits until the members agree on the values of a key-value group and each has enough replicas. Otherwise reports
    /// a violation and returns false.
    fn wait_until_nodes_agree(&mut self) -> bool {
        let mut values: Vec<(usize, Vec<Option<u64>>)> = Vec::new();
        for _ in 0..IDLE_LIMIT {
            let members = self.processes().into_iter().filter(|(_, process)| process.member);
            values = members.map(|(slot, _)| (slot, self.network.cached_values(slot))).collect();
            let agree = |key: usize| {
                let mut held: Vec<Option<u64>> = values.iter().map(|(_, values)| values[key]).collect();
                let Some(copies) = self.shared.plan.copies else {
                    return held.windows(2).all(|it| it[0] == it[1]);
                };
                held.retain(Option::is_some);
                // With a single replica, a hot copy may outlive the value at its owner.
                copies == 1 || (held.len() != 1 && held.windows(2).all(|pair| pair[0] == pair[1]))
            };
            if (0..self.shared.plan.keys).all(agree) {
                return true;
            }
            self.step(false, false);
        }
        let what = format!("{IDLE_LIMIT} ms after the last call nodes hold different values: {values:?}");
        self.shared.checker.lock().report_violation(self.shared.now(), "convergence", what);
        false
    }

    /// Waits until no load or call is in progress and all processes are idle. On timeout, reports a violation and
    /// returns false.
    fn wait_until_idle(&mut self, when: &str, is_idle: impl Fn(&ProcessState) -> bool) -> bool {
        for _ in 0..IDLE_LIMIT {
            self.step(false, false);
            // A call without a flight may still store a value: a Set, or a batch that asks for cached keys first.
            let running =
                self.shared.database.lock().running() + self.shared.running_calls.load(Ordering::Relaxed);
            if running == 0 && self.processes().iter().all(|(_, process)| is_idle(process)) {
                return true;
            }
        }
        let what = format!("{IDLE_LIMIT} ms {when} nodes are not idle: {:?}", self.processes());
        self.shared.checker.lock().report_violation(self.shared.now(), "leak", what);
        false
    }

    fn finish(mut self, began: Duration) -> Outcome {
        for slot in self.running.clone() {
            self.crash(slot);
        }
        // Calls that the network still holds report their end to the checker.
        drop(self.network);
        let checker = self.shared.checker.lock();
        let mut stats = checker.stats.clone();
        stats.simulated = self.shared.now();
        stats.loads = self.shared.database.lock().loads();
        let journal = self.shared.journal();
        stats.events = journal.count();
        let since = checker.violations.first().map_or(0, |first| first.at.saturating_sub(JOURNAL_BEFORE));
        Outcome {
            seed: self.shared.plan.seed,
            violations: checker.violations.clone(),
            digest: journal.digest(),
            journal: journal.tail(since),
            cpu_time: thread_cpu_time().saturating_sub(began),
            stats,
        }
    }
}
