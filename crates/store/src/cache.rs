//! The main cache and the hot cache of a group, each with a memory budget.
//!
//! The `Store` decides which entries to evict. Memory is accounted for here, because entries that are about to be
//! inserted also count. This module knows nothing of generations: callers insert and remove entries under the
//! generation lock.

use std::borrow::Borrow;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ahash::RandomState;
use tokio::time::Instant;

use crate::cache::entry::{Account, Age, Charge, ENTRY_OVERHEAD, stored_bytes};
use crate::cache::hiding::Hiding;
use crate::cache::store::Store;
use crate::freshness::{AgingPolicy, Freshness};
use crate::metadata::Item;
use crate::timestamp::Timestamp;
use crate::value::{Entry, Key, Outcome};

mod buffer;
mod entry;
mod ghosts;
mod hiding;
mod queues;
mod shard;
mod store;

pub use entry::{Hit, StoredEntry};
pub use hiding::Invalidations;
pub use store::Position;

/// An entry may take up to an eighth of its cache, so that a single value does not push out all others.
const MAX_ENTRY_SHARE: u64 = 8;

/// An entry that the group's own limits allow may take up to half of its cache.
const MAX_ALLOWED_ENTRY_SHARE: u64 = 2;

/// A cache may overshoot its capacity by 1/8 plus 1 MiB, which small caches need. Beyond that it rejects entries, so
/// that a burst of concurrent inserts cannot exhaust the process's memory.
const OVERSHOOT_SHARE: u64 = 8;
const OVERSHOOT_BYTES: u64 = 1 << 20;

/// Handoff leaves 1/8 of a cache free for keys that are requested on this node.
const HANDOFF_RESERVE_SHARE: u64 = 8;

/// With fewer keys, a second pass over them costs more than it saves.
const MIN_PREFETCHED_KEYS: usize = 4;

/// One of the two caches.
pub struct Cache {
    store: Store,
    hiding: Hiding,
    capacity: u64,
    /// The most that one entry may be charged with.
    max_entry_bytes: u64,
    account: Arc<Account>,
}

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cache").field("capacity", &self.capacity).finish_non_exhaustive()
    }
}

impl Cache {
    /// `largest`: bytes of the largest key and value together that the group allows. `max_keys`: the most entries.
    fn new(capacity: u64, largest: usize, max_keys: Option<u64>, hasher: RandomState) -> Self {
        let allowed = allowed_entry_bytes(largest, capacity);
        let max_entry_bytes = allowed.max(capacity / MAX_ENTRY_SHARE);
        Cache {
            store: Store::new(capacity, max_keys, hasher),
            hiding: Hiding::default(),
            capacity,
            max_entry_bytes,
            account: Arc::default(),
        }
    }

    /// True if this cache accepts entries of `largest` bytes (key plus value) whenever a new cache of this capacity
    /// would.
    pub fn accepts_entries_of(&self, largest: usize) -> bool {
        allowed_entry_bytes(largest, self.capacity) <= self.max_entry_bytes
    }

    /// The longest value that fits into the cache under a key of that length.
    pub fn max_value_bytes_for(&self, key_bytes: usize) -> usize {
        let max_bytes = self.max_entry_bytes.saturating_sub(key_bytes as u64 + ENTRY_OVERHEAD);
        usize::try_from(max_bytes).unwrap_or(usize::MAX)
    }

    /// The key's entry if it is a fast-path hit: it has not expired, and no refresh is due. `second`: the time of this
    /// use. `now` is called only for entries that expire.
    #[inline]
    pub fn get(&self, key: &[u8], second: u32, now: impl Fn() -> Timestamp) -> Option<Hit> {
        self.get_with(key, second, now, |_| ()).map(|(hit, ())| hit)
    }

    /// Like [`Cache::get`], and also returns what `read` takes from the entry.
    #[inline]
    pub fn get_with<T>(
        &self,
        key: &[u8],
        second: u32,
        now: impl Fn() -> Timestamp,
        read: impl FnOnce(&StoredEntry) -> T,
    ) -> Option<(Hit, T)> {
        self.read(key, |entry| {
            entry.note_use(second);
            entry.freshness.is_plain_hit(&now).then(|| (entry.hit(), read(entry)))
        })
    }

