//! Concurrent callers at all nodes, and the histories of their keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use groupcache_history::history::History;
use groupcache_history::operation::{Call, Operation, Outcome, Reply, Value};
use groupcache_history::workload::Usage;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::linearizable::cluster::Cluster;
use crate::linearizable::group_calls::{self, CallError, Encoding};
use crate::linearizable::memory::{PAGES, PAGES_THAT_FIT};
use crate::rng::SeededRng;
use crate::shared::Shared;

/// The timeout of a patient caller in milliseconds. It leaves time for several failovers.
pub(super) const TIMEOUT: u64 = 8000;

/// The number of keys that are used rarely, so that they keep a value across faults.
const COLD_KEYS: usize = 16;

/// Probabilities per mille in each millisecond: of a call to a hot key, of one to any other key, that a burst of calls
/// to one hot key begins, and of a call during a burst.
const HOT_CALLS: u64 = 40;
const COLD_CALLS: u64 = 15;
const BURSTS: u64 = 6;
const BURST_CALLS: u64 = 600;

/// The same for a call to a page of a full group, and the most such calls at a time. Without that limit, the writes
/// that a fault has held up could replace all entries at once.
const PAGE_CALLS: u64 = 120;
const MAX_PAGE_CALLS: usize = 6;

/// In a full group, this many sets of hot keys take turns of this many milliseconds, so that keys with hot copies
/// become idle, and are used again around the time of their eviction.
const HOT_SETS: usize = 6;
const HOT_TIME: u64 = 300;

/// The fraction (per mille) of writes whose callers give up early.
const IMPATIENT_WRITES: u64 = 60;

/// A failed Flush may take effect on any key at any later time, which weakens the check, so there are few.
const MAX_FLUSHES: usize = 3;

/// The history of Flushes has this index. The key with the index is not used.
const FLUSHES: usize = 0;

/// The index of a key, and that of a call in its history.
type CallId = (usize, usize);

/// The results of the calls that have ended in this millisecond. The order in which a crash drops calls varies, so they
/// are sorted.
type Results = Arc<Mutex<BTreeMap<CallId, Result<Reply, CallError>>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Patient,
    /// Its deadline is this many milliseconds away. If it fails, it writes again at another node.
    ShortDeadline(u64),
    /// Likewise, but it drops the call long before the deadline.
    Cancels(u64),
    /// Its call must succeed.
    Probe,
}

/// Calls that a healed cluster must answer.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    GetAll,
    SetAll,
    DeleteAll,
    SetPagesThatFit,
}

/// Reports the result of a call when it is dropped, which a crash also does.
struct CallGuard {
    id: CallId,
    result: Result<Reply, CallError>,
    results: Results,
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.results.lock().insert(self.id, self.result.clone());
    }
}

pub(super) struct Callers {
    /// Whether new calls begin.
    pub(super) is_active: bool,
    /// The writes of patient callers that have ended.
    pub(super) patient_writes: Vec<Operation>,
    /// The first probe that failed.
    pub(super) failed_probe: Option<String>,
    shared: Arc<Shared>,
    rng: SeededRng,
    histories: Vec<History>,
    /// The keys that keep the group full; none if it has free memory.
    pages: Range<usize>,
    usages: [Usage; 5],
    /// Sets of hot keys, with one key for each of the usages.
    hot: Vec<usize>,
    /// The index in `hot` of the set that is in use.
    hot_set: usize,
    /// The index in `usages` of the last burst, and its end.
    burst: (usize, u64),
    /// The probability per mille of a Flush in place of a call to a cold key.
    flushes: u64,
    running: BTreeMap<CallId, Caller>,
    results: Results,
    /// The keys whose callers have just given up, with their nodes.
    rewrites: Vec<(usize, usize)>,
}

