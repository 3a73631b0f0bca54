//! [`ReadThrough`], the interface of this crate. It passes each call to the part that does the work.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, GetError, Origin, ServeError, Served};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::direct::PlacementId;
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::handoff::{Page, PageRequest, Progress};
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::hit::without_metadata;
use groupcache_cluster::key_list::KeyList;
use groupcache_cluster::leases::{Entries, Leases};
use groupcache_cluster::loader::{LoadError, Loader};
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{FetchCachedRequest, NoPeers, PeerError, Peers, PurgeTarget};
use groupcache_cluster::prediction::Prediction;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::settings::{Policies, Settings};
use groupcache_cluster::stats::{Count, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_memory::account::MemoryAccount;
use groupcache_store::cache::Caches;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::scale::Scale;
use groupcache_store::value::{IntoKey, Key};
use tokio::time::Instant;

use crate::audit::Audit;
use crate::cache::LocalCache;
use crate::direct::replica_set::{ReplicaSet, Replication};
use crate::direct::restrict;
use crate::get::Gets;
use crate::get::history::connect_getters;
use crate::get::refresh::may_serve_stale;
use crate::get::{many, peek};
use crate::handoff::Handoff;
use crate::handoff::source::HandoffSource;
use crate::handoff::throttle::Throttle;
use crate::insert_meter::InsertMeter;
use crate::invalidation::purge::{Purged, StoreError};
use crate::invalidation::remove::Removes;
use crate::invalidation::{purge, set};
use crate::lending::borrower::Borrower;
use crate::lending::lender::Lender;
use crate::lending::loan;
use crate::lending::messages::Loan;
use crate::owners::is_mine;
use crate::ttl::Ttls;
use crate::{audit, inspect, ttl};

/// A read-through group on one node.
pub struct ReadThrough {
    cache: Arc<LocalCache>,
    pub(crate) gets: Gets,
    removes: Arc<Removes>,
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
    /// [`Self::adopt`].
    #[must_use]
    pub fn new(
        settings: Settings,
        loader: Arc<dyn Loader>,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
        memory: &MemoryAccount,
    ) -> Arc<Self> {
        let cache = LocalCache::new(settings, loader, peers, leases, scale, memory);
        connect_getters(&cache);
        let removes = Removes::new(cache.clone());
        Arc::new(ReadThrough {
            gets: Gets::new(cache.clone(), Audit::new(cache.clone(), removes.clone())),
            removes,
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
            Self::new(settings, loader, Arc::new(NoPeers), Leases::standalone(), Scale::FULL, &memory);
        match View::alone("alone") {
            Ok(view) => group.adopt(Arc::new(view)),
            Err(errors) => unreachable!("a membership of one fixed name has no faults: {errors:?}"),
        }
        group
    }

    /// Gets one key by `deadline`. The key is a [`Key`] or a string, which is copied only on a miss.
    ///
    /// # Errors
    /// See [`GetError`]. An invalid string key gives [`LoadError::Failed`].
    pub async fn get(
        &self,
        key: impl IntoKey,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetError> {
        if let Some(answer) = self.cached(key.bytes(), origin) {
            return Ok(answer);
        }
        let key = key.into_key(self.settings().max_key_bytes).map_err(LoadError::invalid_key)?;
        // Boxed, so that a hit does not reserve space for a large future.
        without_metadata(Box::pin(self.serve_uncached(key, origin, deadline)).await)
    }

    /// Continues a Get for which [`Self::serve_cached`] has just returned `None`.
    ///
    /// # Errors
    /// See [`ServeError`].
    pub async fn serve_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        self.gets.serve(key, origin, deadline).await
    }

    /// The fast path: returns a fresh entry that needs no refresh, without waiting or copying. On `None` nothing is
    /// counted; continue with [`Self::serve_uncached`], which also serves stale entries and starts refreshes.
    ///
    /// This is the first cache lookup, and for most Gets the only one.
    #[must_use]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        self.cache.cached(key, origin)
    }

    /// Like [`Self::cached`], with the value's metadata.
    #[must_use]
    pub fn serve_cached(&self, key: &[u8], origin: Origin) -> Option<Served> {
        self.cache.cached(key, origin)
    }

    /// The cached answer to a Get that was counted already. It may be stale, but starts no refresh.
    #[must_use]
    pub fn serve_again(&self, key: &[u8], origin: Origin) -> Option<Served> {
        let state = self.cache.state.load();
        let now = self.cache.leases.clock().now();
        let found = state.find(key, origin, now)?;
        let is_usable = found.is_fresh(now) || may_serve_stale(&state, &found.entry.key, &found, now);
        if is_usable { state.answer(&found, now) } else { None }
    }

    /// Gets several keys, and returns the results of as many leading keys as fit the budget, at least one.
    pub async fn serve_many<K: Borrow<[u8]> + Sync>(
        &self,
        keys: impl AsRef<[K]>,
        origin: Origin,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Vec<Result<Served, ServeError>>
    where
        for<'k> &'k K: IntoKey,
    {
        many::serve(&self.gets, keys.as_ref(), origin, deadline, budget).await
    }

    /// Looks up keys like [`Self::cached`], and passes each hit to `see`, which returns whether to continue. Stops at
    /// the first key that is not a fast-path hit. Call [`Self::serve_many`] for the remaining keys; if none remain,
    /// this call counts as the GetMany.
    ///
    /// `keys` is a slice of keys or an iterator of byte slices. A slice is faster, because its entries are prefetched.
    pub fn cached_first<'a, A: FromHit>(
        &self,
        keys: impl KeyList<'a>,
        origin: Origin,
        see: impl FnMut(A) -> bool,
    ) {
        many::see_and_count_hits(&self.cache, keys, origin, see);
    }

    /// Answers a peer from the cache alone.
    #[must_use]
    pub fn serve_cached_to_peer(&self, request: &FetchCachedRequest) -> Vec<Option<Served>> {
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

    /// The current caches, and whether the group's policy lets them be compressed.
    #[must_use]
    pub fn compressible_caches(&self) -> (Arc<Caches>, bool) {
        let state = self.cache.state.load();
        (state.caches.clone(), state.policies.compression)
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
    pub fn configure(&self, settings: Settings, loader: Arc<dyn Loader>) {
        let is_shorter = Ttls::of(&settings).any_shorter_than(Ttls::of(&self.settings()));
        self.cache.configure(settings, loader);
        connect_getters(&self.cache);
        if is_shorter {
            ttl::change::cap_entries(self.cache.clone());
        }
    }

    /// Sets whether the group lends values, keeps zone copies, takes part in direct writes and is audited.
    pub fn set_policies(&self, policies: Policies) {
        let audits_more = policies.audit_percent > self.cache.state.load().policies.audit_percent;
        self.cache.set_policies(policies);
        if audits_more {
            audit::start::sample_cached_entries(self.cache.clone());
        }
    }

    /// True if the group keeps a copy of each key in every zone that reads it.
    #[must_use]
    pub fn has_zone_copies(&self) -> bool {
        self.cache.state.load().has_zone_copies()
    }

    /// Which nodes the group wants as the replicas of a key.
    #[must_use]
    pub fn replication(&self) -> Replication {
        self.cache.state.load().replication()
    }

    /// The setting because of which all writes of the group go to all members, if there is one.
    #[must_use]
    pub fn broadcast_setting(&self) -> Option<&'static str> {
        self.cache.state.load().broadcast_setting()
    }

    /// From now on, caches the keys of other replicas only under grants (D2); with `None`, any key again.
    pub fn set_restriction(&self, replicas: Option<ReplicaSet>) {
        self.cache.set_restriction(replicas.map(Arc::new));
    }

    /// Drops the entries and loans that the restriction forbids.
    pub fn drop_foreign_entries(&self) -> impl Future<Output = ()> + Send + use<> {
        restrict::drop_foreign_entries(self.cache.clone())
    }

    /// Marks a key, before a peer that asks for a grant reads it (D2).
    pub fn mark(&self, key: &[u8]) {
        self.cache.mark(key);
    }

    /// Tells purge listeners to forget all keys of the group, because they may have missed direct writes.
    pub fn flush_listeners(&self) {
        if self.cache.state.load().restriction.is_some() {
            self.cache.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
        }
    }

    /// Serves a peer like [`Self::serve_many`], but fetches missing keys from their owners. `None` unless this node is
    /// the zone replica of all keys, and may cache them.
    pub async fn serve_as_zone_replica(
        &self,
        keys: &[Key],
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Option<Vec<Result<Served, ServeError>>> {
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
    pub fn lend(&self, borrower: &Borrower, group: &str, key: &[u8], answer: &Served) -> Option<Loan> {
        loan::lend(&self.cache, borrower, group, key, answer)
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
    pub async fn serve_without_loading(
        &self,
        key: Key,
        deadline: Instant,
    ) -> Result<Option<Served>, ServeError> {
        peek::serve_without_loading(&self.cache, key, deadline).await
    }

    /// True during a handoff to this node.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        self.handoff.is_running()
    }

    /// True during a handoff to or from this node.
    #[must_use]
    pub fn is_in_handoff(&self) -> bool {
        self.handoff.is_running() || self.source.is_sending()
    }

    /// How far the latest handoff to this node has come.
    #[must_use]
    pub fn handoff_progress(&self) -> Progress {
        self.handoff.progress()
    }

    /// Makes handoffs share their limits with those of other groups. Call it before the first [`Self::adopt`].
    pub fn set_throttle(&self, throttle: Arc<Throttle>) {
        self.handoff.set_throttle(throttle);
    }

    /// Lists the next keys that the node `receiver` owns, most used first.
    ///
    /// # Errors
    /// If that node has another ring.
    pub async fn list_page(&self, receiver: &str, request: PageRequest) -> Result<Page, PeerError> {
        self.source.list_page(receiver, request).await
    }

    /// While this node is Draining, waits until the new owners have copied its entries or have stopped asking.
    pub async fn wait_for_receivers(&self, deadline: Instant) {
        self.source.wait_for_receivers(deadline).await;
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    #[must_use]
    pub fn held_item(&self, key: &[u8]) -> Option<Item> {
        self.source.held_item(key)
    }

    /// The entries for as many leading keys as fit into one response; `None` if this node may not serve from its cache.
    #[must_use]
    pub fn held_items(&self, keys: &[Key]) -> Option<Vec<Option<Item>>> {
        self.source.held_items(keys)
    }

    /// Up to `limit` keys in the main cache that `owner` owns, most recently used first; `None` if this node may not
    /// serve from its cache.
    ///
    /// Scans all entries on a blocking thread, while Gets continue.
    pub async fn keys_owned_by(&self, owner: &str, limit: usize) -> Option<Vec<Key>> {
        self.source.keys_owned_by(owner, limit).await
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

    /// The last Remove or Flush that this node coordinated and that failed.
    #[must_use]
    pub fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.cache.recorder.activity.with_notes(|notes| notes.failed_remove.clone())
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

    /// Invalidates keys on every node by `deadline`. Values loaded later with a source version below `source_version`
    /// are not cached.
    ///
    /// The Remove continues if the caller cancels. It never relies on one that has started earlier, because the source
    /// may have changed since.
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
    pub async fn set_with_metadata(
        &self,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        source_version: Option<u64>,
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