    /// Returns what `visit` reads of the key's entry, unless that is [hidden](Caches::hide).
    #[inline]
    fn read<T>(&self, key: &[u8], visit: impl FnOnce(&StoredEntry) -> Option<T>) -> Option<T> {
        self.store.read(key, |entry| if self.hiding.hides(entry) { None } else { visit(entry) })
    }

    /// The key's value if it has validators, however long ago it expired. This does not count as a use of the entry.
    pub fn with_validators(&self, key: &[u8]) -> Option<Item> {
        let item = self.read(key, |entry| entry.metadata().has_validators().then(|| entry.item()));
        item.filter(|item| item.value().is_some())
    }

    /// The key's entry, fresh or stale, unless it is too old for any use.
    pub fn find(&self, key: &[u8], now: Instant) -> Option<StoredEntry> {
        self.read(key, |entry| (!entry.freshness.is_dead(now)).then(|| entry.clone()))
    }

    /// The key's entry if it has not expired. This does not count as a use of the entry.
    pub fn peek(&self, key: &[u8], now: Instant) -> Option<Item> {
        self.read(key, |entry| (!entry.freshness.is_expired(now)).then(|| entry.item()))
    }

    /// The source's version of the key's entry, also if the entry has expired.
    pub fn version(&self, key: &[u8]) -> Option<u64> {
        self.read(key, StoredEntry::source_version)
    }

    /// Returns true to the one caller that has to refresh the entry now: see [`Freshness::claim_refresh`].
    pub fn claim_refresh(&self, found: &StoredEntry, time: Duration, now: Instant) -> bool {
        let claim = |entry: &StoredEntry| {
            entry.freshness.loaded() == found.freshness.loaded() && entry.freshness.claim_refresh(time, now)
        };
        self.store.matches(found.key_bytes(), claim)
    }

    /// See [`Freshness::postpone_refresh`]. Does nothing if the entry was replaced meanwhile.
    pub fn postpone_refresh(&self, found: &StoredEntry, pause: Duration, now: Instant) {
        let postpone = |entry: &StoredEntry| {
            (entry.freshness.loaded() == found.freshness.loaded())
                .then(|| entry.freshness.postpone_refresh(pause, now))
        };
        self.store.read(found.key_bytes(), postpone);
    }

    /// Visits every entry. Entries that are inserted or removed meanwhile may be visited or not.
    pub fn for_each(&self, visit: &mut dyn FnMut(StoredEntry)) {
        self.store.for_each(visit);
    }

    /// Cuts the cache into ranges whose entries have about `bytes` together, and returns where each range begins.
    pub fn cut(&self, bytes: usize, size_of: impl Fn(&StoredEntry) -> usize) -> Vec<Position> {
        self.store.cut(bytes, size_of)
    }

    /// Visits the entries of a range. An entry keeps its position until it is removed.
    pub fn visit(&self, from: Position, to: Option<Position>, visit: &mut dyn FnMut(&StoredEntry)) {
        self.store.visit(from, to, visit);
    }

    /// Frees the hidden entries in up to `slots` slots, from a position on. Returns their keys, and the position at
    /// which the sweep continues; `None` at the end.
    pub fn sweep(&self, from: Position, slots: usize) -> (Vec<Key>, Option<Position>) {
        let next = self.store.advance(from, slots);
        let mut keys = Vec::new();
        self.store.visit(from, next, &mut |entry| keys.extend(self.hiding.hides(entry).then(|| entry.key())));
        keys.retain(|key| self.remove_if(key.as_bytes(), |entry| self.hiding.hides(entry)));
        (keys, next)
    }

    /// True if handoffs have to leave the remaining space free.
    pub fn is_nearly_full(&self) -> bool {
        let is_reached = |used: u64, limit: u64| used >= limit - limit / HANDOFF_RESERVE_SHARE;
        is_reached(self.bytes(), self.capacity) || is_reached(self.entries(), self.store.max_keys())
    }

