//! The state that all nodes of a run share: the time, the database, the checker and the journal.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use groupcache_store::value::Key;
use parking_lot::Mutex;

use crate::checker::Checker;
use crate::database::Database;
use crate::journal::Journal;
use crate::plan::{MAX_NODES, Plan};
use crate::values;

/// The environment of the nodes. None of its locks is held across an await, or while another one is taken, except the
/// journal's, which may be taken last.
#[derive(Debug)]
pub struct Shared {
    /// The plan of the run.
    pub plan: Plan,
    /// The names of the keys.
    pub keys: Arc<[Key]>,
    now: AtomicU64,
    interrupted: [AtomicU64; MAX_NODES],
    /// The number of calls whose callers wait.
    pub running_calls: AtomicUsize,
    /// The database that loads read.
    pub database: Mutex<Database>,
    /// The checker.
    pub checker: Mutex<Checker>,
    journal: Mutex<Journal>,
}

impl Shared {
    /// The environment of a new run.
    #[must_use]
    pub fn new(plan: Plan, keep_journal: bool) -> Arc<Self> {
        let keys = plan.all_keys();
        Arc::new(Shared {
            now: AtomicU64::new(0),
            interrupted: Default::default(),
            running_calls: AtomicUsize::new(0),
            database: Mutex::new(Database::new(&plan)),
            checker: Mutex::new(Checker::new(&plan)),
            journal: Mutex::new(Journal::new(keep_journal)),
            keys,
            plan,
        })
    }

    /// The simulation's time in milliseconds. No node uses it.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    /// Advances the time by a millisecond; returns the new time.
    pub fn advance(&self) -> u64 {
        self.now.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// When a node's process last ended, or resumed after a freeze. Earlier calls may miss their deadlines.
    #[must_use]
    pub fn interrupted(&self, node: usize) -> u64 {
        self.interrupted[node].load(Ordering::Relaxed)
    }

    /// Notes that a node's process ends or resumes now.
    pub fn interrupt(&self, node: usize) {
        self.interrupted[node].store(self.now(), Ordering::Relaxed);
    }

    /// Adds an event at a node to the journal.
    pub fn note(&self, what: &'static str, node: usize, subject: u64, detail: u64) {
        self.journal.lock().note(self.now(), what, node, subject, detail);
    }

    /// The journal.
    pub fn journal(&self) -> parking_lot::MutexGuard<'_, Journal> {
        self.journal.lock()
    }

    /// The source's counter at the time of a value's load. "No such key" has no counter: it counts as the newest
    /// deletion. Bytes that were never a value of the key are a violation.
    #[must_use]
    pub fn counter_of(&self, key: usize, value: Option<&[u8]>) -> u64 {
        match value {
            Some(bytes) => values::counter(&self.plan, key, bytes).unwrap_or_else(|| {
                let what = format!("key-{key} never had the value {}", bytes.escape_ascii());
                self.checker.lock().report_violation(self.now(), "value", what);
                u64::MAX
            }),
            None => self.database.lock().newest(key, |counter| self.plan.is_absent(counter)).unwrap_or(0),
        }
    }

    /// The index of a key.
    #[must_use]
    pub fn key_index(&self, key: &Key) -> usize {
        self.keys.iter().position(|one| one == key).unwrap_or(0)
    }
}

/// The name of the node in a slot, as in memberships.
#[must_use]
pub fn name(node: usize) -> String {
    format!("n{node}")
}

/// The slot of the node with this name.
#[must_use]
pub fn node_of(name: &str) -> usize {
    name[1..].parse().unwrap_or(0)
}
