//! [`ReadThrough`], the interface of this crate. It calls or hands out the parts that do the work.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, GetFailure, Origin};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::direct::PlacementId;
use groupcache_cluster::explanation::{AuditReport, Explanation, FailedRemove, HotKey, OversizeValue};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::leases::{Entries, Leases};
use groupcache_cluster::loader::Loader;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::peer::{FetchCachedRequest, NoPeers, Peers, PurgeTarget};
use groupcache_cluster::prediction::Prediction;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::{Count, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_memory::account::MemoryAccount;
use groupcache_store::cache::{Caches, Record};
use groupcache_store::metadata::Item;
use groupcache_store::scale::Scale;
use groupcache_store::value::{IntoKey, Key};
use tokio::time::Instant;

use crate::audit::Audit;
use crate::cache::LocalCache;
use crate::cache::getters::Getters;
use crate::direct::group_replicas::GroupReplicas;
use crate::get::Gets;
use crate::get::history::connect_getters;
use crate::get::refresh::may_serve_stale;
use crate::get::{many, without_loading};
use crate::handoff::Handoff;
use crate::handoff::source::HandoffSource;
use crate::insert_meter::InsertMeter;
use crate::invalidation::purge::{Purged, StoreError};
use crate::invalidation::remove::Removes;
use crate::invalidation::{purge, set};
use crate::lending::borrower::Borrower;
use crate::lending::lender::Lender;
use crate::lending::messages::Loan;
use crate::loan;
use crate::owners::is_mine;
use crate::ttl::Ttls;
use crate::{audit, inspect, ttl};

/// A read-through group on one node.
pub struct ReadThrough {
    cache: Arc<LocalCache>,
    pub(crate) gets: Gets,
    removes: Arc<Removes>,
    replicas: GroupReplicas,
    handoff: Handoff,
    source: HandoffSource,
}

impl std::fmt::Debug for ReadThrough {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadThrough").field("name", &self.cache.name).finish_non_exhaustive()
    }
}

impl ReadThrough {
    /// Creates an empty group that reaches other nodes through `peers`. It serves Gets after the first
    /// [`Self::adopt`]. With `callers`, the loader is that one or wraps it.
    #[must_use]
    pub fn new(
        settings: Settings,
        loader: Arc<dyn Loader>,
        callers: Option<CallerLoader>,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
        memory: &MemoryAccount,
    ) -> Arc<Self> {
        let cache = LocalCache::new(settings, loader, Getters::new(callers), peers, leases, scale, memory);
        connect_getters(&cache);
        let removes = Removes::new(cache.clone());
        Arc::new(ReadThrough {
            gets: Gets::new(cache.clone(), Audit::new(cache.clone(), removes.clone())),
            removes,
            replicas: GroupReplicas::new(cache.clone()),
            handoff: Handoff::new(cache.clone()),
            source: HandoffSource::new(cache.clone()),
            cache,
        })
    }

    /// Creates a group for a standalone process, which owns every key.
    #[must_use]
    pub fn alone(settings: Settings, loader: Arc<dyn Loader>) -> Arc<Self> {
        let memory = MemoryAccount::unlimited();
        let group =
            Self::new(settings, loader, None, Arc::new(NoPeers), Leases::standalone(), Scale::FULL, &memory);
        match View::alone("alone") {
            Ok(view) => group.adopt(Arc::new(view)),
            Err(errors) => unreachable!("a membership of one fixed name has no faults: {errors:?}"),
        }
        group
    }

    /// Continues a Get for which [`Self::cached`] has just returned `None`.
    ///
    /// # Errors
    /// See [`GetFailure`].
    pub async fn get_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetFailure> {
        self.gets.serve(key, origin, deadline).await
    }