    /// Prepares an entry for [`Cache::insert`]; `None` if it does not fit. Call it outside the generation lock, because
    /// it copies the value.
    ///
    /// Only later [`Invalidations`] hide the entry, so check it against the earlier ones after this call.
    pub fn prepare(
        &self,
        key: &Key,
        entry: &Item,
        policy: AgingPolicy,
        second: u32,
        now: Instant,
    ) -> Option<PreparedEntry> {
        let bytes = key.as_bytes().len() as u64 + entry.value_bytes() as u64 + ENTRY_OVERHEAD;
        if bytes > self.max_entry_bytes {
            return None;
        }
        // Metadata is charged, but does not count for the limit, so that a value of the maximum size fits.
        let bytes = bytes + stored_bytes(&entry.metadata) as u64;
        // Charged before anything is copied, so that concurrent inserts see each other's bytes.
        let charge = Charge::new(bytes, &self.account);
        let bound = self.capacity + self.capacity / OVERSHOOT_SHARE + OVERSHOOT_BYTES;
        if self.bytes() > bound {
            self.store
                .evict_for(bytes, Timestamp::of(now))
                .iter()
                .for_each(|entry| self.account.evict(entry));
        }
        if self.bytes() > bound {
            return None;
        }
        let mut entry = StoredEntry::new(key, entry, Freshness::new(entry, policy, now), second);
        self.hiding.exempt(&mut entry);
        Some(PreparedEntry { entry, charge })
    }

    /// Inserts a prepared entry. Call it under the generation lock. Returns false if the current entry is newer and
    /// still of use: of two results that race, the older one may arrive last.
    pub fn insert(&self, prepared: PreparedEntry, now: Instant) -> bool {
        let entry = &prepared.entry;
        let stays =
            |present: &StoredEntry| !present.freshness.is_dead(now) && is_older(entry.age(), present.age());
        if self.read(entry.key_bytes(), |present| stays(present).then_some(())).is_some() {
            return false;
        }
        self.replace(prepared, now);
        true
    }

    /// Like [`Cache::insert`], for a caller that orders the writes of a key itself.
    pub fn replace(&self, PreparedEntry { entry, charge }: PreparedEntry, now: Instant) {
        charge.commit();
        self.put(entry, now);
    }

    fn put(&self, entry: StoredEntry, now: Instant) {
        let removed = self.store.insert(entry, Timestamp::of(now));
        removed.replaced.iter().for_each(|entry| self.account.remove(entry));
        removed.evicted.iter().for_each(|entry| self.account.evict(entry));
    }

    /// Drops the key's entry unless it is newer than `new`. Call it under the generation lock.
    pub fn remove_older(&self, key: &[u8], new: &Entry) {
        let new_age = (new.source_version, Timestamp::of(new.loaded));
        let is_superseded = |entry: &StoredEntry| !is_older(new_age, entry.age());
        if self.store.matches(key, is_superseded) {
            self.remove(key);
        }
    }

    /// Drops the key's entry. Call it under the generation lock.
    pub fn remove(&self, key: &[u8]) {
        self.remove_if(key, |_| true);
    }

    fn remove_if(&self, key: &[u8], predicate: impl FnOnce(&StoredEntry) -> bool) -> bool {
        self.store.remove_if(key, predicate).inspect(|entry| self.account.remove(entry)).is_some()
    }

    /// Bytes charged now, for entries and for those that are about to be inserted.
    pub fn bytes(&self) -> u64 {
        self.account.bytes.load(Ordering::Relaxed)
    }

    /// The number of entries.
    pub fn entries(&self) -> u64 {
        self.account.entries.load(Ordering::Relaxed)
    }

    /// The number of evicted entries.
    pub fn evictions(&self) -> u64 {
        self.account.evictions.load(Ordering::Relaxed)
    }
}

/// The bytes that an entry may take because the group's limits allow it.
fn allowed_entry_bytes(largest: usize, capacity: u64) -> u64 {
    (largest as u64).saturating_add(ENTRY_OVERHEAD).min(capacity / MAX_ALLOWED_ENTRY_SHARE)
}

/// An entry whose bytes are already charged to its cache.
#[derive(Debug)]
pub struct PreparedEntry {
    entry: StoredEntry,
    charge: Charge,
}

/// True if the new entry is older than the current one: by the source's versions, or if one has none, by the start of
/// its load.
fn is_older(new: Age, present: Age) -> bool {
    match (new.0, present.0) {
        (Some(new), Some(present)) => new < present,
        _ => new.1 < present.1,
    }
}

