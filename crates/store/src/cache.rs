//! The main cache and the hot cache of a group, which share a memory budget.
//!
//! `docs/design/store.md` explains the layout. This module knows nothing of generations: callers insert and remove
//! entries under the generation lock.

use std::borrow::Borrow;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ahash::RandomState;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cache::classes::Class;
use crate::cache::entry::Age;
use crate::cache::hiding::Hiding;
use crate::cache::limits::CacheLimit;
use crate::cache::record::body_bytes;
use crate::cache::shard::Shards;
use crate::cache::store::Store;
use crate::freshness::{AgingPolicy, Freshness};
use crate::metadata::{Item, Metadata};
use crate::scale::Scale;
use crate::timestamp::Timestamp;
use crate::value::{Entry, Key, Outcome};

mod classes;
mod compression;
mod content_types;
mod deadlines;
mod dictionaries;
mod entry;
mod eviction;
mod expired;
mod ghosts;
mod hiding;
mod index;
mod keys;
mod limits;
mod links;
mod manual;
mod page;
mod pages;
mod place;
mod queues;
mod recency;
mod record;
mod shard;
mod signals;
mod size;
mod store;
mod sync;
mod usage;
mod writer;

pub use classes::pack_medium_entries;
pub use compression::{Compression, CompressionStatus, Form};
pub use dictionaries::{COMPRESSIBLE_BYTES, CompressedTotals, CompressedValue, DICTIONARY_SLOTS, Dictionary};
pub use entry::{EntrySummary, Hit, StoredEntry};
pub use expired::{Expired, Listing};
pub use hiding::Invalidations;
pub use keys::{KeyScan, ListedKey};
pub use limits::Limits;
pub use manual::ManualCache;
pub use recency::Victim;
pub use record::{PreparedEntry, Record};
pub use signals::Demand;
pub use size::{CacheMemory, Size};
pub use store::Position;
pub use usage::Usage;

/// With fewer keys, a second pass over them costs more than it saves.
const MIN_PREFETCHED_KEYS: usize = 4;

/// One of the two caches.
pub struct Cache {
    store: Arc<Store>,
    limit: Arc<CacheLimit>,
    hiding: Hiding,
    role: Role,
    shares_content_types: AtomicBool,
}

/// Which of the two a cache is, with what it needs of the other one.
enum Role {
    Main { hot: Arc<Store>, hot_limit: Arc<CacheLimit> },
    Hot { main: Arc<Store>, main_limit: Arc<CacheLimit> },
}

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cache").field("limit", &self.limit).finish_non_exhaustive()
    }
}

impl Cache {
    /// The bytes that a plain entry with parts of these lengths is charged with. A source version adds 8, and so do
    /// early refresh and stale serving together.
    pub fn charge(key_bytes: usize, metadata_bytes: usize, value_bytes: usize) -> u64 {
        let bytes = body_bytes(key_bytes, metadata_bytes, value_bytes);
        Class::of(bytes).charge(bytes)
    }

    /// False if the limits leave the cache no memory. It may still have entries, which invalidations must reach.
    pub fn is_enabled(&self) -> bool {
        self.limit.size().bytes > 0
    }

    /// The longest value that fits into the cache under a key of that length.
    pub fn max_value_bytes_for(&self, key_bytes: usize) -> usize {
        self.limit.entry_bytes().saturating_sub(key_bytes)
    }

    /// The key's entry if it is a fast-path hit: it has not expired, and no refresh is due. `second`: the time of this
    /// use. `now` is called only for entries that expire.
    #[inline]
    pub fn get(&self, key: &[u8], second: u32, now: impl Fn() -> Timestamp) -> Option<Hit> {
        self.get_hashed(self.hash(key), key, second, now).map(|(hit, _)| hit)
    }