impl Callers {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let mut rng = SeededRng::new(shared.plan.seed, 21);
        let is_full = shared.plan.full.is_some();
        let usages = if is_full { Usage::WHEN_FULL } else { Usage::WITH_FREE_MEMORY };
        let pages = 1 + COLD_KEYS..1 + COLD_KEYS + if is_full { PAGES } else { 0 };
        let hot = pages.end..pages.end + usages.len() * if is_full { HOT_SETS } else { 1 };
        Callers {
            is_active: false,
            patient_writes: Vec::new(),
            failed_probe: None,
            shared: Arc::clone(shared),
            histories: vec![History::default(); hot.end],
            pages,
            usages,
            hot: hot.collect(),
            hot_set: 0,
            burst: (0, 0),
            flushes: rng.one_of(&[0, 0, 10]),
            running: BTreeMap::new(),
            results: Results::default(),
            rewrites: Vec::new(),
            rng,
        }
    }

    /// The operations of each key by its index, with the Flushes that may affect them.
    pub(super) fn histories(&self) -> impl Iterator<Item = Vec<Operation>> {
        let flushes = self.histories[FLUSHES].operations();
        self.histories.iter().enumerate().map(move |(key, history)| {
            let flushes = if key == FLUSHES { &[] } else { flushes };
            [history.operations(), flushes].concat()
        })
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        (1..self.histories.len()).map(key_of)
    }

    /// Calls the keys that are used rarely, so that what becomes of these calls stays visible. `call` gets a new value.
    pub(super) fn call_cold_keys(&mut self, cluster: &Cluster, call: impl Fn(Value) -> Call) {
        for key in 1..=COLD_KEYS {
            if let Some(node) = self.random_node(cluster, None) {
                let call = call(self.histories[key].new_value());
                self.begin(cluster, node, key, call, Caller::Patient);
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn begin_burst(&mut self) {
        self.burst = (self.rng.index(self.usages.len()), self.shared.now() + self.rng.number(10, 30));
    }

    /// Begins the calls of this millisecond.
    pub(super) fn begin_calls(&mut self, cluster: &Cluster) {
        for (key, node) in std::mem::take(&mut self.rewrites) {
            let set = Call::Set(self.histories[key].new_value(), None);
            let call = self.rng.one_of(&[set, set, Call::Delete]);
            if let Some(other) = self.random_node(cluster, Some(node)) {
                self.begin(cluster, other, key, call, Caller::Patient);
            }
        }
        if !self.is_active {
            return;
        }
        if !self.pages.is_empty() {
            self.keep_full(cluster);
        }
        if self.rng.permille(BURSTS) {
            self.begin_burst();
        }
        if self.shared.now() < self.burst.1 && self.rng.permille(BURST_CALLS) {
            self.call_hot_key(cluster, self.burst.0);
        }
        if self.rng.permille(HOT_CALLS) {
            let index = self.rng.index(self.usages.len());
            self.call_hot_key(cluster, index);
        }
        if self.rng.permille(COLD_CALLS) {
            let flushes =
                self.histories[FLUSHES].operations().len() < MAX_FLUSHES && self.rng.permille(self.flushes);
            let key = if flushes { FLUSHES } else { self.any_key_but_a_page() };
            self.call_key(cluster, key, Usage::Mixed);
        }
    }

    /// Reads every key at some node.
    pub(super) fn read_all(&mut self, cluster: &Cluster) {
        for key in 1..self.histories.len() {
            if let Some(node) = self.random_node(cluster, None) {
                self.begin(cluster, node, key, Call::Get, Caller::Patient);
            }
        }
    }

    /// Makes calls at one node, and requires success.
    pub(super) fn probe(&mut self, cluster: &Cluster, node: usize, probe: Probe) {
        let keys = match probe {
            Probe::SetPagesThatFit => self.pages.start..self.pages.start + PAGES_THAT_FIT,
            Probe::GetAll | Probe::SetAll | Probe::DeleteAll => 1..self.histories.len(),
        };
        for key in keys {
            let call = match probe {
                Probe::GetAll => Call::Get,
                Probe::SetAll | Probe::SetPagesThatFit => Call::Set(self.histories[key].new_value(), None),
                Probe::DeleteAll => Call::DeleteAndCount,
            };
            self.begin(cluster, node, key, call, Caller::Probe);
        }
    }

    /// Records the calls that have ended.
    pub(super) fn record_results(&mut self) {
        let results = std::mem::take(&mut *self.results.lock());
        for ((key, index), result) in results {
            let outcome = match result {
                Ok(reply) => Outcome::Replied(reply),
                Err(CallError::GroupFull) => Outcome::Refused,
                Err(CallError::Other(_)) => Outcome::Failed,
            };
            let reason = if let Err(CallError::Other(reason)) = &result { reason.as_str() } else { "" };
            let operation = self.histories[key].end(index, outcome, Duration::from_millis(self.shared.now()));
            let text = || format!("key-{key} ends {operation} {reason}");
            self.shared.journal().describe(self.shared.now(), text);
            match (self.running.remove(&(key, index)), result.is_ok()) {
                (Some(Caller::Patient), _) if operation.call != Call::Get => {
                    self.patient_writes.push(operation);
                }
                (Some(Caller::ShortDeadline(_) | Caller::Cancels(_)), false) if key != FLUSHES => {
                    self.rewrites.push((key, operation.node));
                }
                (Some(Caller::Probe), false) => {
                    self.failed_probe
                        .get_or_insert_with(|| format!("a call failed after recovery: {}", text()));
                }
                _ => {}
            }
        }
    }

    fn random_node(&mut self, cluster: &Cluster, except: Option<usize>) -> Option<usize> {
        let mut nodes = cluster.open_nodes();
        nodes.retain(|node| Some(*node) != except);
        (!nodes.is_empty()).then(|| self.rng.one_of(&nodes))
    }

    fn any_key_but_a_page(&mut self) -> usize {
        let key = 1 + self.rng.index(self.histories.len() - self.pages.len() - 1);
        if key < self.pages.start { key } else { key + self.pages.len() }
    }

    fn keep_full(&mut self, cluster: &Cluster) {
        if self.shared.now().is_multiple_of(HOT_TIME) {
            self.hot_set = self.rng.index(HOT_SETS) * self.usages.len();
        }
        let running = self.running.range((self.pages.start, 0)..(self.pages.end, 0));
        if self.rng.permille(PAGE_CALLS) && running.count() < MAX_PAGE_CALLS {
            let key = self.pages.start + self.rng.index(self.pages.len());
            self.call_key(cluster, key, Usage::Page);
        }
    }

    fn call_hot_key(&mut self, cluster: &Cluster, usage: usize) {
        let index = self.hot_set + usage;
        if self.histories[self.hot[index]].is_full() {
            self.hot[index] = self.histories.len();
            self.histories.push(History::default());
        }
        self.call_key(cluster, self.hot[index], self.usages[usage]);
    }

    fn call_key(&mut self, cluster: &Cluster, key: usize, usage: Usage) {
        let history = &self.histories[key];
        let call = match key {
            _ if history.is_busy() => return,
            FLUSHES => Call::Flush,
            _ if history.is_full() => Call::Get,
            _ => usage.next_call(history, |below| self.rng.number(0, below)),
        };
        let longest = self.rng.one_of(&[8, 30, 1500]);
        let patience = self.rng.number(1, longest);
        let caller = if call != Call::Get && self.rng.permille(IMPATIENT_WRITES) {
            self.rng.one_of(&[Caller::ShortDeadline(patience), Caller::Cancels(patience)])
        } else {
            Caller::Patient
        };
        if let Some(node) = self.random_node(cluster, None) {
            self.begin(cluster, node, key, call, caller);
        }
    }

    fn begin(&mut self, cluster: &Cluster, node: usize, key: usize, call: Call, caller: Caller) {
        let now = self.shared.now();
        let id = (key, self.histories[key].begin(node, call, Duration::from_millis(now)));
        self.running.insert(id, caller);
        self.shared.journal().describe(now, || format!("key-{key} begins n{node} {call}, {caller:?}"));
        let mut guard = CallGuard {
            id,
            result: Err(CallError::Other("cancelled".to_owned())),
            results: Arc::clone(&self.results),
        };
        let (deadline, cancels) = match caller {
            Caller::ShortDeadline(patience) => (Duration::from_millis(patience), Duration::MAX),
            Caller::Cancels(patience) => (Duration::from_millis(TIMEOUT), Duration::from_millis(patience)),
            Caller::Patient | Caller::Probe => (Duration::from_millis(TIMEOUT), Duration::MAX),
        };
        let encoding = if self.pages.contains(&key) {
            Encoding::Page(xxh64(&key.to_le_bytes()))
        } else {
            Encoding::Number
        };
        let key = key_of(key);
        // A paused node sees the call, and starts its timeout, only when it resumes.
        cluster.spawn(node, |node| async move {
            let Some(group) = node.group() else { return };
            let call = Box::pin(group_calls::run(&group, key, encoding, call, Instant::now() + deadline));
            if let Ok(result) = timeout(cancels, call).await {
                guard.result = result;
            }
            drop(guard);
        });
    }
}

fn key_of(index: usize) -> Key {
    Key::new(format!("key-{index}"), usize::MAX).expect("a valid key")
}