/// Both caches of a group.
#[derive(Debug)]
pub struct Caches {
    /// Entries that this node loaded. They answer clients and peers.
    pub main: Cache,
    /// Copies of entries that other nodes own. They never answer peers (K6). `None`: the hot cache is switched off.
    pub hot: Option<Cache>,
}

impl Caches {
    /// Empty caches with `max_bytes` together, of which `hot_percent` are for the hot one. `largest`: bytes of the
    /// largest key and value together that the group allows. `max_keys`: the most entries of both together.
    /// `hasher` makes the hasher of each one.
    pub fn new(
        max_bytes: u64,
        hot_percent: u32,
        largest: usize,
        max_keys: Option<u64>,
        hasher: fn() -> RandomState,
    ) -> Self {
        let share =
            |of: u64| u64::try_from(u128::from(of) * u128::from(hot_percent.min(50)) / 100).unwrap_or(of);
        let hot = share(max_bytes);
        let hot_keys = max_keys.map(share);
        let main_keys = max_keys.zip(hot_keys).map(|(all, hot)| all - hot);
        // With very few keys all of them go into main.
        let hot = if hot_keys == Some(0) { 0 } else { hot };
        Caches {
            main: Cache::new(max_bytes - hot, largest, main_keys, hasher()),
            hot: (hot > 0).then(|| Cache::new(hot, largest, hot_keys, hasher())),
        }
    }

    /// Moves in all main-cache entries of the caches that these replace. Both hold them briefly, but the values are
    /// shared, not copied.
    pub fn with_entries_of(mut self, present: &Caches, now: Instant) -> Self {
        self.main.account = present.main.account.clone();
        present.main.for_each(&mut |entry| self.main.put(entry, now));
        self
    }

    /// Prefetches the entries of these keys into the CPU cache. It has no other effect.
    pub fn prefetch(&self, keys: &[impl Borrow<[u8]>]) {
        if keys.len() >= MIN_PREFETCHED_KEYS {
            self.both().filter(|cache| cache.entries() > 0).for_each(|cache| cache.store.prefetch(keys));
        }
    }

    /// Drops the key's entries from both caches. Call it under the generation lock.
    pub fn remove(&self, key: &[u8]) {
        self.both().for_each(|cache| cache.remove(key));
    }

    /// See [`Cache::remove_older`].
    pub fn remove_older(&self, key: &[u8], by: &Entry) {
        self.both().for_each(|cache| cache.remove_older(key, by));
    }

    /// Hides the entries that the invalidation at this time matches, until [`Cache::sweep`] frees them. Calls of this
    /// and of [`Caches::end_sweep`] must not overlap, and the times must increase.
    pub fn hide(&self, at: Timestamp, invalidations: &Arc<impl Invalidations + 'static>) {
        self.both().for_each(|cache| cache.hiding.add(at, invalidations));
    }

    /// True if the key has a hidden entry.
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        self.both().any(|cache| cache.store.matches(key, |entry| cache.hiding.hides(entry)))
    }

    /// The times of the invalidations whose entries have not been swept.
    pub fn unswept(&self) -> Option<RangeInclusive<Timestamp>> {
        self.main.hiding.unswept()
    }

    /// Records that both caches were swept after the invalidation at this time, so that reads need not check it.
    pub fn end_sweep(&self, up_to: Timestamp) {
        self.both().for_each(|cache| cache.hiding.end_sweep(up_to));
    }

    /// The highest version of the key's entries, also of expired ones.
    pub fn version(&self, key: &[u8]) -> Option<u64> {
        self.both().filter_map(|cache| cache.version(key)).max()
    }

    /// The key's entry with the highest version, unless it has expired. This does not count as a use of the entry.
    pub fn peek(&self, key: &[u8], now: Instant) -> Option<Item> {
        self.both().filter_map(|cache| cache.peek(key, now)).max_by_key(|entry| entry.source_version)
    }

    /// True if either cache has an entry with this outcome for the key, fresh or stale.
    pub fn holds_outcome(&self, key: &[u8], outcome: &Outcome) -> bool {
        self.both().any(|cache| cache.store.matches(key, |entry| entry.entry().outcome == *outcome))
    }

    /// The main cache, and the hot one if there is one.
    pub fn both(&self) -> impl Iterator<Item = &Cache> {
        [&self.main].into_iter().chain(&self.hot)
    }
}

#[cfg(test)]
mod tests;