    /// The fast path; see `Group::cached`.
    #[must_use]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        self.cache.cached(key, origin)
    }

    /// The cached answer to a Get that was counted already. It may be stale, but starts no refresh.
    #[must_use]
    pub fn cached_again(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        let state = self.cache.state.load();
        let now = self.cache.leases.clock().now();
        let found = state.find(key, origin, now)?;
        let is_usable = found.is_fresh(now) || may_serve_stale(&state, &found.entry.key, &found, now);
        if is_usable { state.answer(&found, now) } else { None }
    }

    /// Gets several keys, and returns the results of as many leading keys as fit the budget, at least one.
    pub async fn get_many<K: Borrow<[u8]> + Sync>(
        &self,
        keys: &[K],
        origin: Origin,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Vec<Result<Answer, GetFailure>>
    where
        for<'k> &'k K: IntoKey,
    {
        many::serve(&self.gets, keys, origin, deadline, budget).await
    }

    /// Passes the leading hits to `see`; see `Group::cached_first`.
    pub fn cached_first<K: Borrow<[u8]>>(&self, keys: &[K], origin: Origin, see: impl FnMut(Answer) -> bool) {
        many::see_and_count_hits(&self.cache, keys, origin, see);
    }

    /// Answers a peer from the cache alone.
    #[must_use]
    pub fn cached_for_peer(&self, request: &FetchCachedRequest) -> Vec<Option<Answer>> {
        for key in &request.marked {
            self.cache.mark(key.as_bytes());
        }
        many::cached_for_peer(&self.cache, &request.keys, request.max_bytes)
    }

    /// The name by which nodes refer to this group in requests to each other.
    #[must_use]
    pub fn named(&self) -> GroupName {
        self.cache.named()
    }

    /// The group's settings.
    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        self.cache.settings()
    }

    /// The loader, if the group's callers load its values.
    #[must_use]
    pub fn caller_loader(&self) -> Option<CallerLoader> {
        self.cache.state.load().getters.loader().cloned()
    }

    /// The current caches. A Flush replaces them.
    #[must_use]
    pub fn caches(&self) -> Arc<Caches> {
        self.cache.state.load().caches.clone()
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        self.cache.view()
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    #[must_use]
    pub fn serves_stale(&self) -> bool {
        self.cache.serves_stale()
    }

    /// Adopts a view, unless it is older than the current one, and starts the handoff of the keys that have moved.
    pub fn adopt(&self, view: Arc<View>) {
        self.cache.adopt(view, || {
            self.source.restart();
            self.handoff.start();
        });
    }

    /// Replaces the settings and the loader. Entries stay as far as they fit, and a shorter TTL applies to them.
    pub fn configure(&self, settings: Settings, loader: Arc<dyn Loader>, callers: Option<CallerLoader>) {
        let former = self.settings();
        let is_shorter = Ttls::of(&settings).any_shorter_than(Ttls::of(&former));
        let audits_more = settings.audit_percent > former.audit_percent;
        self.cache.configure(settings, loader, Getters::new(callers));
        connect_getters(&self.cache);
        if is_shorter {
            ttl::change::cap_entries(self.cache.clone());
        }
        if audits_more {
            audit::start::sample_cached_entries(self.cache.clone());
        }
    }

    /// Which nodes may cache the group's keys.
    #[must_use]
    pub fn replicas(&self) -> &GroupReplicas {
        &self.replicas
    }

    /// Copies the entries that this node has come to own.
    #[must_use]
    pub fn handoff(&self) -> &Handoff {
        &self.handoff
    }

    /// Hands this node's entries to their new owners.
    #[must_use]
    pub fn handoff_source(&self) -> &HandoffSource {
        &self.source
    }

    /// Serves a peer like [`Self::get_many`], but fetches missing keys from their owners. `None` unless this node is
    /// the zone replica of all keys, and may cache them.
    pub async fn serve_as_zone_replica(
        &self,
        keys: &[Key],
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Option<Vec<Result<Answer, GetFailure>>> {
        {
            let state = self.cache.state.load();
            if !state.may_serve_to(Origin::Peer, self.cache.leases.clock().now())
                || !keys.iter().all(|key| state.is_zone_replica(key) && state.may_hold(key.as_bytes()))
            {
                return None;
            }
        }
        Some(many::serve(&self.gets.as_zone_replica(), keys, Origin::Peer, deadline, budget).await)
    }

    /// Connects the group to its node's lender, before it serves.
    pub fn set_lender(&self, lender: Arc<Lender>) {
        self.cache.loans.set_lender(lender);
    }

    /// Lends an answer that a client has requested under the name or alias `group`, if it is still cached.
    #[must_use]
    pub fn lend(&self, borrower: &Borrower, group: &str, key: &[u8], answer: &Answer) -> Option<Loan> {
        loan::lend(&self.cache, borrower, group, key, answer)
    }

    /// Counts the reads that a client's near cache has answered, and a use of the entries of these keys.
    pub fn count_near_hits(&self, hits: u32, keys: &[Bytes]) {
        self.cache.count_many(Count::NearHits, hits.into());
        let state = self.cache.state.load();
        let second = self.cache.leases.second(self.cache.leases.clock().now());
        for key in keys {
            let note_use = |entry: &Record<'_>| {
                entry.note_use(second);
                Some(())
            };
            state.caches.both().find_map(|cache| cache.read(key, note_use));
        }
    }

    /// Empties a group that was removed from the configuration, and stops caching.
    pub fn retire(&self) {
        self.handoff.stop();
        self.cache.retire();
    }

    /// Called when the lease has expired: suspends the entries (S1).
    pub fn on_lease_expiry(&self) {
        self.cache.on_lease_expiry();
    }

    /// Ends a suspension (S5): just before a new lease takes effect, or with [`Entries::Drop`] if none is expected.
    pub fn regain(&self, entries: Entries) {
        self.cache.regain(entries);
    }

    /// Sets the notifier for later purges.
    pub fn set_notifier(&self, notifier: PurgeNotifier) {
        self.cache.set_notifier(notifier);
    }

    /// The group's counters since it was created.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.cache.stats()
    }

    /// The loads that the group would make with less or more memory.
    #[must_use]
    pub fn prediction(&self) -> Prediction {
        self.cache.predictor.predict(&self.cache.state.load(), &self.cache.recorder.counters)
    }

    /// Counts the bytes that are inserted.
    #[must_use]
    pub fn insert_meter(&self) -> &InsertMeter {
        &self.cache.insert_meter
    }

    /// Changes only the memory budget.
    pub fn set_max_bytes(&self, max_bytes: u64) {
        self.cache.set_max_bytes(max_bytes);
    }

    /// The current sizes of the group's caches.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        let mut sizes = self.cache.sizes();
        sizes.handoff_pending = self.handoff.progress().pending;
        sizes
    }

    /// Drops keys on this node and opens their windows, for a purge of this or another node (K1, K2).
    ///
    /// Returns the key's new generation, for [`Self::store_item`], if one key was purged. Returns 0 for several keys,
    /// and if an earlier purge of the key has specified a higher version: then a value of this version must not be
    /// stored.
    ///
    /// `store_follows`: the purge belongs to a Set.
    pub fn purge(
        &self,
        what: &PurgeTarget,
        window: Duration,
        source_version: Option<u64>,
        store_follows: bool,
    ) -> Purged {
        purge::purge(&self.cache, what, window, source_version, store_follows)
    }

    /// Like [`Self::purge`] for a direct write, and also reports the keys that other nodes may have (D3).
    pub fn purge_as_replica(
        &self,
        placement: PlacementId,
        keys: &Arc<[Key]>,
        window: Duration,
        store_follows: bool,
    ) -> Purged {
        purge::purge_as_replica(&self.cache, placement, keys, window, store_follows)
    }

    /// Stores the value of a Set in the main cache. Returns false if the key has been purged since `generation`.
    /// `is_direct`: that purge has reached only the key's replicas.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn store_item(
        &self,
        key: &Key,
        entry: &Item,
        generation: u64,
        is_direct: bool,
    ) -> Result<bool, StoreError> {
        purge::store(&self.cache, key, entry, generation, is_direct)
    }

    /// Gets a key only if it is cached and fresh, on this node or on its owner; `None` otherwise. It starts no load or
    /// refresh, waits for none, and makes no hot copy.
    ///
    /// # Errors
    /// If this node has no membership yet, or the deadline passes. An unreachable owner is not an error.
    pub async fn get_without_loading(
        &self,
        key: Key,
        deadline: Instant,
    ) -> Result<Option<Answer>, GetFailure> {
        without_loading::serve(&self.cache, &key, deadline).await
    }

    /// Answers and counts such a Get for another node.
    #[must_use]
    pub fn answer_peek(&self, key: &Key) -> Option<Item> {
        without_loading::serve_peer(&self.cache, key)
    }

    /// Serves a client's call that is no read of the application, and so neither counted nor a use of the entry. Unless
    /// it `may_load`, it is like [`Self::get_without_loading`].
    ///
    /// # Errors
    /// See [`GetFailure`].
    pub async fn get_uncounted(
        &self,
        key: Key,
        may_load: bool,
        deadline: Instant,
    ) -> Result<Option<Answer>, GetFailure> {
        if may_load {
            self.gets.serve_uncounted(key, deadline).await.map(Some)
        } else {
            without_loading::serve_uncounted(&self.cache, key, deadline).await
        }
    }

    /// The keys with the most Gets, waits and loads on this node in the last 30 to 60 seconds, unordered. Includes at
    /// least the top 32 by each rate.
    #[must_use]
    pub fn hot_keys(&self) -> Vec<HotKey> {
        inspect::hot_keys(&self.cache)
    }

    /// What this node knows about a key. Does not load the key or count as a use of it.
    #[must_use]
    pub fn explain(&self, key: &Key) -> Explanation {
        inspect::explain(&self.cache, key)
    }

    /// A histogram of load latencies over the last 30 to 60 seconds, shortest first. Durations are rounded up by at
    /// most 1/8.
    #[must_use]
    pub fn load_times(&self) -> Vec<(Duration, u64)> {
        self.cache.recorder.activity.load_times(self.cache.leases.clock().now())
    }

    /// What the audit has found on this node; `None` if the group is not audited.
    #[must_use]
    pub fn audit_report(&self) -> Option<AuditReport> {
        let percent = self.settings().audit_percent;
        (percent > 0).then(|| AuditReport { percent, missed: self.cache.suspects.missed() })
    }

    /// The last value from a loader or a getter that was too large to cache.
    #[must_use]
    pub fn last_oversize(&self) -> Option<OversizeValue> {
        self.cache.recorder.activity.with_notes(|notes| notes.oversize.clone())
    }

    /// The last Remove or Flush that this node coordinated and that failed.
    #[must_use]
    pub fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.cache.recorder.activity.with_notes(|notes| notes.failed_remove.clone())
    }

    /// Purges keys on this node only, including results that are still in flight.
    pub fn remove_here(&self, what: &PurgeTarget) {
        self.purge(what, self.settings().purge_timeout, None, false);
    }

    /// Replaces a value on this node only. Returns whether it is cached. The group's TTL applies if it is shorter than
    /// `ttl`.
    ///
    /// A node that does not own the key only drops it, because peers would neither fetch nor purge it here.
    pub fn set_here(&self, key: &Key, value: Bytes, ttl: Option<Duration>) -> bool {
        let what = PurgeTarget::Keys(Arc::from([key.clone()]));
        let generation = self.purge(&what, self.settings().purge_timeout, None, true).generation;
        let owns = self.cache.view().is_some_and(|view| is_mine(&view, key));
        owns && self.cache.fits(value.len()) && {
            let entry = self.cache.new_entry(key, value, ttl, None);
            self.store_item(key, &entry.into(), generation, false).unwrap_or(false)
        }
    }

    /// Invalidates keys on every node; see `Group::remove`.
    ///
    /// # Errors
    /// See [`RemoveError`], which lists every node that may still serve a copy.
    pub async fn remove(
        &self,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        self.removes.remove_keys(keys, source_version, deadline).await
    }

    /// Invalidates the entries with certain tags or key prefixes on every node; see [`Self::remove`].
    ///
    /// # Errors
    /// See [`RemoveMatchingError`].
    pub async fn remove_matching(
        &self,
        selector: Selector,
        deadline: Instant,
    ) -> Result<(), RemoveMatchingError> {
        if self.view().is_some_and(|view| !view.go_processes().is_empty()) {
            return Err(RemoveMatchingError::GoProcesses);
        }
        Ok(self.removes.remove_selected(PurgeTarget::Matching(selector), None, deadline).await?)
    }

    /// Invalidates all keys of the group on every node; see [`Self::remove`]. With a `source_version`, the keys keep
    /// the versions that earlier purges have stated.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(&self, source_version: Option<u64>, deadline: Instant) -> Result<(), RemoveError> {
        self.removes.remove_selected(PurgeTarget::Group, source_version, deadline).await
    }

    /// Replaces a cached value on all nodes by `deadline`. The group's TTL applies if it is shorter than `ttl`.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set(
        &self,
        key: Key,
        NewValue { value, metadata, ttl, source_version }: NewValue,
        deadlines: WriteDeadlines,
    ) -> Result<(), SetError> {
        self.cache.check_size(&key, value.len())?;
        let called = set::Called::now(&self.removes, &key);
        let entry = Item { entry: self.cache.new_entry(&key, value, ttl, source_version), metadata };
        let result = set::set(&self.removes, key, entry, called, deadlines).await;
        match &result {
            Ok(()) => self.cache.count(Count::Sets),
            Err(SetError::Remove(error)) if deadlines.is_expiry(error, self.cache.leases.clock().now()) => {}
            Err(_) => self.cache.count(Count::SetsFailed),
        }
        result
    }
}

#[cfg(test)]
#[cfg(feature = "shuttle")]
mod schedules;
#[cfg(test)]
mod tests;
