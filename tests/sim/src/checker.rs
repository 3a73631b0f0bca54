//! The checker: tracks what the cache has guaranteed so far, and reports violations.

use std::sync::Arc;

use groupcache_cluster::answer::Source;
use groupcache_cluster::view::View;
use groupcache_store::value::Key;

use crate::database::RunningLoad;
use crate::plan::Plan;
use crate::reasons::Reasons;
use crate::registers::Registers;
use crate::stats::RunStats;

/// How many milliseconds a call may overrun its deadline.
const MAX_OVERRUN: u64 = 50;

/// For how many milliseconds earlier faults may still have effects in the steady state. Longer than any load.
pub const RECOVERY_TIME: u64 = 4000;

/// The maximum number of violations that a run reports.
const MAX_VIOLATIONS: usize = 20;

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When it was noticed.
    pub at: u64,
    /// The name of the guarantee.
    pub guarantee: &'static str,
    /// What happened.
    pub what: String,
}

/// The current and earlier faults.
#[derive(Clone, Copy, Debug, Default)]
struct FaultHistory {
    /// The number of present faults.
    faults: usize,
    /// Counts beginnings and ends of faults, and adopted views.
    changes: u64,
    /// The time of the last of these changes.
    last: u64,
}

/// A Remove, Set or Flush, with the state of the cluster when it was called.
#[derive(Clone, Debug)]
pub struct WriteRecord {
    /// The key indexes with their counters. If the write succeeds, later Gets must not return an older value.
    pub keys: Vec<(usize, u64)>,
    /// When it was called.
    pub called_at: u64,
    /// True if its deadline leaves time to wait for an unreachable node.
    pub enough_time: bool,
    /// True if the target node held a lease, which requires that it reaches a majority.
    pub majority: bool,
    /// True if a Get of one of the keys was running.
    with_get: bool,
    changes: u64,
    faults: usize,
    /// True if no fault has started or ended recently.
    settled_before: bool,
}

/// The oldest value that a Get may return.
#[derive(Clone, Copy, Debug)]
pub struct Floor {
    value: u64,
    /// When the last successful Remove of the key was called.
    called_at: u64,
}

/// What a node has answered to a Get.
#[derive(Clone, Copy, Debug)]
pub struct RecordedAnswer {
    /// The slot of the node.
    pub node: usize,
    /// The index of the key.
    pub key: usize,
    /// Where the node found the answer.
    pub source: Source,
    /// False for "no such key".
    pub is_found: bool,
}

/// The checker of one run.
#[derive(Debug)]
pub struct Checker {
    bound: u64,
    window: u64,
    /// By key: the oldest value that a new Get may return.
    floors: Vec<u64>,
    /// By key: the number of running Gets.
    gets: Vec<u64>,
    /// By key: the number of running Removes, Sets and Flushes.
    writes: Vec<u64>,
    /// By key: when the last successful Remove was called.
    removes_called: Vec<u64>,
    /// By key: the counters of Sets, and when each was called.
    sets: Vec<Vec<(u64, u64)>>,
    /// By key: the time after which no earlier write can have an effect.
    writes_over: Vec<u64>,
    history: FaultHistory,
    /// The start of the current steady state, in which there is no fault and every member serves under the newest view.
    /// `None` outside a steady state.
    pub steady_since: Option<u64>,
    now: u64,
    reasons: Reasons,
    /// The writes to a key-value group.
    pub registers: Registers,
    /// The answers of a read-through group, while a scripted phase records them.
    pub answers: Option<Vec<RecordedAnswer>>,
    /// The stats of the run.
    pub stats: RunStats,
    /// The first violations.
    pub violations: Vec<Violation>,
}

