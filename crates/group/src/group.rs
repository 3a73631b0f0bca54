//! [`Group`], the main type of this crate: passes each call to a read-through cache or a key-value group.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::explanation::{AuditReport, Explanation, FailedRemove, HotKey};
use groupcache_cluster::hit::without_metadata;
use groupcache_cluster::key_list::KeyList;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{LoadError, Loaded, Loader};
use groupcache_cluster::named::GroupName;
use groupcache_cluster::operation::{AddError, Effect, Operation};
use groupcache_cluster::peer::{NoPeers, Peers, PurgeTarget};
use groupcache_cluster::prediction::Prediction;
use groupcache_cluster::replica::Filling;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::stats::{Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_key_value::Engine;
use groupcache_key_value::results::{Applied, Returning};
use groupcache_memory::account::MemoryAccount;
use groupcache_read_through::{ReadThrough, TooManyChanges};
use groupcache_store::metadata::Metadata;
use groupcache_store::scale::Scale;
use groupcache_store::value::{Entry, IntoKey, Key};
use tokio::time::Instant;

use crate::key_value::{KeyValue, local, many};
use crate::kind::{Kind, either};

pub use groupcache_cluster::answer::{Answer, GetError, Origin, ServeError, Served, Source};
pub use groupcache_cluster::budget::ValueBudget;
pub use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
pub use groupcache_cluster::operation::{Expiry, Update};
pub use groupcache_cluster::settings::{
    AbandonedLoads, Eviction, Mode, NearCache, Policies, QuorumLoss, Settings,
};

pub use groupcache_key_value::results::{FillError, FillLock, GetOrLock, UpdateError};

/// A cache group on one node. Share it behind an `Arc`.
pub struct Group {
    pub(crate) kind: Kind,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("name", &self.settings().name).finish_non_exhaustive()
    }
}

impl Group {
    /// Creates an empty group that reaches other nodes through `peers`. It serves Gets after the first
    /// [`Group::adopt`].
    #[must_use]
    pub fn new(
        settings: Settings,
        loader: Arc<dyn Loader>,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
    ) -> Arc<Self> {
        Self::scaled(settings, loader, peers, leases, Scale::FULL, &MemoryAccount::unlimited())
    }

    pub(crate) fn scaled(
        settings: Settings,
        loader: Arc<dyn Loader>,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
        memory: &MemoryAccount,
    ) -> Arc<Self> {
        let kind = if loader.knows_values() {
            Kind::ReadThrough(ReadThrough::new(settings, loader, peers, leases, scale, memory))
        } else {
            Kind::KeyValue(KeyValue::new(settings, peers, leases, scale))
        };
        Arc::new(Group { kind })
    }

    /// Creates a group for a standalone process, which owns every key.
    #[must_use]
    pub fn alone(settings: Settings, loader: Arc<dyn Loader>) -> Arc<Self> {
        let group = Self::new(settings, loader, Arc::new(NoPeers), Leases::standalone());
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
        self: &Arc<Self>,
        key: impl IntoKey,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetError> {
        if let Some(answer) = self.cached(key.bytes(), origin) {
            return Ok(answer);
        }
        let key = key.into_key(self.settings().max_key_bytes).map_err(LoadError::invalid_key)?;
        // Boxed, so that a hit does not reserve space for a large future.
        Box::pin(self.get_uncached(key, origin, deadline)).await
    }

    /// Continues a Get for which [`Group::cached`] has just returned `None`.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get_uncached(
        self: &Arc<Self>,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetError> {
        without_metadata(self.serve_uncached(key, origin, deadline).await)
    }

    /// Like [`Group::get`], with the value's metadata, or with what the source said instead of a value.
    ///
    /// # Errors
    /// See [`ServeError`].
    pub async fn serve(
        self: &Arc<Self>,
        key: impl IntoKey,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        if let Some(answer) = self.serve_cached(key.bytes(), origin) {
            return Ok(answer);
        }
        let key = key.into_key(self.settings().max_key_bytes).map_err(LoadError::invalid_key)?;
        Box::pin(self.serve_uncached(key, origin, deadline)).await
    }

    /// Continues a Get for which [`Group::serve_cached`] has just returned `None`.
    ///
    /// # Errors
    /// See [`ServeError`].
    pub async fn serve_uncached(
        self: &Arc<Self>,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        either!(&self.kind, group => group.serve_uncached(key, origin, deadline).await)
    }

    /// The fast path: returns a fresh entry that needs no refresh, without waiting or copying. On `None` nothing is
    /// counted; continue with [`Group::get_uncached`], which also serves stale entries and starts refreshes.
    ///
    /// This is the first cache lookup, and for most Gets the only one.
    #[must_use]
    #[inline]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        either!(&self.kind, group => group.cached(key, origin))
    }

