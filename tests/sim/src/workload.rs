//! The client workload: the seed determines which calls are made, when, and at which node.

use crate::plan::Plan;
use crate::rng::SeededRng;
use crate::tags::Selection;

/// Timeouts of Gets and of Removes, in milliseconds.
const GET_TIMEOUTS: [u64; 8] = [5, 20, 100, 1000, 5000, 5000, 30_000, 30_000];
const REMOVE_TIMEOUTS: [u64; 8] = [5, 100, 1000, 5000, 20_000, 20_000, 30_000, 30_000];

/// The fraction of Removes (per mille) that are followed by Gets of the same key, and within how many milliseconds.
const FOLLOWED: u64 = 300;
const FOLLOWED_WITHIN: u64 = 40;

/// With direct writes, the fraction of Gets (per mille) that are repeated at their node often enough for a grant, even
/// if the group is write-heavy.
const LONG_BURSTS: u64 = 200;

/// The fraction of Gets (per mille) whose callers fill a missing key. Key-value groups only.
const FILLS: u64 = 100;

/// The fraction of writes (per mille) that are retried at another node if they take too long, and the longest wait
/// before such a retry, in milliseconds.
const RETRIED: u64 = 400;
const MAX_RETRY_TIMEOUT: u64 = 3000;

/// For how many milliseconds after a membership change extra Removes are issued.
const REMOVES_AFTER_CHANGE: u64 = 300;

/// The kind of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A Get, or a GetMany for several keys.
    Get,
    /// A Remove, or a RemoveMany for several keys.
    Remove,
    /// A removal by tag or by prefix, which matches the call's keys.
    RemoveMatching(Selection),
    /// A Set.
    Set,
    /// A Flush, which removes all keys.
    Flush,
    /// A Get whose caller fills the key if it is missing.
    Fill,
}

/// A call for a client to make.
#[derive(Clone, Debug)]
pub struct CallSpec {
    /// The kind of the call.
    pub operation: Operation,
    /// The indexes of the keys.
    pub keys: Vec<usize>,
    /// The slot of the node that is called.
    pub node: usize,
    /// The time until the deadline, in milliseconds.
    pub timeout: u64,
    /// The time after which the caller cancels, in milliseconds.
    pub cancels_after: Option<u64>,
    /// Whether the caller then retries the write at another node.
    pub retries: bool,
}

/// Generates the calls of all clients.
#[derive(Debug)]
pub struct Workload {
    rng: SeededRng,
    /// Decides which writes are retried.
    retry_rng: SeededRng,
    keys: usize,
    gets: u64,
    removes: u64,
    /// The fraction of Gets (per mille) whose callers fill a missing key.
    fills: u64,
    has_tags: bool,
    has_long_bursts: bool,
    /// Gets that follow a Remove: their times and keys.
    follow_ups: Vec<(u64, usize)>,
    /// The times of Removes that are called because the membership changes.
    extra_removes: Vec<u64>,
}

