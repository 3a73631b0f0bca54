//! The entries of a group on one node, which readers use without a lock.
//!
//! Each stored entry gets the next *stamp* as its version. Entries that a new layout makes invalid are recognized by
//! their stamps, so that they can be swept in the background. All changes are made under the lock of the replica.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::failure::SetError;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::maintenance::maintained;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::purges::{Purge, PurgeNotifier};
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::simulation::{Rule, is_off, uses_blocking_threads};
use groupcache_cluster::stats::{Count, Counters, FreedEntries, Stats};
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Cache, Caches, Hit, ManualCache, Record, Size};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::layout::placement::Placement;
use crate::recency::{Recency, is_new_period};

pub(crate) struct Table {
    contents: ArcSwap<Contents>,
    /// The number of the latest contents.
    published: AtomicU64,
    next_stamp: AtomicU64,
    /// What the node can spare for this group beyond its limit.
    spare_bytes: AtomicU64,
    freed: FreedEntries,
    /// The evictions that this node has ordered as a primary.
    evictions: AtomicU64,
    /// The expired entries that it has deleted as a primary.
    expirations: AtomicU64,
    pub(crate) recency: Recency,
    leases: Arc<Leases>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) notifier: OnceLock<PurgeNotifier>,
}

/// All that a hit needs. It is replaced as a whole.
#[derive(Clone)]
pub(crate) struct Contents {
    number: u64,
    pub(crate) named: GroupName,
    pub(crate) settings: Arc<Settings>,
    pub(crate) caches: Arc<Caches>,
    /// The layout that the entries belong to.
    pub(crate) placement: Option<Arc<Placement>>,
    pub(crate) access: Access,
    /// The first stamp in that layout. Older hot copies are invalid.
    opened: u64,
    /// The layouts since the last sweep, each with its first stamp.
    unswept: Vec<(u64, Arc<Placement>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Closed,
    /// Entries may be served while the node holds a lease.
    Open,
    /// The lease has expired, and the group serves its own clients what it has.
    Stale,
}

/// The time of a lookup. `now` is `None` in a standalone process, which reads the clock only for entries with a TTL.
#[derive(Clone, Copy)]
pub(crate) struct LookupTime {
    now: Option<Timestamp>,
    tick: u32,
}

/// A value or its absence, and where it was found.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) item: Option<Item>,
    pub(crate) source: Source,
}

/// A value is too large for the group or its cache.
pub(crate) struct TooLarge {
    pub(crate) bytes: usize,
    pub(crate) limit: usize,
}

impl From<TooLarge> for SetError {
    fn from(TooLarge { bytes, limit }: TooLarge) -> Self {
        SetError::TooLarge { bytes, limit }
    }
}

/// What an item takes when it is stored under this key.
pub(crate) fn entry_size(key: &Key, item: &Item) -> Size {
    ManualCache::entry_size(key.as_bytes().len(), item.metadata.len(), item.value_bytes())
}

impl Contents {
    /// L5: an entry is valid only if this node has been a replica of its key in every layout since it was stored.
    #[inline]
    pub(crate) fn is_valid(&self, key: &[u8], stamp: Option<u64>) -> bool {
        self.unswept
            .iter()
            .all(|(began, placement)| stamp >= Some(*began) || placement.is_replica(xxh64(key)))
    }

    #[inline]
    pub(crate) fn is_valid_copy(&self, stamp: Option<u64>) -> bool {
        stamp >= Some(self.opened)
    }

    fn orders_evictions(&self) -> bool {
        self.placement.is_some() && !is_off(Rule::OrderEvictions)
    }

    pub(crate) fn orders_expiry(&self) -> bool {
        self.placement.as_ref().is_some_and(|placement| placement.orders_expiry())
    }

    pub(crate) fn needs_sweep(&self) -> bool {
        !self.unswept.is_empty()
    }

    /// True if the main cache answers reads of this key.
    #[inline]
    pub(crate) fn answers(&self, key: &[u8]) -> bool {
        self.placement
            .as_ref()
            .is_some_and(|placement| placement.reads_all || placement.is_primary(xxh64(key)))
    }

    pub(crate) fn check_size(&self, key: &Key, bytes: usize) -> Result<(), TooLarge> {
        let capacity = self.caches.main.max_value_bytes_for(key.as_bytes().len());
        let limit = self.settings.max_value_bytes.min(capacity);
        if bytes > limit { Err(TooLarge { bytes, limit }) } else { Ok(()) }
    }
}

impl Table {
    pub(crate) fn new(settings: Settings, leases: Arc<Leases>, counters: Arc<Counters>) -> Self {
        let contents = Contents {
            number: 0,
            named: settings.named(false),
            caches: maintained(settings.new_caches(true), &leases),
            settings: Arc::new(settings),
            placement: None,
            access: Access::Closed,
            opened: 0,
            unswept: Vec::new(),
        };
        Table {
            contents: ArcSwap::from_pointee(contents),
            published: AtomicU64::new(0),
            next_stamp: AtomicU64::new(1),
            spare_bytes: AtomicU64::new(0),
            freed: FreedEntries::default(),
            evictions: AtomicU64::new(0),
            expirations: AtomicU64::new(0),
            recency: Recency::default(),
            leases,
            counters,
            notifier: OnceLock::new(),
        }
    }