    /// Like [`Group::cached`], with the value's metadata.
    #[must_use]
    #[inline]
    pub fn serve_cached(&self, key: &[u8], origin: Origin) -> Option<Served> {
        either!(&self.kind, group => group.serve_cached(key, origin))
    }

    /// Gets a key only if it is cached and fresh, on this node or on its owner; `None` otherwise. It starts no load or
    /// refresh, waits for none, and makes no hot copy. In a key-value group it is an ordinary Get.
    ///
    /// # Errors
    /// If this node has no membership yet, or the deadline passes. An unreachable owner is not an error.
    pub async fn serve_without_loading(
        self: &Arc<Self>,
        key: Key,
        deadline: Instant,
    ) -> Result<Option<Served>, ServeError> {
        match &self.kind {
            Kind::ReadThrough(group) => group.serve_without_loading(key, deadline).await,
            Kind::KeyValue(_) => self.serve(key, Origin::Client, deadline).await.map(Some),
        }
    }

    /// Gets several keys by `deadline`, and returns the results in order. Each key counts as a Get and is coalesced
    /// like one. `keys` is a slice, an array or a `Vec` of [`Key`]s or byte strings. Keys before the first miss are not
    /// copied.
    ///
    /// If the values together exceed `budget`, only the leading keys have a result. The first key always has one.
    pub async fn get_many<K: Borrow<[u8]> + Sync>(
        self: &Arc<Self>,
        keys: impl AsRef<[K]>,
        origin: Origin,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Vec<Result<Answer, GetError>>
    where
        for<'k> &'k K: IntoKey,
    {
        self.serve_many(keys, origin, deadline, budget).await.into_iter().map(without_metadata).collect()
    }

    /// Like [`Group::get_many`], with the results of [`Group::serve`]. Metadata counts against the budget.
    pub async fn serve_many<K: Borrow<[u8]> + Sync>(
        self: &Arc<Self>,
        keys: impl AsRef<[K]>,
        origin: Origin,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Vec<Result<Served, ServeError>>
    where
        for<'k> &'k K: IntoKey,
    {
        match &self.kind {
            Kind::ReadThrough(group) => group.serve_many(keys, origin, deadline, budget).await,
            Kind::KeyValue(group) => many::serve(group, keys.as_ref(), origin, deadline, budget).await,
        }
    }

    /// Looks up keys like [`Group::cached`], and passes each hit to `see`, which returns whether to continue. Stops at
    /// the first key that is not a fast-path hit. Call [`Group::get_many`] for the remaining keys; if none remain, this
    /// call counts as the GetMany.
    ///
    /// `keys` is a slice of keys or an iterator of byte slices. A slice is faster, because its entries are prefetched.
    pub fn cached_first<'a>(&self, keys: impl KeyList<'a>, origin: Origin, see: impl FnMut(Answer) -> bool) {
        match &self.kind {
            Kind::ReadThrough(group) => group.cached_first(keys, origin, see),
            Kind::KeyValue(group) => many::cached_first(group, keys, origin, see),
        }
    }

    /// Like [`Group::cached_first`], with the values' metadata.
    pub fn serve_cached_first<'a>(
        &self,
        keys: impl KeyList<'a>,
        origin: Origin,
        see: impl FnMut(Served) -> bool,
    ) {
        match &self.kind {
            Kind::ReadThrough(group) => group.cached_first(keys, origin, see),
            Kind::KeyValue(group) => many::cached_first(group, keys, origin, see),
        }
    }