impl Workload {
    /// Creates the workload of a plan.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        let keys = plan.keys;
        let gets = plan.gets;
        let removes = plan.removes;
        let rng = SeededRng::new(plan.seed, 6);
        let retry_rng = SeededRng::new(plan.seed, 8);
        let fills = if plan.is_key_value { FILLS } else { 0 };
        Workload {
            rng,
            retry_rng,
            keys,
            gets,
            removes,
            fills,
            has_tags: plan.has_tags,
            has_long_bursts: plan.direct.is_some(),
            follow_ups: Vec::new(),
            extra_removes: Vec::new(),
        }
    }

    /// The calls of this millisecond, at these running nodes.
    pub fn step(&mut self, now: u64, running: &[usize]) -> Vec<CallSpec> {
        let mut calls = Vec::new();
        if running.is_empty() {
            return calls;
        }
        if self.rng.permille(self.gets) {
            self.add_gets(running, &mut calls);
        }
        let follow_ups: Vec<(u64, usize)> = self.follow_ups.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, key) in follow_ups {
            let node = self.rng.one_of(running);
            calls.push(self.get(node, vec![key]));
        }
        let extra = self.extra_removes.extract_if(.., |at| *at <= now).count();
        for _ in 0..extra + usize::from(self.rng.permille(self.removes)) {
            let node = self.rng.one_of(running);
            let call = self.write(node);
            // Clients that are notified of a change read the key while its purges are in flight.
            if self.gets > 0 && self.rng.permille(FOLLOWED) {
                let gets = self.rng.number(1, 10);
                self.follow_ups
                    .extend((0..gets).map(|_| (now + self.rng.number(1, FOLLOWED_WITHIN), call.keys[0])));
            }
            calls.push(call);
        }
        calls
    }

    /// Schedules extra Removes for the time when a membership change is moving entries.
    pub fn membership_changes(&mut self, now: u64) {
        if self.rng.permille(500) {
            let removes = self.rng.number(2, 10);
            self.extra_removes.extend((0..removes).map(|_| now + self.rng.number(1, REMOVES_AFTER_CHANGE)));
        }
    }

    /// Adds one or more Gets of a key, at one or more nodes, and occasionally a GetMany.
    fn add_gets(&mut self, running: &[usize], calls: &mut Vec<CallSpec>) {
        if self.has_long_bursts && self.rng.permille(LONG_BURSTS) {
            return self.add_long_burst(running, calls);
        }
        let burst = if self.rng.permille(40) { self.rng.number(2, 8) } else { 1 };
        let key = self.key();
        let same = self.rng.permille(500);
        let first = self.rng.one_of(running);
        for _ in 0..burst {
            let node = if same { first } else { self.rng.one_of(running) };
            calls.push(self.get(node, vec![key]));
        }
        if self.rng.permille(60) {
            let keys = self.several_keys(5);
            calls.push(self.get(first, keys));
        }
    }

    fn add_long_burst(&mut self, running: &[usize], calls: &mut Vec<CallSpec>) {
        let key = self.key();
        let node = self.rng.one_of(running);
        for _ in 0..self.rng.number(9, 12) {
            calls.push(self.get(node, vec![key]));
        }
    }

    /// A random key. Lower indexes are more frequent.
    fn key(&mut self) -> usize {
        self.rng.index(self.keys).min(self.rng.index(self.keys))
    }

    fn several_keys(&mut self, most: usize) -> Vec<usize> {
        let mut keys: Vec<usize> = (0..most).map(|_| self.key()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    fn get(&mut self, node: usize, keys: Vec<usize>) -> CallSpec {
        let timeout = self.rng.one_of(&GET_TIMEOUTS);
        let cancels_after = self.rng.permille(40).then(|| self.rng.number(1, 60));
        let fills = self.fills > 0 && keys.len() == 1 && self.rng.permille(self.fills);
        let operation = if fills { Operation::Fill } else { Operation::Get };
        CallSpec { operation, keys, node, timeout, cancels_after, retries: false }
    }

    /// A Remove, Set or Flush.
    fn write(&mut self, node: usize) -> CallSpec {
        let timeout = self.rng.one_of(&REMOVE_TIMEOUTS);
        let cancels_after = self.rng.permille(30).then(|| self.rng.number(1, 300));
        let (operation, keys) = match self.rng.number(0, 1000) {
            0..5 => (Operation::Flush, (0..self.keys).collect()),
            5..120 => (Operation::Remove, self.several_keys(3)),
            120..280 => (Operation::Set, vec![self.key()]),
            400.. if self.has_tags => {
                let selection = Selection::with_key(self.key(), &mut self.rng);
                (
                    Operation::RemoveMatching(selection),
                    (0..self.keys).filter(|key| selection.matches(*key)).collect(),
                )
            }
            _ => (Operation::Remove, vec![self.key()]),
        };
        let retries = cancels_after.is_none() && self.retry_rng.permille(RETRIED);
        let cancels_after =
            if retries { Some(self.retry_rng.number(1, MAX_RETRY_TIMEOUT)) } else { cancels_after };
        CallSpec { operation, keys, node, timeout, cancels_after, retries }
    }
}
