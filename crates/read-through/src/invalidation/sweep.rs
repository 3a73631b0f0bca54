//! Frees the entries that purges of tags and prefixes have hidden (T1).
//!
//! A sweep visits every entry, so it is deferred and serves all purges that came before it. It works in short steps,
//! between which Gets have the locks and the thread.

use std::sync::{Arc, Weak};
use std::time::Duration;

use groupcache_store::cache::{Cache, Caches, Position};
use groupcache_store::timestamp::Timestamp;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::cache::LocalCache;
use crate::cache::tombstones::MAX_TOMBSTONES;

/// The delay before a sweep for each entry that it will visit: about a hundred times what the visit takes.
const DELAY_PER_ENTRY: Duration = Duration::from_micros(10);

/// The shortest delay, and how often a waiting sweep checks whether it is urgent.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The pause after each step.
const PAUSE: Duration = Duration::from_millis(1);

/// With more unswept tombstones, a sweep does not wait. It should end before the table has to grow for them.
const URGENT_TOMBSTONES: usize = MAX_TOMBSTONES / 4;

/// The sweeps of a group's caches. They end when the caches are replaced.
pub(crate) struct Sweeper {
    cache: Weak<LocalCache>,
    caches: Weak<Caches>,
    /// The count of tombstones whose entries have been swept.
    swept: usize,
}

impl Sweeper {
    /// Starts sweeping before a purge that finds nothing unswept. The caller holds the update lock.
    pub(crate) fn spawn(cache: &Arc<LocalCache>, caches: &Arc<Caches>) {
        let swept = cache.tombstones.count();
        let mut sweeper = Sweeper { cache: Arc::downgrade(cache), caches: Arc::downgrade(caches), swept };
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { while sweeper.sweep().await == Some(true) {} });
        }
    }

    /// Sweeps both caches once. Returns whether more purges have come meanwhile.
    async fn sweep(&mut self) -> Option<bool> {
        let entries: u64 = self.with(|_, caches| caches.both().map(Cache::entries).sum())?;
        let due = Instant::now() + DELAY_PER_ENTRY * u32::try_from(entries).unwrap_or(u32::MAX);
        sleep(CHECK_INTERVAL).await;
        while Instant::now() < due && !self.is_urgent() {
            sleep(CHECK_INTERVAL).await;
        }
        let (up_to, count) = self.with(begin)??;
        for index in 0..self.with(|_, caches| caches.both().count())? {
            let mut next = Some(Position::default());
            while let Some(from) = next {
                next = self.with(|cache, caches| step(cache, caches.both().nth(index)?, from))?;
                if self.is_urgent() { tokio::task::yield_now().await } else { sleep(PAUSE).await }
            }
        }
        self.swept = count;
        self.with(|cache, caches| {
            let _guard = cache.update_lock.lock();
            caches.end_sweep(up_to);
            caches.unswept().is_some()
        })
    }

    fn is_urgent(&self) -> bool {
        let count = self.with(|cache, _| cache.tombstones.count());
        count.is_none_or(|count| count - self.swept > URGENT_TOMBSTONES)
    }

    /// Runs `work` unless the caches were replaced. They are not held between steps, so a Flush frees them at once.
    fn with<T>(&self, work: impl FnOnce(&LocalCache, &Caches) -> T) -> Option<T> {
        let cache = self.cache.upgrade()?;
        let state = cache.state.load();
        std::ptr::eq(self.caches.as_ptr(), Arc::as_ptr(&state.caches)).then(|| work(&cache, &state.caches))
    }
}

/// The time of the last purge that a sweep from now on covers, and the count of tombstones up to it.
fn begin(cache: &LocalCache, caches: &Caches) -> Option<(Timestamp, usize)> {
    let guard = cache.update_lock.lock();
    let covered = (*caches.unswept()?.end(), cache.tombstones.count());
    drop(guard);
    // A result that passed its check just before that purge must be in the cache before the sweep passes it.
    cache.generations.wait_for_inserts();
    Some(covered)
}

fn step(cache: &LocalCache, swept: &Cache, from: Position) -> Option<Position> {
    let (keys, next) = swept.sweep(from);
    let state = cache.state.load();
    for key in &keys {
        cache.recorder.note_purge(cache.hasher.hash_one(key));
        cache.predictor.note_purge(key, &state);
    }
    next
}