    /// The key's hash in this cache.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.store.hash(key)
    }

    /// Like [`Cache::get`] with the metadata, for a caller that has the key's [hash](Cache::hash).
    #[inline(always)]
    pub fn get_hashed(
        &self,
        hash: u64,
        key: &[u8],
        second: u32,
        now: impl Fn() -> Timestamp,
    ) -> Option<(Hit, Metadata)> {
        // Without a closure, which the compiler would not inline.
        let shard = self.store.lock_shard(hash);
        let (_, entry) = shard.find(hash, key)?;
        if self.hiding.hides(&entry) {
            return None;
        }
        entry.header.counter.note(second);
        if !entry.freshness().is_plain_hit(now) {
            return None;
        }
        if entry.is_compressed() {
            let hit = entry.hit();
            let metadata = entry.metadata();
            let value = shard.copy_compressed(entry);
            drop(shard);
            self.store.signals.note_hit(key);
            return Some((self.store.decompress(key, hit, value)?, metadata));
        }
        Some((entry.hit(), entry.metadata()))
    }

    /// Like [`Cache::get_hashed`] in a cache that neither hides nor compresses entries. Also returns when the entry was
    /// used before.
    #[inline]
    pub fn get_with_last_use(
        &self,
        key: &[u8],
        second: u32,
        now: impl Fn() -> Timestamp,
    ) -> Option<((Hit, Metadata), u32)> {
        self.store.read(key, |entry| {
            let used = entry.used();
            entry.header.counter.note(second);
            (entry.freshness().is_plain_hit(&now) && !entry.is_compressed())
                .then(|| ((entry.hit(), entry.metadata()), used))
        })
    }

    /// Returns what `visit` reads of the key's entry, unless that is [hidden](Caches::hide).
    #[inline]
    pub fn read<T>(&self, key: &[u8], visit: impl FnOnce(&Record<'_>) -> Option<T>) -> Option<T> {
        self.store.read(key, |entry| if self.hiding.hides(entry) { None } else { visit(entry) })
    }

    /// Like [`Cache::read`], if the entry has this value; `None` stands for "no such key".
    pub fn read_if_value<T>(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
        visit: impl Fn(&Record<'_>) -> Option<T>,
    ) -> Option<T> {
        read_if_value(
            &self.store,
            key,
            value,
            |entry| if self.hiding.hides(entry) { None } else { visit(entry) },
        )
    }

    /// Copies the key's entry, if it is not hidden and `select` returns something for it.
    fn copy<T>(&self, key: &[u8], select: impl FnOnce(&Record<'_>) -> Option<T>) -> Option<(Item, T)> {
        let (hit, (metadata, selected)) = self.store.copy(key, |entry| {
            let selected = if self.hiding.hides(entry) { None } else { select(entry) }?;
            Some((entry.metadata(), selected))
        })?;
        Some((Item { entry: hit.entry(), metadata }, selected))
    }

    /// The key's value if it has validators, however long ago it expired. This does not count as a use of the entry.
    pub fn with_validators(&self, key: &[u8]) -> Option<Item> {
        let (item, ()) = self.copy(key, |entry| entry.has_validators().then_some(()))?;
        item.value().is_some().then_some(item)
    }

    /// The key's entry, fresh or stale, unless it is too old for any use.
    pub fn find(&self, key: &[u8], now: Instant) -> Option<StoredEntry> {
        let (item, (key, freshness)) = self
            .copy(key, |entry| (!entry.freshness().is_dead(now)).then(|| (entry.key(), entry.freshness())))?;
        Some(StoredEntry { key, item, freshness })
    }

    /// Like [`Cache::find`], but it neither copies nor decompresses the value, nor keeps it in memory.
    pub fn describe(&self, key: &[u8], now: Instant) -> Option<EntrySummary> {
        self.read(key, |entry| (!entry.freshness().is_dead(now)).then(|| entry.summary()))
    }

    /// The key's entry if it has not expired. This does not count as a use of the entry.
    pub fn peek(&self, key: &[u8], now: Instant) -> Option<Item> {
        self.copy(key, |entry| (!entry.freshness().is_expired(now)).then_some(())).map(|(item, ())| item)
    }

    /// The source's version of the key's entry, also if the entry has expired.
    pub fn version(&self, key: &[u8]) -> Option<u64> {
        self.read(key, |entry| entry.age().0)
    }

    /// Returns true to the one caller that has to refresh the entry now: see [`Freshness::claim_refresh`].
    pub fn claim_refresh_of(&self, found: &EntrySummary, time: Duration, now: Instant) -> bool {
        let claim = |freshness: &mut Freshness| freshness.claim_refresh(time, now);
        // The first check spares the stale hits during a refresh the write lock.
        found.freshness.is_refresh_due(now)
            && self.store.change_refresh(found.key.as_bytes(), found.freshness.loaded(), claim) == Some(true)
    }

    /// See [`Freshness::postpone_refresh`]. Does nothing if the entry was replaced meanwhile.
    pub fn postpone_refresh_of(&self, found: &EntrySummary, pause: Duration, now: Instant) {
        let postpone = |freshness: &mut Freshness| freshness.postpone_refresh(pause, now);
        self.store.change_refresh(found.key.as_bytes(), found.freshness.loaded(), postpone);
    }

    /// One step of a scan, which visits up to about 1,000 entries, hidden ones too. Returns the position of the next
    /// step; `None` at the end. `visit` runs under a lock, and must not use the cache.
    ///
    /// A scan from the default position visits each key exactly once that has an entry all the while, and others at
    /// most once.
    pub fn scan(&self, from: Position, visit: &mut dyn FnMut(&Record<'_>)) -> Option<Position> {
        self.store.scan(from, visit)
    }

    /// Runs a whole [scan](Cache::scan).
    pub fn for_each(&self, visit: &mut dyn FnMut(&Record<'_>)) {
        let mut next = Some(Position::default());
        while let Some(from) = next {
            next = self.scan(from, visit);
        }
    }

    /// The keys of the matching entries in one step of a [scan](Cache::scan), and the next position.
    pub fn select_keys(
        &self,
        from: Position,
        matches: impl Fn(&Record<'_>) -> bool,
    ) -> (Vec<Key>, Option<Position>) {
        let mut keys = Vec::new();
        let next = self.scan(from, &mut |entry| keys.extend(matches(entry).then(|| entry.key())));
        (keys, next)
    }

    /// Frees the hidden entries in one step of a [scan](Cache::scan). Returns their keys, and the next position.
    pub fn sweep(&self, from: Position) -> (Vec<Key>, Option<Position>) {
        let (mut keys, next) = self.select_keys(from, |entry| self.hiding.hides(entry));
        keys.retain(|key| self.store.remove_if(key.as_bytes(), |entry| self.hiding.hides(entry)));
        (keys, next)
    }

    /// True if this many more entries of the average size fit without an eviction.
    pub fn has_space_for(&self, entries: u64) -> bool {
        let size = self.store.size();
        let bytes = size.bytes.checked_div(size.entries).unwrap_or(0) * entries;
        !Size { bytes: size.bytes + bytes, entries: size.entries + entries }.exceeds(self.capacity())
    }

    /// Prepares an entry for [`Cache::insert`]; `None` if it is too large.
    ///
    /// Only later [`Invalidations`] hide the entry, so check it against the earlier ones after this call.
    pub fn prepare<'a>(
        &self,
        key: &'a Key,
        entry: &'a Item,
        policy: AgingPolicy,
        second: u32,
        now: Instant,
    ) -> Option<PreparedEntry<'a>> {
        // Metadata is charged, but does not count for the limit, so that a value of the maximum size fits.
        if key.as_bytes().len() + entry.value_bytes() > self.limit.entry_bytes() {
            return None;
        }
        let mut prepared = PreparedEntry::new(key, entry, Freshness::new(entry, policy, now), second);
        self.hiding.exempt(&mut prepared);
        if self.shares_content_types.load(Ordering::Relaxed) {
            prepared.share_content_type();
        }
        Some(prepared)
    }

    /// The value of a prepared entry in [compressed form](PreparedEntry::with_compressed), if the cache has a
    /// dictionary and that saves memory. Call it outside all locks.
    pub fn compress(&self, prepared: &PreparedEntry<'_>) -> Option<CompressedValue> {
        self.store.compress(prepared.key, prepared.item.value()?)
    }

    /// Inserts a prepared entry. Call it under the generation lock. Returns false if the current entry is newer and
    /// still of use: of two results that race, the older one may arrive last. See also
    /// [`PreparedEntry::with_usage`].
    pub fn insert(&self, prepared: PreparedEntry<'_>, now: Instant) -> bool {
        let stays = |present: &Record<'_>| {
            !present.freshness().is_dead(now) && is_older(prepared.age(), present.age())
        };
        self.read(prepared.key, |present| stays(present).then_some(())).is_none()
            && self.replace(prepared, now)
    }

    /// Like [`Cache::insert`], for a caller that orders the writes of a key itself.
    pub fn replace(&self, prepared: PreparedEntry<'_>, now: Instant) -> bool {
        let now = Timestamp::of(now);
        let before = self.store.size();
        if self.takes_free_memory_only()
            && Size::of_entry(prepared.charge(prepared.class())).exceeds(self.capacity())
        {
            return false;
        }
        let is_inserted = self.store.insert(prepared, self.capacity(), now);
        match &self.role {
            Role::Hot { main, main_limit } => {
                let capacity = main_capacity(main_limit, &self.store, &self.limit);
                main.make_room(self.store.size() - before, capacity, now);
            }
            Role::Main { hot, hot_limit } if hot_limit.borrows() => {
                let capacity = hot_capacity(hot_limit, &self.store, &self.limit);
                hot.make_room(self.store.size() - before, capacity, now);
            }
            Role::Main { .. } => {}
        }
        is_inserted
    }

    /// Makes the key's entry one of the first to be evicted, unless it is used again.
    pub fn demote(&self, key: &[u8]) {
        self.store.demote(key);
    }

    /// Gives the key's entry at least this usage, as of this second. This undoes [`Cache::demote`].
    pub fn raise_usage(&self, key: &[u8], usage: Usage, second: u32) {
        self.store.raise_usage(key, usage, second);
    }

    /// Lets the key's entry expire at the time that `expiry` returns for it, if that is earlier.
    pub fn shorten_expiry(&self, key: &[u8], expiry: impl FnOnce(&Record<'_>) -> Option<Instant>) {
        self.store.shorten_expiry(key, |entry| expiry(entry).map(Timestamp::of));
    }

    /// Drops the key's entry unless it is newer than `new`. Call it under the generation lock.
    pub fn remove_older(&self, key: &[u8], new: &Entry) {
        let new_age = (new.source_version, Timestamp::of(new.loaded));
        let is_superseded = |entry: &Record<'_>| !is_older(new_age, entry.age());
        if self.store.matches(key, is_superseded) {
            self.remove(key);
        }
    }

    /// Drops the key's entry. Call it under the generation lock.
    pub fn remove(&self, key: &[u8]) {
        self.store.remove_if(key, |_| true);
    }

    /// The memory that the entries take.
    pub fn bytes(&self) -> u64 {
        self.store.size().bytes
    }

    /// The number of entries.
    #[inline]
    pub fn entries(&self) -> u64 {
        self.store.size().entries
    }

    /// The number of entries that were evicted before they expired.
    pub fn evictions(&self) -> u64 {
        self.store.evictions()
    }

    /// The number of entries that were freed after they expired.
    pub fn expirations(&self) -> u64 {
        self.store.expirations()
    }

    fn capacity(&self) -> Size {
        match &self.role {
            Role::Main { hot, hot_limit } => main_capacity(&self.limit, hot, hot_limit),
            Role::Hot { main, main_limit } => hot_capacity(&self.limit, main, main_limit),
        }
    }

    fn takes_free_memory_only(&self) -> bool {
        matches!(&self.role, Role::Hot { main_limit, .. } if main_limit.is_manual())
    }

    fn maintain(&self, second: u32, now: Timestamp) -> bool {
        !self.limit.keeps_expired() && self.store.maintain(self.capacity(), second, now)
    }
}

/// What `visit` reads of the key's entry, if that has this value.
fn read_if_value<T>(
    store: &Store,
    key: &[u8],
    value: Option<&[u8]>,
    visit: impl Fn(&Record<'_>) -> Option<T>,
) -> Option<T> {
    let select =
        |entry: &Record<'_>| if entry.value_len() == value.map(<[u8]>::len) { visit(entry) } else { None };
    let mut is_compressed = false;
    let plain = store.read(key, |entry| {
        is_compressed = entry.is_compressed();
        if !is_compressed && entry.stored_value() == value.unwrap_or_default() { select(entry) } else { None }
    });
    if !is_compressed {
        return plain;
    }
    // Compressed bytes cannot be compared: they depend on the dictionary.
    let (hit, selected) = store.copy(key, select)?;
    (hit.into_value().as_deref() == value).then_some(selected)
}

/// What the hot cache leaves to the main cache.
fn main_capacity(limit: &CacheLimit, hot: &Store, hot_limit: &CacheLimit) -> Size {
    if limit.is_manual() {
        return Size { bytes: u64::MAX, entries: u64::MAX };
    }
    let taken = if hot_limit.borrows() { hot.size().min(hot_limit.size()) } else { hot.size() };
    limit.size() - taken
}

fn hot_capacity(limit: &CacheLimit, main: &Store, main_limit: &CacheLimit) -> Size {
    if main_limit.is_manual() {
        limit.size().min(main_limit.size() - main.size())
    } else if limit.borrows() {
        limit.size().max(main_limit.size() - main.size())
    } else {
        limit.size()
    }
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
    /// Copies of entries that other nodes own. They never answer peers (K6).
    pub hot: Cache,
    changes: Arc<Notify>,
}

impl Drop for Caches {
    fn drop(&mut self) {
        self.changes.notify_one();
    }
}

impl Caches {
    /// Empty caches. `hasher` makes the hasher of each one.
    pub fn new(limits: Limits, hasher: fn() -> RandomState) -> Self {
        Self::with_shards(limits, hasher, Shards::count_for)
    }

    /// Like [`Caches::new`], for caches that one thread uses at a time. They take less memory while they are small.
    pub fn unsharded(limits: Limits, hasher: fn() -> RandomState) -> Self {
        Self::with_shards(limits, hasher, |_| 1)
    }

    fn with_shards(limits: Limits, hasher: fn() -> RandomState, shards_for: fn(u64) -> u64) -> Self {
        let main_limit = Arc::<CacheLimit>::default();
        let hot_limit = Arc::<CacheLimit>::default();
        limits.divide(&main_limit, &hot_limit);
        let main = Arc::new(Store::new(shards_for(main_limit.size().bytes), hasher()));
        let hot = Arc::new(Store::new(shards_for(hot_limit.size().bytes), hasher()));
        let cache = |store, limit, role| Cache {
            store,
            limit,
            hiding: Hiding::default(),
            role,
            shares_content_types: AtomicBool::new(false),
        };
        Caches {
            main: cache(
                main.clone(),
                main_limit.clone(),
                Role::Main { hot: hot.clone(), hot_limit: hot_limit.clone() },
            ),
            hot: cache(hot, hot_limit, Role::Hot { main, main_limit }),
            changes: Arc::default(),
        }
    }

    /// Adapts new caches to the scale of their group: a smaller one leaves less spare capacity uncounted.
    #[must_use]
    pub fn scaled(self, scale: Scale) -> Self {
        for cache in self.both() {
            cache.store.write(|writer| writer.scale_uncounted_bytes(scale));
        }
        self
    }

    /// Makes the main cache leave this much of its limit free for tables, up to a third.
    pub fn make_room_for_tables(&self, bytes: u64) {
        let before = self.main.store.write(|writer| std::mem::replace(&mut writer.state.table_bytes, bytes));
        if bytes > before {
            self.changes.notify_one();
        }
    }

    /// The same for connections, within the same third. Unlike a lower limit, it still admits the largest entry.
    pub fn make_room_for_connections(&self, bytes: u64) {
        let before = self.main.store.write(|writer| std::mem::replace(&mut writer.state.lent_bytes, bytes));
        if bytes > before {
            self.changes.notify_one();
        }
    }

    /// The memory of both caches, without that room.
    pub fn memory(&self) -> CacheMemory {
        let main = self.main.store.write(|writer| writer.memory());
        let hot = self.hot.store.write(|writer| writer.memory());
        CacheMemory {
            counted: main.counted + hot.counted,
            spare: main.spare + hot.spare,
            allocated: main.allocated + hot.allocated,
        }
    }

    /// Changes the limits. A cache that is over its new limit stops growing, and [`Caches::maintain`] shrinks it.
    pub fn set_limits(&self, limits: Limits) {
        limits.divide(&self.main.limit, &self.hot.limit);
        self.changes.notify_one();
    }

    /// Lets the hot cache exceed its share while the main cache does not need the memory.
    pub fn let_hot_borrow(&self) {
        self.hot.limit.allow_borrowing();
    }

    /// Stores each content type once. An entry's charge then depends on the process, so replicas may differ in it.
    pub fn share_content_types(&self) {
        self.both().for_each(|cache| cache.shares_content_types.store(true, Ordering::Relaxed));
    }

    /// The compression of the main cache.
    pub fn compression(&self) -> Compression<'_> {
        Compression { store: &self.main.store, capacity: self.main.capacity() }
    }

    /// Sets whether the owner keeps the [main cache](Caches::manual) within its limit. That cache then frees only
    /// expired entries by itself, and the hot cache has the memory that it leaves.
    pub fn set_manual(&self, is_manual: bool) {
        self.main.limit.set_manual(is_manual);
    }

    /// Sets whether that owner also [finds](ManualCache::list_expired) and removes the expired entries.
    pub fn set_keeps_expired(&self, keeps_expired: bool) {
        self.main.limit.set_keeps_expired(keeps_expired);
    }

    /// The main cache, for an owner that evicts its entries.
    #[inline]
    pub fn manual(&self) -> ManualCache<'_> {
        ManualCache { main: &self.main.store, hot: &self.hot.store, limit: &self.main.limit }
    }

    /// Notifies one task when the limits have changed, or the caches were dropped.
    pub fn changes(&self) -> Arc<Notify> {
        self.changes.clone()
    }

    /// Frees some entries that have expired or are over the limit, the least used first. It takes less than a
    /// millisecond, and returns true if there may be more to do.
    pub fn maintain(&self, second: u32, now: Instant) -> bool {
        let now = Timestamp::of(now);
        // The hot cache shrinks first, or the main cache would make room for entries that are about to go.
        self.hot.maintain(second, now) || self.main.maintain(second, now)
    }

    /// Prefetches the entries of these keys into the CPU cache. It has no other effect.
    pub fn prefetch(&self, keys: &[impl Borrow<[u8]>]) {
        if keys.len() >= MIN_PREFETCHED_KEYS {
            self.both().filter(|cache| cache.entries() > 0).for_each(|cache| cache.store.prefetch(keys));
        }
    }

    /// The same in the main cache alone, which is all that other nodes read.
    pub fn prefetch_main(&self, keys: &[impl Borrow<[u8]>]) {
        if keys.len() >= MIN_PREFETCHED_KEYS {
            self.main.store.prefetch(keys);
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
        let value = if let Outcome::Value(value) = outcome { Some(&value[..]) } else { None };
        self.both().any(|cache| read_if_value(&cache.store, key, value, |_| Some(())).is_some())
    }

    /// The main cache and the hot one.
    pub fn both(&self) -> impl Iterator<Item = &Cache> {
        [&self.main, &self.hot].into_iter()
    }
}

#[cfg(test)]
mod tests;