    /// Replaces a cached value on all nodes by `deadline`. The group's TTL applies if it is shorter than `ttl`.
    ///
    /// The source is not updated, so after an eviction a Get loads the key again. If the caller cancels before the old
    /// value is invalidated everywhere, the new one is not stored, because the caller may have Set a newer one through
    /// another node.
    ///
    /// In a key-value group, success means that the key's replicas have the value, and `source_version` is ignored. A
    /// failed Set may still take effect later, unless another Set or Remove of the key is called first.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set(
        self: &Arc<Self>,
        key: Key,
        value: Bytes,
        ttl: Option<Duration>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        self.set_with_metadata(key, value, Metadata::NONE, ttl, source_version, deadline).await
    }

    /// Like [`Group::set`], for a value with metadata such as a content type.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set_with_metadata(
        self: &Arc<Self>,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        self.kind.set(key, value, metadata, ttl, source_version, deadline.into()).await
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
        self: &Arc<Self>,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        self.kind.remove(keys, source_version, deadline.into()).await.map(drop)
    }

    /// Invalidates the entries with certain tags or key prefixes on every node, including the results of loads in
    /// progress; see [`Group::remove`]. Entries get their tags from [`Metadata::set_tags`].
    ///
    /// # Errors
    /// See [`RemoveMatchingError`]. Only read-through groups can do this.
    pub async fn remove_matching(
        &self,
        selector: Selector,
        deadline: Instant,
    ) -> Result<(), RemoveMatchingError> {
        match &self.kind {
            Kind::ReadThrough(group) => group.remove_matching(selector, deadline).await,
            Kind::KeyValue(_) => Err(RemoveMatchingError::KeyValueGroup(self.settings().name.clone())),
        }
    }

    /// Like [`Group::remove`], and returns how many of the keys had a value. Of several callers that remove a value at
    /// the same time, one counts it. In a read-through group every key counts, because nodes do not know the source's.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove_and_count(
        self: &Arc<Self>,
        mut keys: Vec<Key>,
        deadline: Instant,
    ) -> Result<usize, RemoveError> {
        if self.is_key_value() {
            keys.sort_unstable();
            keys.dedup();
        }
        Ok(self.kind.remove(keys, None, deadline.into()).await?.existed)
    }

    /// Invalidates all keys of the group on every node; see [`Group::remove`].
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(self: &Arc<Self>, deadline: Instant) -> Result<(), RemoveError> {
        self.kind.flush(None, deadline.into()).await
    }

    /// Applies an atomic operation at the key's owner, in one call. A value that it stores gets `metadata`; with
    /// `None`, a value keeps its metadata if its bytes stay the same. If this fails, the operation may have taken
    /// effect, once.
    ///
    /// # Errors
    /// See [`UpdateError`]. Only groups without a loader can do this.
    pub async fn apply(
        self: &Arc<Self>,
        key: Key,
        operation: Operation,
        metadata: Option<Metadata>,
        deadline: Instant,
    ) -> Result<Result<Effect, AddError>, UpdateError> {
        let applied =
            self.for_updates()?.apply(&key, operation, metadata, Returning::Value, deadline.into()).await?;
        Ok(applied.map(Applied::into_effect))
    }

    /// Reads a key and replaces it. No other change of the key comes in between. `decide` gets the present entry, and
    /// returns what to do and the result of the call; it may be called more than once. [`Group::apply`] is faster.
    ///
    /// If this fails, the update may have taken effect, once. A value keeps its metadata only if its bytes stay the
    /// same, as when it gets a new TTL.
    ///
    /// # Errors
    /// See [`UpdateError`]. Only groups without a loader can do this.
    pub async fn update<T>(
        self: &Arc<Self>,
        key: Key,
        decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, UpdateError> {
        Ok(self.for_updates()?.update(&key, None, decide, deadline).await?)
    }

    /// Like [`Group::update`], and a value that it stores gets this metadata.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn update_with_metadata<T>(
        self: &Arc<Self>,
        key: Key,
        metadata: Metadata,
        decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, UpdateError> {
        Ok(self.for_updates()?.update(&key, Some(metadata), decide, deadline).await?)
    }

    pub(crate) fn for_updates(&self) -> Result<&Engine, UpdateError> {
        self.kind.engine().ok_or_else(|| UpdateError::HasLoader(self.settings().name.clone()))
    }

    /// Gets a key or, if it is missing, acquires its fill lock. All other callers in the cluster wait meanwhile. In a
    /// group with a loader, no caller gets a lock.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get_or_lock(self: &Arc<Self>, key: Key, deadline: Instant) -> Result<GetOrLock, GetError> {
        match &self.kind {
            Kind::ReadThrough(_) => self.get(key, Origin::Client, deadline).await.map(GetOrLock::Answer),
            Kind::KeyValue(group) => group.engine.get_or_lock(&key, deadline).await,
        }
    }

    /// Gets a key or, if it is missing, computes it with `load` while holding its fill lock.
    ///
    /// In a group with a loader, `load` is not called.
    ///
    /// # Errors
    /// See [`GetError`]. An error of `load` goes to this caller alone, and the next one gets the lock.
    pub async fn get_or_fill<R>(
        self: &Arc<Self>,
        key: Key,
        load: impl FnOnce() -> R,
        deadline: Instant,
    ) -> Result<Answer, GetError>
    where
        R: Future<Output = Result<Loaded, LoadError>>,
    {
        match &self.kind {
            Kind::ReadThrough(_) => self.get(key, Origin::Client, deadline).await,
            Kind::KeyValue(group) => group.engine.get_or_fill(&key, load, deadline).await,
        }
    }

    /// Stores the value for a fill lock, or releases the lock if the value is `None`. A Set or Remove that was called
    /// after the lock was granted takes precedence.
    ///
    /// # Errors
    /// See [`FillError`].
    pub async fn fill(self: &Arc<Self>, filling: Filling, deadline: Instant) -> Result<(), FillError> {
        self.kind.engine().ok_or(FillError::Foreign)?.fill(filling, deadline).await
    }

    /// Extends a fill lock whose holder is still computing the value. The value is also accepted if this fails.
    ///
    /// # Errors
    /// See [`FillError`].
    pub async fn extend_fill_lock(
        self: &Arc<Self>,
        key: Key,
        token: Bytes,
        deadline: Instant,
    ) -> Result<(), FillError> {
        self.kind.engine().ok_or(FillError::Foreign)?.extend_fill_lock(&key, &token, deadline).await
    }

    /// How many of these keys have a value; `None` in a read-through group, where nodes do not know all keys. A key
    /// whose replicas have not responded by `deadline` is not counted. These reads do not count as Gets.
    pub async fn count_present(&self, keys: Vec<Key>, deadline: Instant) -> Option<usize> {
        Some(self.kind.engine()?.count_present(&keys, deadline).await)
    }

    /// The number of entries: in an Owned group without a loader those of the cluster, of which moving ones may count
    /// twice; otherwise those of this node.
    pub async fn count_entries(&self) -> u64 {
        match &self.kind {
            Kind::ReadThrough(group) => group.sizes().main_entries,
            Kind::KeyValue(group) => group.engine.count_entries().await,
        }
    }

    /// Lists up to `limit` keys that `is_wanted` accepts, in hash order, starting at the hash `from`. The order is
    /// stable and the same on every node, so a scan can resume on any node. Every wanted key must start with one of
    /// `prefixes`, which lets peers filter before sending.
    ///
    /// Returns `None` in a read-through group, or if this node cannot currently list all keys.
    pub async fn keys(
        self: &Arc<Self>,
        from: u64,
        limit: usize,
        prefixes: Vec<Bytes>,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        self.kind.engine()?.keys(from, limit, prefixes, is_wanted).await
    }

    /// Purges keys on this node only, including results that are still in flight.
    pub fn remove_here(self: &Arc<Self>, keys: Vec<Key>) {
        self.purge(&PurgeTarget::Keys(keys.into()), self.settings().purge_timeout, None, false);
    }

    /// Replaces a value on this node only. Returns whether it is cached. The group's TTL applies if it is shorter than
    /// `ttl`.
    ///
    /// A node that does not own the key only drops it, because peers would neither fetch nor purge it here.
    pub fn set_here(self: &Arc<Self>, key: &Key, value: Bytes, ttl: Option<Duration>) -> bool {
        match &self.kind {
            Kind::ReadThrough(group) => group.set_here(key, value, ttl),
            Kind::KeyValue(group) => local::set_here(group, key, value, ttl),
        }
    }

    /// Drops keys on this node and opens their windows, for a purge of this or another node (K1, K2).
    ///
    /// Returns the key's new generation, for [`Group::store`], if a single key was purged. Returns 0 for several keys,
    /// and if an earlier purge of the key has specified a higher version: then a value of this version must not be
    /// stored.
    ///
    /// `store_follows`: the purge belongs to a Set.
    pub fn purge(
        self: &Arc<Self>,
        what: &PurgeTarget,
        window: Duration,
        source_version: Option<u64>,
        store_follows: bool,
    ) -> u64 {
        match &self.kind {
            Kind::ReadThrough(group) => group.purge(what, window, source_version, store_follows).generation,
            Kind::KeyValue(group) => local::purge(group, what),
        }
    }

    /// Stores the value of a client's Set in the main cache. Returns false if the key has been purged since
    /// `generation`, in which case the later Remove or Set wins.
    ///
    /// Earlier loads can no longer be cached. A node that has no lease or is joining stores nothing, which is not an
    /// error, because the source has the value.
    ///
    /// # Errors
    /// If it is unknown whether the key has been purged since.
    pub fn store(&self, key: &Key, entry: &Entry, generation: u64) -> Result<bool, TooManyChanges> {
        // A value is refused for a mark only after a direct purge.
        self.kind.store_item(key, &entry.clone().into(), generation, false).map_err(|_| TooManyChanges)
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    #[must_use]
    pub fn held(&self, key: &[u8]) -> Option<Entry> {
        self.kind.held_item(key).map(|item| item.entry)
    }

    /// The entries for as many leading keys as fit into one response; `None` if this node may not serve from its cache.
    #[must_use]
    pub fn held_of(&self, keys: &[Key]) -> Option<Vec<Option<Entry>>> {
        Some(self.kind.held_items(keys)?.into_iter().map(|item| Some(item?.entry)).collect())
    }

    /// Up to `limit` keys in the main cache that `owner` owns, most recently used first; `None` if this node may not
    /// serve from its cache.
    ///
    /// Scans all entries on a blocking thread, while Gets continue.
    pub async fn keys_owned_by(self: &Arc<Self>, owner: &str, limit: usize) -> Option<Vec<Key>> {
        match &self.kind {
            Kind::ReadThrough(group) => group.keys_owned_by(owner, limit).await,
            Kind::KeyValue(group) => local::keys_owned_by(group, owner, limit).await,
        }
    }

    /// The name by which nodes refer to this group in requests to each other.
    #[must_use]
    pub fn named(&self) -> GroupName {
        either!(&self.kind, group => group.named())
    }

    /// The group's settings.
    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        either!(&self.kind, group => group.settings())
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        either!(&self.kind, group => group.view())
    }

    /// True for a key-value group, which has no loader.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        self.kind.key_value().is_some()
    }

    /// How many nodes hold each entry; `None` unless this is an Owned group without a loader.
    #[must_use]
    pub fn copies(&self) -> Option<usize> {
        self.kind.key_value()?.copies()
    }

    /// Adopts a view, unless it is older than the current one.
    ///
    /// If this node is Joining or not a member in the new view, it drops all its copies (G2).
    pub fn adopt(self: &Arc<Self>, view: Arc<View>) {
        match &self.kind {
            Kind::ReadThrough(group) => group.adopt(view),
            Kind::KeyValue(group) => group.engine.adopt(&view),
        }
    }

    /// Replaces the settings and the loader, effective from the next Get and load. The group's name and mode do not
    /// change.
    ///
    /// Entries are retained as far as they fit into the new limits. The least used ones go first.
    pub fn configure(&self, settings: Settings, loader: Arc<dyn Loader>) {
        match &self.kind {
            Kind::ReadThrough(group) => group.configure(settings, loader),
            Kind::KeyValue(group) => group.engine.configure(settings),
        }
    }

    /// Replaces the policies. Give the group the same ones on every node.
    pub fn set_policies(&self, policies: Policies) {
        match &self.kind {
            Kind::ReadThrough(group) => group.set_policies(policies),
            Kind::KeyValue(group) => group.engine.set_eviction(policies.eviction),
        }
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    #[must_use]
    pub fn serves_stale(&self) -> bool {
        either!(&self.kind, group => group.serves_stale())
    }

    /// What this node is waiting for in order to get in sync, as shown to users; `None` if it is in sync, or in a
    /// read-through group.
    #[must_use]
    pub fn waiting_for(&self) -> Option<String> {
        self.kind.engine()?.waiting_for().map(str::to_owned)
    }

    /// True during a handoff to this node.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        either!(&self.kind, group => group.is_taking_over())
    }

    /// Waits until the other members have taken over the entries of this draining one. Returns at once in a
    /// read-through group.
    pub async fn wait_until_handed_over(&self) {
        if let Some(engine) = self.kind.engine() {
            engine.wait_until_handed_over().await;
        }
    }

    /// The loads that the group would make on this node with less or more memory; `None` in a key-value group.
    ///
    /// A cluster member updates the prediction every second. For a standalone group, call this about as often.
    #[must_use]
    pub fn prediction(&self) -> Option<Prediction> {
        self.kind.read_through().map(|group| group.prediction())
    }

    /// The group's counters since it was created.
    #[must_use]
    pub fn stats(&self) -> Stats {
        either!(&self.kind, group => group.stats())
    }

    /// The current sizes of the group's caches.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        either!(&self.kind, group => group.sizes())
    }

    /// The keys with the most Gets, waits and loads on this node in the last 30 to 60 seconds, unordered. Includes at
    /// least the top 32 by each rate.
    #[must_use]
    pub fn hot_keys(&self) -> Vec<HotKey> {
        either!(&self.kind, group => group.hot_keys())
    }

    /// What this node knows about a key. Does not load the key or count as a use of it.
    #[must_use]
    pub fn explain(&self, key: &Key) -> Explanation {
        either!(&self.kind, group => group.explain(key))
    }

    /// A histogram of load latencies over the last 30 to 60 seconds, shortest first. Durations are rounded up by at
    /// most 1/8.
    #[must_use]
    pub fn load_times(&self) -> Vec<(Duration, u64)> {
        match &self.kind {
            Kind::ReadThrough(group) => group.load_times(),
            Kind::KeyValue(_) => Vec::new(),
        }
    }

    /// The last Remove or Flush that this node coordinated and that failed.
    #[must_use]
    pub fn last_failed_remove(&self) -> Option<FailedRemove> {
        either!(&self.kind, group => group.last_failed_remove())
    }

    /// What the audit has found on this node; `None` if the group has none. See [`Policies::audit_percent`].
    #[must_use]
    pub fn audit_report(&self) -> Option<AuditReport> {
        groupcache_read_through::audit_report(self.kind.read_through()?)
    }
}