    #[inline]
    pub(crate) fn contents(&self) -> Guard<Arc<Contents>> {
        self.contents.load()
    }

    pub(crate) fn eviction(&self) -> Eviction {
        self.contents().settings.eviction
    }

    pub(crate) fn spare_bytes(&self) -> u64 {
        self.spare_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_spare_bytes(&self, bytes: u64) {
        self.spare_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The time for the lookups of one call; `None` if nothing may be served.
    #[inline]
    pub(crate) fn lookup_time(&self, contents: &Contents, origin: Origin) -> Option<LookupTime> {
        let tick = self.recency.tick();
        if self.leases.is_standalone() {
            return Some(LookupTime { now: None, tick });
        }
        let now = self.leases.clock().now();
        let may_serve = match contents.access {
            Access::Open => self.leases.serves(now),
            Access::Stale => origin == Origin::Client,
            Access::Closed => false,
        };
        may_serve.then(|| LookupTime { now: Some(Timestamp::of(now)), tick })
    }

    /// The key's entry if this node may answer with it, and where it was found.
    #[inline(always)]
    pub(crate) fn look_up(
        &self,
        contents: &Contents,
        key: &[u8],
        origin: Origin,
        at: LookupTime,
    ) -> Option<((Hit, Metadata), Source)> {
        let now = || at.now.unwrap_or_else(|| Timestamp::of(self.leases.clock().now()));
        let (found, last_use, source) = match contents.caches.main.get_with_last_use(key, at.tick, now) {
            Some((found, last_use))
                if (contents.answers(key) || contents.access == Access::Stale)
                    && contents.is_valid(key, found.0.source_version) =>
            {
                (found, last_use, Source::Main)
            }
            _ => {
                let hot = (origin == Origin::Client).then_some(&contents.caches.hot)?;
                let (found, last_use) = hot.get_with_last_use(key, at.tick, now)?;
                contents.is_valid_copy(found.0.source_version).then_some((found, last_use, Source::Hot))?
            }
        };
        if is_new_period(last_use, at.tick) {
            self.report_use(contents, key);
        }
        // This node may have become a backup during the lookup, and then has values that are not committed.
        (self.published.load(Ordering::Acquire) == contents.number).then_some((found, source))
    }

    /// Records a use of the key's entry that is neither a hit nor a write.
    pub(crate) fn note_use(&self, contents: &Contents, key: &[u8]) {
        let tick = self.recency.tick();
        if contents
            .caches
            .manual()
            .note_use(key, 0, tick)
            .is_some_and(|last_use| is_new_period(last_use, tick))
        {
            self.report_use(contents, key);
        }
    }

    #[cold]
    #[inline(never)]
    fn report_use(&self, contents: &Contents, key: &[u8]) {
        let Some(placement) = contents.placement.as_ref().filter(|_| contents.orders_evictions()) else {
            return;
        };
        let hash = xxh64(key);
        if !placement.is_primary(hash) || !placement.recipients(hash).is_empty() {
            self.recency.note_use(key);
        }
    }

    pub(crate) fn count_eviction(&self) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_expiration(&self) {
        self.expirations.fetch_add(1, Ordering::Relaxed);
    }

    /// When the key's entry expires or has expired; `None` if there is none, or it has no TTL.
    pub(crate) fn expiry(&self, key: &[u8]) -> Option<Instant> {
        self.read_stored(key, |entry| entry.freshness().expires().unless_never())?
    }

    /// The key's entry in the main cache, even if it has expired.
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method is not generic over the lifetime"
    )]
    pub(crate) fn stored(&self, key: &[u8]) -> Option<Item> {
        self.read_stored(key, |entry| entry.plain_item())?
    }