impl Checker {
    /// A checker for a new run.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        Checker {
            bound: plan.bound,
            window: plan.window,
            floors: vec![0; plan.keys],
            gets: vec![0; plan.keys],
            writes: vec![0; plan.keys],
            removes_called: vec![0; plan.keys],
            sets: vec![Vec::new(); plan.keys],
            writes_over: vec![0; plan.keys],
            history: FaultHistory::default(),
            steady_since: None,
            now: 0,
            reasons: Reasons::new(plan),
            registers: Registers::new(plan.keys),
            answers: None,
            stats: RunStats { seeds: 1, ..RunStats::default() },
            violations: Vec::new(),
        }
    }

    /// Records a violation, unless there are many already.
    pub fn report_violation(&mut self, at: u64, guarantee: &'static str, what: String) {
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(Violation { at, guarantee, what });
        }
    }

    /// Sets the current time.
    pub fn set_time(&mut self, now: u64) {
        self.now = now;
    }

    /// Records the beginning of a fault, and counts it under `kind`.
    pub fn fault_begins(&mut self, kind: &'static str) {
        *self.stats.faults.entry(kind).or_default() += 1;
        self.history.faults += 1;
        self.record_disturbance();
        self.steady_since = None;
    }

    /// Records the end of a fault.
    pub fn fault_ends(&mut self) {
        self.history.faults -= 1;
        self.record_disturbance();
    }

    /// Records that a node has adopted a view.
    pub fn view_changed(&mut self) {
        self.record_disturbance();
        self.steady_since = None;
    }

    /// Enters or leaves the steady state. `undisturbed` is true if there is no fault and every member serves under the
    /// newest view. The steady state begins `steady_after` milliseconds after the last fault or view change.
    pub fn update_steady(&mut self, now: u64, undisturbed: bool, steady_after: u64) {
        if !undisturbed || self.history.faults > 0 {
            self.steady_since = None;
        } else if self.steady_since.is_none() && now >= self.history.last + steady_after {
            self.steady_since = Some(now);
        }
    }

    fn record_disturbance(&mut self) {
        self.history.changes += 1;
        self.history.last = self.now;
    }

    /// Records that a Get is called; returns the oldest value that it may return.
    pub fn begin_get(&mut self, key: usize) -> Floor {
        self.stats.gets += 1;
        self.gets[key] += 1;
        self.floor(key)
    }

    /// The oldest value that a Get may return if it starts now.
    #[must_use]
    pub fn floor(&self, key: usize) -> Floor {
        Floor { value: self.floors[key], called_at: self.removes_called[key] }
    }

    /// Records that a Get has ended or was cancelled.
    pub fn end_get(&mut self, key: usize) {
        self.gets[key] -= 1;
    }

    /// P1: checks the value that a Get has returned.
    pub fn check_get(&mut self, at: u64, node: usize, key: usize, value: u64, floor: Floor, source: Source) {
        self.stats.answered += 1;
        if let Some(stale) = self.describe_if_stale(key, value, floor) {
            self.report_violation(at, "P1", format!("n{node} answered from {source:?} with {stale}"));
        }
    }

    /// P13: checks the value that a client with a near cache has returned.
    pub fn check_client_get(&mut self, client: usize, key: usize, value: u64, floor: Floor) {
        self.stats.client_reads += 1;
        if let Some(stale) = self.describe_if_stale(key, value, floor) {
            self.report_violation(self.now, "P13", format!("client {client} returned {stale}"));
        }
    }

    fn describe_if_stale(&mut self, key: usize, value: u64, floor: Floor) -> Option<String> {
        if value >= floor.value {
            return None;
        }
        // A Set that was called less than a window before the Remove may reach the owner after it. The two are
        // concurrent and have no order.
        let set = self.sets[key].iter().find(|(counter, _)| *counter == value);
        if set.is_some_and(|(_, called_at)| floor.called_at <= called_at + self.window) {
            self.stats.unordered += 1;
            return None;
        }
        let Floor { value: oldest, .. } = floor;
        let set = if set.is_some() { " (from a Set)" } else { "" };
        Some(format!("{value}{set} for key-{key}; the last Remove requires at least {oldest}"))
    }

    /// Counts the answer of a node that may serve stale copies. P1 does not apply to it.
    pub fn count_exempt_get(&mut self, value: u64, floor: Floor) {
        self.stats.answered += 1;
        self.stats.stale += u64::from(value < floor.value);
    }

    /// Records that a Set of this counter is called.
    pub fn record_set(&mut self, key: usize, counter: u64) {
        self.sets[key].push((counter, self.now));
    }

    /// P5: checks how many milliseconds after its deadline a call has ended.
    pub fn check_deadline(&mut self, at: u64, operation: &'static str, node: usize, late: u64) {
        self.stats.latest = self.stats.latest.max(late);
        if late > MAX_OVERRUN {
            self.report_violation(
                at,
                "P5",
                format!("a {operation} at n{node} ended {late} ms after its deadline"),
            );
        }
    }

    /// Records that a Remove, Set or Flush is called.
    pub fn begin_write(&mut self, keys: Vec<(usize, u64)>, enough_time: bool, majority: bool) -> WriteRecord {
        self.stats.removes += 1;
        for (key, _) in &keys {
            self.writes[*key] += 1;
        }
        let FaultHistory { faults, changes, last } = self.history;
        WriteRecord {
            with_get: keys.iter().any(|(key, _)| self.gets[*key] > 0),
            called_at: self.now,
            keys,
            enough_time,
            majority,
            changes,
            faults,
            settled_before: self.now > last + self.bound + self.window,
        }
    }

    /// Records the result of a Remove, Set or Flush; `None` if it is unknown. The write may have effects until `until`.
    pub fn end_write(&mut self, record: &WriteRecord, succeeded: Option<bool>, until: u64) {
        for (key, counter) in &record.keys {
            self.writes[*key] -= 1;
            self.writes_over[*key] = self.writes_over[*key].max(until).max(self.now);
            if succeeded == Some(true) {
                self.floors[*key] = self.floors[*key].max(*counter);
                self.removes_called[*key] = self.removes_called[*key].max(record.called_at);
            }
        }
        let across = record.faults > 0 || self.history.changes != record.changes;
        self.stats.called_across += u64::from(across);
        let Some(succeeded) = succeeded else { return };
        self.stats.succeeded += u64::from(succeeded);
        self.stats.across += u64::from(succeeded && across);
        self.stats.with_get += u64::from(succeeded && record.with_get);
        let count = |share: &mut (u64, u64)| {
            share.0 += 1;
            share.1 += u64::from(succeeded);
        };
        if record.enough_time && !across && self.steady_since.is_some_and(|since| since < record.called_at) {
            count(&mut self.stats.steady);
        } else if record.enough_time && record.faults > 0 && record.settled_before && record.majority {
            count(&mut self.stats.with_faults);
        }
    }

    /// P4: checks a new load against the other loads of its key in progress. Two loads at one node are a violation if
    /// they should have been coalesced. In the steady state there must be no other load at any node.
    pub fn check_concurrent_loads(
        &mut self,
        now: u64,
        key: usize,
        load: &RunningLoad,
        others: &[RunningLoad],
    ) {
        let node = load.node;
        let duplicate = |other: &&RunningLoad| other.node == node && could_share_flight(other, load);
        if let Some(RunningLoad { started, .. }) = others.iter().find(duplicate) {
            let what = format!(
                "n{node} loads key-{key} although its load from {started} still runs, and no purge came between"
            );
            self.report_violation(now, "P4", what);
        }
        let Some(since) = self.steady_since else { return };
        if self.writes[key] > 0 {
            return;
        }
        // Loads that were queued while no node held a lease are still being sent one by one.
        let counts_from = (since + RECOVERY_TIME).max(self.writes_over[key]);
        if let Some(RunningLoad { node: other, started, .. }) =
            others.iter().find(|load| load.started > counts_from)
        {
            let what =
                format!("n{node} loads key-{key} although a load at n{other} from {started} still runs");
            self.report_violation(now, "P4", what);
        }
    }

    /// The records that justify each node's loads.
    pub fn reasons(&mut self) -> &mut Reasons {
        &mut self.reasons
    }

    /// P4: checks that a node has a reason for a load. `waited` is the time since the start of the load's flight, by
    /// the node's clock.
    pub fn check_load_reason(&mut self, now: u64, node: usize, key: usize, name: &Key, waited: u64) {
        if !self.reasons.may_load(now, node, key, name, waited) {
            let what = format!(
                "n{node} loads key-{key}, but does not own it, no peer has asked for it, and its owners were reachable"
            );
            self.report_violation(now, "P4", what);
        }
    }

    /// P4: checks that a node, by this view, fetches a key from its owner, or from the second owner after the first
    /// could not be reached.
    pub fn check_fetch(
        &mut self,
        now: u64,
        node: usize,
        peer: &str,
        key: usize,
        name: &Key,
        view: &Arc<View>,
    ) {
        if !self.reasons.may_fetch(now, node, peer, key, name, view) {
            let what = format!("n{node} fetches key-{key} from {peer}, but its owner was reachable");
            self.report_violation(now, "P4", what);
        }
    }
}

/// True if the later load should have joined the earlier one's flight: the key was not purged in between, and both
/// flights are of the same kind. The kind changes when a node gains or loses its lease, so one of each may run.
fn could_share_flight(one: &RunningLoad, other: &RunningLoad) -> bool {
    let flights = one.flight.zip(other.flight);
    // Loads do not always start in flight order: a flight may wait in a queue, or for previous owners.
    flights.is_some_and(|(one, other)| {
        one.shared == other.shared && one.generation >= other.purged && other.generation >= one.purged
    })
}
