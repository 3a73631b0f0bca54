//! The simulated database: a counter for each key, the loads in progress, and its current fault.

use groupcache_cluster::simulation::FlightInfo;

use crate::plan::Plan;
use crate::rng::SeededRng;

/// The current fault of the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SourceFault {
    /// Loads are fast, and occasionally slow.
    #[default]
    None,
    /// Loads take hundreds of milliseconds to seconds.
    Slow,
    /// Every second load fails.
    Failing,
    /// Every third load panics.
    Panicking,
    /// Every third load never ends.
    Hanging,
}

/// A running load.
#[derive(Clone, Copy, Debug)]
pub struct RunningLoad {
    /// The number of the load.
    pub id: u64,
    /// The slot of the node that loads.
    pub node: usize,
    /// When it started.
    pub started: u64,
    /// The flight that the load belongs to.
    pub flight: Option<FlightInfo>,
}

/// The counters of all keys, and the running loads.
#[derive(Debug)]
pub struct Database {
    rng: SeededRng,
    counters: Vec<u64>,
    loading: Vec<Vec<RunningLoad>>,
    loads: u64,
    /// The current fault.
    pub fault: SourceFault,
}

/// How a load ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadOutcome {
    /// It succeeds after this many milliseconds.
    Answers(u64),
    /// It fails after this many milliseconds.
    Fails(u64),
    /// It panics after this many milliseconds.
    Panics(u64),
    /// It never ends.
    Hangs,
}

impl Database {
    /// A source whose counters are all zero.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        Database {
            rng: SeededRng::new(plan.seed, 3),
            counters: vec![0; plan.keys],
            loading: vec![Vec::new(); plan.keys],
            loads: 0,
            fault: SourceFault::None,
        }
    }

    /// Changes a key; returns its new counter.
    pub fn bump(&mut self, key: usize) -> u64 {
        self.counters[key] += 1;
        self.counters[key]
    }

    /// The newest counter of a key that satisfies `matches`, if there is one.
    #[must_use]
    pub fn newest(&self, key: usize, matches: impl Fn(u64) -> bool) -> Option<u64> {
        (0..=self.counters[key]).rev().find(|counter| matches(*counter))
    }

    /// True if a node is loading a key.
    #[must_use]
    pub fn is_loading(&self, key: usize, node: usize) -> bool {
        self.loading[key].iter().any(|load| load.node == node)
    }

    /// The number of loads so far.
    #[must_use]
    pub fn loads(&self) -> u64 {
        self.loads
    }

    /// The number of running loads.
    #[must_use]
    pub fn running(&self) -> usize {
        self.loading.iter().map(Vec::len).sum()
    }

    /// Starts a load. Returns it with its number, the key's current counter, the other running loads of the key, and
    /// how the load will end.
    pub fn start(
        &mut self,
        key: usize,
        load: RunningLoad,
    ) -> (RunningLoad, u64, Vec<RunningLoad>, LoadOutcome) {
        self.loads += 1;
        let others = self.loading[key].clone();
        let load = RunningLoad { id: self.loads, ..load };
        self.loading[key].push(load);
        (load, self.counters[key], others, self.outcome())
    }

    /// Removes a load that has ended.
    pub fn end(&mut self, key: usize, id: u64) {
        self.loading[key].retain(|load| load.id != id);
    }

    fn outcome(&mut self) -> LoadOutcome {
        let rng = &mut self.rng;
        let quick = if rng.permille(50) { rng.number(50, 600) } else { rng.number(1, 12) };
        match self.fault {
            SourceFault::Slow => LoadOutcome::Answers(rng.number(100, 2500)),
            SourceFault::Failing if rng.permille(500) => LoadOutcome::Fails(quick),
            SourceFault::Panicking if rng.permille(333) => LoadOutcome::Panics(quick),
            SourceFault::Hanging if rng.permille(333) => LoadOutcome::Hangs,
            _ => LoadOutcome::Answers(quick),
        }
    }
}