    /// Returns what `read` takes from the key's entry in the main cache, even if that has expired.
    pub(crate) fn read_stored<T>(&self, key: &[u8], read: impl FnOnce(&Record<'_>) -> T) -> Option<T> {
        let contents = self.contents();
        contents
            .caches
            .main
            .read(key, |entry| contents.is_valid(key, entry.source_version()).then(|| read(entry)))
    }

    /// The key's entry in the main cache, whether or not this node answers reads of it.
    pub(crate) fn get(&self, key: &[u8], now: Instant) -> Option<Item> {
        let contents = self.contents();
        contents.caches.main.peek(key, now).filter(|item| contents.is_valid(key, item.source_version))
    }

    /// Replaces or removes the key's entry, and drops its hot copy.
    pub(crate) fn write(&self, key: &Key, item: Option<Item>, now: Instant) {
        let contents = self.contents();
        let before = contents.caches.manual().size();
        self.store(&contents, key, item, 0, now);
        let main = contents.caches.manual();
        self.recency.note_growth(main.size() - before, main.limit());
    }

    /// Stores an entry of a migration, which was last used `idle` ticks ago.
    pub(crate) fn write_migrated(&self, key: &Key, item: Item, idle: u32, now: Instant) {
        self.store(&self.contents(), key, Some(item), idle, now);
        self.counters.add(Count::TakenOver);
    }

    fn store(&self, contents: &Contents, key: &Key, item: Option<Item>, idle: u32, now: Instant) {
        let Caches { main, hot, .. } = &*contents.caches;
        match item {
            Some(item) if contents.orders_evictions() => {
                contents.caches.manual().insert(
                    key,
                    &self.stamped(item),
                    self.recency.tick().wrapping_sub(idle),
                    now,
                );
            }
            item => {
                if !item.is_some_and(|item| self.insert(main, key, item, now)) {
                    main.remove(key.as_bytes());
                }
            }
        }
        if hot.entries() > 0 {
            hot.remove(key.as_bytes());
        }
    }

    /// Stores or drops a hot copy.
    pub(crate) fn write_copy(&self, key: &Key, item: Option<Item>, now: Instant) {
        let hot = &self.contents().caches.hot;
        if !item.is_some_and(|item| hot.is_enabled() && self.insert(hot, key, item, now)) {
            hot.remove(key.as_bytes());
        }
    }

    fn stamped(&self, mut item: Item) -> Item {
        item.source_version = Some(self.next_stamp.fetch_add(1, Ordering::Relaxed));
        item
    }

    /// Inserts into a cache that evicts by itself.
    fn insert(&self, cache: &Cache, key: &Key, item: Item, now: Instant) -> bool {
        let item = self.stamped(item);
        let prepared = cache.prepare(key, &item, AgingPolicy::default(), self.recency.tick(), now);
        let Some(prepared) = prepared else {
            self.counters.add(Count::NoRoom);
            return false;
        };
        cache.replace(prepared, now)
    }

    pub(crate) fn set_access(&self, access: Access) {
        if self.contents().access != access {
            self.change(|contents| contents.access = access);
        }
    }

    /// Continues under the next layout.
    pub(crate) fn advance(&self, next: &Arc<Placement>) {
        let opened = self.next_stamp.load(Ordering::Relaxed);
        self.change(|contents| {
            let before = contents.placement.replace(next.clone());
            let stays = before.is_some_and(|before| {
                before.layout.target.is_empty() && before.layout.current == next.layout.current
            });
            if !stays && contents.caches.main.entries() > 0 && !is_off(Rule::SweepFormerReplicas) {
                contents.unswept.push((opened, next.clone()));
            }
            contents.opened = opened;
        });
    }

    pub(crate) fn note_swept(&self) {
        self.change(|contents| contents.unswept.clear());
    }

    /// Drops all entries.
    pub(crate) fn clear(&self) {
        let caches = maintained(self.contents().settings.new_caches(true), &self.leases);
        self.freed.add_replaced(&self.contents().caches);
        self.change(|contents| {
            contents.caches = caches;
            contents.unswept.clear();
        });
    }

    /// Drops all entries, and the layout.
    pub(crate) fn reset(&self) {
        self.change(|contents| {
            contents.placement = None;
            contents.access = Access::Closed;
        });
        self.clear();
    }

    /// Replaces the settings, except for the name, the mode and the number of copies.
    pub(crate) fn configure(&self, settings: Settings) {
        self.change(|contents| {
            let Settings { name, mode, copies, .. } = Settings::clone(&contents.settings);
            let settings = Settings { name, mode, copies, ..settings };
            contents.caches.set_limits(settings.limits(true));
            contents.named = settings.named(false);
            contents.settings = Arc::new(settings);
        });
    }

    pub(crate) fn stats(&self) -> Stats {
        let mut stats = self.counters.read();
        self.freed.fill_in(&self.contents().caches, &mut stats);
        stats.evictions += self.evictions.load(Ordering::Relaxed);
        stats.expirations += self.expirations.load(Ordering::Relaxed);
        stats
    }

    /// Tells this node's tracking clients that a key has changed, or any key.
    pub(crate) fn announce(&self, key: Option<&Key>) {
        let Some(notifier) = self.notifier.get() else { return };
        notifier.notify(|| {
            let settings = &self.contents().settings;
            let aliases = settings.aliases.iter().map(|alias| Arc::from(&**alias));
            // A read that another node has answered may still be on its way with the old value.
            let is_local = self.contents().placement.as_ref().is_some_and(|placement| placement.reads_all);
            Purge {
                names: [settings.name.clone()].into_iter().chain(aliases).collect(),
                what: key.map_or(PurgeTarget::Group, |key| PurgeTarget::Keys([key.compact()].into())),
                window: if is_local { Duration::ZERO } else { settings.purge_timeout },
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Contents)) {
        let former = self.contents.load_full();
        let mut next = Contents::clone(&former);
        change(&mut next);
        next.caches.set_manual(next.orders_evictions());
        next.caches.set_keeps_expired(next.orders_expiry());
        next.number = self.published.fetch_add(1, Ordering::AcqRel) + 1;
        let replaces_caches = !Arc::ptr_eq(&former.caches, &next.caches);
        self.contents.store(Arc::new(next));
        // Freeing a full cache is slow.
        if replaces_caches
            && uses_blocking_threads()
            && former.caches.both().any(|cache| cache.entries() > 0)
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(former));
        }
    }
}
