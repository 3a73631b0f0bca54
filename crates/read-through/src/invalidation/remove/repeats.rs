//! Repeats failed Removes in the background (R7).
//!
//! A member that has missed such a Remove keeps the old value, and no voter has logged the purge for it. The caller
//! was told, but many callers do not try again.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_memory::table_budget::{Table, TableCharge};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::cache::LocalCache;
use crate::invalidation::remove::removal::Removal;
use crate::invalidation::remove::round::Rounds;
use crate::invalidation::remove::scope::Scope;

/// The memory for the Removes that wait: some 40,000 short keys. Further ones are not repeated, because a Flush in
/// their place would let one partitioned node empty the whole cluster.
const MAX_BYTES: usize = 4 << 20;

/// How long a Remove waits for this node to reach the voters again.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Each attempt purges the members that it reaches, so there are only a few.
const MAX_ATTEMPTS: u32 = 5;

/// The pause before the next Removes start, and after some have failed.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);

/// The Removes that are repeated at the same time.
const CONCURRENT: usize = 64;

/// Failed Removes of keys are merged up to this many keys.
const MAX_KEYS: usize = 256;

/// The failed Removes of one group.
pub(super) struct Repeats {
    cache: Arc<LocalCache>,
    queue: Mutex<RepeatQueue>,
    /// Changes under the lock of the queue.
    charge: TableCharge,
}

#[derive(Default)]
struct RepeatQueue {
    removes: VecDeque<Unfinished>,
    bytes: usize,
    /// True while a task works on the queue.
    is_running: bool,
}

struct Unfinished {
    what: PurgeTarget,
    source_version: Option<u64>,
    attempts: u32,
    give_up_at: Instant,
}

impl Unfinished {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.what.heap_bytes()
    }

    /// Adds the keys of another Remove, if one purge can serve both. Returns whether it has.
    fn merge(&mut self, other: &Unfinished) -> bool {
        match (&self.what, &other.what) {
            _ if self.attempts != other.attempts || self.source_version != other.source_version => false,
            (PurgeTarget::Keys(keys), PurgeTarget::Keys(more)) if keys.len() + more.len() <= MAX_KEYS => {
                self.what = PurgeTarget::Keys(keys.iter().chain(more.iter()).cloned().collect());
                true
            }
            (what, other) => what == other,
        }
    }
}

impl RepeatQueue {
    /// Returns false if the queue is full.
    fn push(&mut self, remove: Unfinished) -> bool {
        if self.bytes + remove.bytes() > MAX_BYTES {
            return false;
        }
        if let Some(last) = self.removes.back_mut() {
            let before = last.bytes();
            if last.merge(&remove) {
                self.bytes += last.bytes() - before;
                return true;
            }
        }
        self.bytes += remove.bytes();
        self.removes.push_back(remove);
        true
    }

    fn pop(&mut self) -> Option<Unfinished> {
        let remove = self.removes.pop_front()?;
        self.bytes -= remove.bytes();
        Some(remove)
    }
}

impl Repeats {
    pub(super) fn new(cache: Arc<LocalCache>) -> Arc<Self> {
        let charge = cache.memory.tables.charge(Table::Invalidations);
        Arc::new(Repeats { cache, queue: Mutex::default(), charge })
    }

    /// Repeats a Remove later. A Set is repeated without its value, which may be outdated by then.
    pub(super) fn add(self: &Arc<Self>, what: &PurgeTarget, source_version: Option<u64>) {
        let source_version = rules::version_of_late_purge(source_version);
        let give_up_at = after(Instant::now(), MAX_AGE);
        self.push(Unfinished { what: what.compact(), source_version, attempts: 0, give_up_at });
        let was_running = std::mem::replace(&mut self.queue.lock().is_running, true);
        if !was_running {
            tokio::spawn(run(Arc::downgrade(self)));
        }
    }

    fn push(&self, remove: Unfinished) {
        let mut queue = self.queue.lock();
        if remove.attempts == MAX_ATTEMPTS || !self.charge.may_grow() || !queue.push(remove) {
            self.cache.count(Count::RepeatsAbandoned);
        }
        self.charge.resize(queue.bytes);
    }

    /// The Removes to start now; `None` if none is left, which ends the task.
    fn take_next(&self) -> Option<Vec<Unfinished>> {
        // Without a lease this node probably cannot reach the voters.
        let limit = if self.cache.leases.serves_now() { CONCURRENT } else { 0 };
        let mut queue = self.queue.lock();
        while queue.removes.front().is_some_and(|remove| remove.give_up_at <= Instant::now()) {
            queue.pop();
            self.cache.count(Count::RepeatsAbandoned);
        }
        self.charge.resize(queue.bytes);
        if queue.removes.is_empty() {
            *queue = RepeatQueue::default();
            return None;
        }
        Some(std::iter::from_fn(|| queue.pop()).take(limit).collect())
    }

    /// Runs a Remove with enough time to wait for a lease. Returns false if it has failed again.
    async fn repeat(&self, remove: Unfinished) -> bool {
        let Some(view) = self.cache.view() else { return false };
        let time = self.cache.leases.bound() * 2 + self.cache.settings().purge_timeout * 4;
        let scope = Scope::new(self.cache.clone(), view, after(Instant::now(), time));
        let mut removal = Removal::new(scope, Rounds::new(remove.what.clone(), remove.source_version, false));
        // Unlike a caller's Remove (N4), this does not wait for clients. Their invalidations are already sent, and
        // waiting for a slow one would only delay the other repeats.
        if removal.coordinate().await.is_err() && removal.unfinished().is_some() {
            self.push(Unfinished { attempts: remove.attempts + 1, ..remove });
            return false;
        }
        self.cache.count(Count::RemovesRepeated);
        true
    }
}

/// Works on the queue until it is empty, or its group is gone.
async fn run(repeats: Weak<Repeats>) {
    let mut pause = PAUSE;
    loop {
        sleep(pause).await;
        let Some(repeats) = repeats.upgrade() else { return };
        let Some(removes) = repeats.take_next() else { return };
        let results = join_all(removes.into_iter().map(|remove| repeats.repeat(remove))).await;
        pause = if results.contains(&false) { PAUSE_AFTER_FAILURE } else { PAUSE };
    }
}
