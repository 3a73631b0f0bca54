//! [`Group`], the main type of this crate: a read-through cache or a key-value group.

use std::borrow::Borrow;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey};
use groupcache_cluster::leases::{Entries, Leases};
use groupcache_cluster::loader::{LoadError, Loader};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::Peers;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::stats::{Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_key_value::results::{Removed, UpdateError};
use groupcache_key_value::{Engine, LeaseEnd};
use groupcache_memory::account::MemoryAccount;
use groupcache_read_through::ReadThrough;
use groupcache_store::cache::Caches;
use groupcache_store::scale::Scale;
use groupcache_store::value::{Entry, IntoKey, Key};
use tokio::time::Instant;

pub use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin, Source};
pub use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
pub use groupcache_cluster::new_value::NewValue;
pub use groupcache_cluster::settings::{AbandonedLoads, Eviction, Mode, NearCache, QuorumLoss, Settings};

/// A cache group on one node. It has the calls of both kinds; [`Group::read_through`] and [`Group::key_value`] lead to
/// the others. Its kind never changes.
pub enum Group {
    /// A group with a loader.
    ReadThrough(Arc<ReadThrough>),
    /// A group without one.
    KeyValue(Arc<Engine>),
}

/// Evaluates the same expression for either kind of group.
macro_rules! either {
    ($self:expr, $group:ident => $call:expr) => {
        match $self {
            Group::ReadThrough($group) => $call,
            Group::KeyValue($group) => $call,
        }
    };
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("name", &self.settings().name).finish_non_exhaustive()
    }
}

impl Group {
    /// Creates an empty group that reaches other nodes through `peers`. It serves after the first [`Group::adopt`].
    pub(crate) fn new(
        settings: Settings,
        loading: &Loading,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
        memory: &MemoryAccount,
    ) -> Self {
        let Some(loader) = loading.loader().cloned() else {
            return Group::KeyValue(Arc::new(Engine::new(settings, peers, leases, scale)));
        };
        Group::ReadThrough(ReadThrough::new(
            settings,
            loader,
            loading.callers().cloned(),
            peers,
            leases,
            scale,
            memory,
        ))
    }

    /// Creates a group for a standalone process, which owns every key.
    #[must_use]
    pub fn alone(settings: Settings, loader: Arc<dyn Loader>) -> Arc<Self> {
        Arc::new(Group::ReadThrough(ReadThrough::alone(settings, loader)))
    }

    /// The group, if it has a loader.
    #[must_use]
    pub fn read_through(&self) -> Option<&Arc<ReadThrough>> {
        match self {
            Group::ReadThrough(group) => Some(group),
            Group::KeyValue(_) => None,
        }
    }

    /// The group, if it has no loader.
    #[must_use]
    pub fn key_value(&self) -> Option<&Arc<Engine>> {
        match self {
            Group::ReadThrough(_) => None,
            Group::KeyValue(group) => Some(group),
        }
    }

    /// The group for an atomic operation.
    ///
    /// # Errors
    /// If it has a loader.
    pub fn for_updates(&self) -> Result<&Arc<Engine>, UpdateError> {
        self.key_value().ok_or_else(|| UpdateError::HasLoader(self.settings().name.clone()))
    }

    /// True for a key-value group, which has no loader.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        matches!(self, Group::KeyValue(_))
    }

    /// Where callers offer their getters, if the group has `loader: Caller`.
    #[must_use]
    pub fn caller_loader(&self) -> Option<CallerLoader> {
        self.read_through()?.caller_loader()
    }

    /// Gets one key by `deadline`. The key is a [`Key`] or a string, which is copied only on a miss.
    ///
    /// # Errors
    /// See [`GetFailure`]. An invalid string key gives [`LoadError::Failed`].
    pub fn get(
        &self,
        key: impl IntoKey,
        origin: Origin,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, GetFailure>> {
        let mut key = Some(key);
        let mut miss = None;
        // An `async fn` cannot be inlined, so it would copy the answer of each hit twice more.
        poll_fn(
            #[inline(always)]
            move |cx| {
                if let Some(key) = key.take() {
                    if let Some(answer) = self.cached(key.bytes(), origin) {
                        return Poll::Ready(Ok(answer));
                    }
                    let key = key.into_key(self.settings().max_key_bytes).map_err(LoadError::invalid_key)?;
                    // Boxed, so that a hit does not reserve space for a large future.
                    miss = Some(Box::pin(self.get_uncached(key, origin, deadline)));
                }
                miss.as_mut().map_or(Poll::Pending, |miss| miss.as_mut().poll(cx))
            },
        )
    }

    /// The fast path: returns a fresh entry that needs no refresh, without waiting or copying. On `None` nothing is
    /// counted; continue with [`Group::get_uncached`], which also serves stale entries and starts refreshes.
    ///
    /// This is the first cache lookup, and for most Gets the only one.
    #[must_use]
    #[inline]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        either!(self, group => group.cached(key, origin))
    }

    /// Continues a Get for which [`Group::cached`] has just returned `None`.
    ///
    /// # Errors
    /// See [`GetFailure`].
    pub async fn get_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetFailure> {
        either!(self, group => group.get_uncached(key, origin, deadline).await)
    }

    /// Answers from the cache without counting a Get.
    pub(crate) fn cached_again(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        either!(self, group => group.cached_again(key, origin))
    }

    /// Gets a key only if it is cached and fresh, on this node or on its owner; `None` otherwise. It starts no load or
    /// refresh, waits for none, and makes no hot copy. In a key-value group it is an ordinary Get.
    ///
    /// # Errors
    /// If this node has no membership yet, or the deadline passes. An unreachable owner is not an error.
    pub async fn get_without_loading(
        &self,
        key: Key,
        deadline: Instant,
    ) -> Result<Option<Answer>, GetFailure> {
        match self {
            Group::ReadThrough(group) => group.get_without_loading(key, deadline).await,
            Group::KeyValue(_) => self.get(key, Origin::Client, deadline).await.map(Some),
        }
    }

    /// Gets several keys by `deadline`, and returns the results in order. Each key counts as a Get and is coalesced
    /// like one. The keys are [`Key`]s or byte strings; those before the first miss are not copied.
    ///
    /// If the values and their metadata exceed `budget`, only the leading keys have a result, at least one.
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
        either!(self, group => group.get_many(keys, origin, deadline, budget).await)
    }

    /// Looks up keys like [`Group::cached`], and passes each hit to `see`, which returns whether to continue. Stops at
    /// the first key that is not a fast-path hit. Call [`Group::get_many`] for the remaining keys; if none remain, this
    /// call counts as the GetMany.
    pub fn cached_first<K: Borrow<[u8]>>(&self, keys: &[K], origin: Origin, see: impl FnMut(Answer) -> bool) {
        either!(self, group => group.cached_first(keys, origin, see));
    }

    /// Replaces a cached value on all nodes by the deadline.
    ///
    /// The source is not updated, so after an eviction a Get loads the key again. If the caller cancels before the old
    /// value is invalidated everywhere, the new one is not stored, because the caller may have Set a newer one through
    /// another node.
    ///
    /// In a key-value group, success means that the key's replicas have the value. A failed Set may still take effect
    /// later, unless another Set or Remove of the key is called first.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set(
        &self,
        key: Key,
        value: impl Into<NewValue>,
        deadlines: impl Into<WriteDeadlines>,
    ) -> Result<(), SetError> {
        match self {
            // Boxed, because this future is much larger than the other, and callers move it several times.
            Group::ReadThrough(group) => Box::pin(group.set(key, value.into(), deadlines.into())).await,
            Group::KeyValue(group) => group.set(&key, value.into(), deadlines.into()).await,
        }
    }

    /// Invalidates keys on every node by the deadline. Values loaded later with a source version below `source_version`
    /// are not cached.
    ///
    /// The Remove continues if the caller cancels. It never relies on one that has started earlier, because the source
    /// may have changed since.
    ///
    /// In a read-through group every key counts as existing, because nodes do not know the source's keys. Its attempt
    /// does not expire there: a late invalidation only causes a load.
    ///
    /// # Errors
    /// See [`RemoveError`], which lists every node that may still serve a copy.
    pub async fn remove(
        &self,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadlines: impl Into<WriteDeadlines>,
    ) -> Result<Removed, RemoveError> {
        let deadlines = deadlines.into();
        match self {
            Group::ReadThrough(group) => {
                let existed = keys.len();
                group.remove(keys, source_version, deadlines.call).await?;
                Ok(Removed { existed, skipped: Vec::new() })
            }
            Group::KeyValue(group) => group.remove(&keys, deadlines).await,
        }
    }

    /// Invalidates the entries with certain tags or key prefixes on every node, including the results of loads in
    /// progress; see [`Group::remove`].
    ///
    /// # Errors
    /// See [`RemoveMatchingError`]. Only read-through groups can do this.
    pub async fn remove_matching(
        &self,
        selector: Selector,
        deadline: Instant,
    ) -> Result<(), RemoveMatchingError> {
        match self {
            Group::ReadThrough(group) => group.remove_matching(selector, deadline).await,
            Group::KeyValue(_) => Err(RemoveMatchingError::KeyValueGroup(self.settings().name.clone())),
        }
    }

    /// Invalidates all keys of the group on every node; see [`Group::remove`]. With a `source_version`, the keys keep
    /// the versions that earlier Removes have stated.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(
        &self,
        source_version: Option<u64>,
        deadlines: impl Into<WriteDeadlines>,
    ) -> Result<(), RemoveError> {
        let deadlines = deadlines.into();
        match self {
            Group::ReadThrough(group) => group.flush(source_version, deadlines.call).await,
            Group::KeyValue(group) => group.flush(deadlines).await,
        }
    }

    /// The number of entries: in an Owned group without a loader those of the cluster, of which moving ones may count
    /// twice; otherwise those of this node.
    pub async fn count_entries(&self) -> u64 {
        match self {
            Group::ReadThrough(group) => group.sizes().main_entries,
            Group::KeyValue(group) => group.count_entries().await,
        }
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    #[must_use]
    pub fn held(&self, key: &[u8]) -> Option<Entry> {
        let item = match self {
            Group::ReadThrough(group) => group.handoff_source().held_item(key),
            Group::KeyValue(group) => group.held_item(key),
        };
        Some(item?.entry)
    }

    /// The name by which nodes refer to this group in requests to each other.
    #[must_use]
    pub fn named(&self) -> GroupName {
        either!(self, group => group.named())
    }

    /// The group's settings.
    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        either!(self, group => group.settings())
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        either!(self, group => group.view())
    }

    /// Adopts a view, unless it is older than the current one.
    ///
    /// If this node is Joining or not a member in the new view, it drops all its copies (G2).
    pub fn adopt(&self, view: Arc<View>) {
        match self {
            Group::ReadThrough(group) => group.adopt(view),
            Group::KeyValue(group) => group.adopt(&view),
        }
    }

    /// Replaces the settings and the loader, effective from the next Get and load. Entries are retained as far as they
    /// fit into the new limits. The least used ones go first.
    pub fn configure(&self, settings: Settings, loading: &Loading) {
        if let Some(group) = self.key_value() {
            group.configure(settings);
        } else if let Some((group, loader)) = self.read_through().zip(loading.loader()) {
            group.configure(settings, loader.clone(), loading.callers().cloned());
        }
    }

    /// True if [`Group::configure`] can apply these: they keep the group's kind, mode and number of copies.
    pub(crate) fn is_same_kind(&self, settings: &Settings, loading: &Loading) -> bool {
        let present = self.settings();
        (present.mode, present.copies) == (settings.mode, settings.copies)
            && self.is_key_value() == loading.loader().is_none()
    }

    /// Sets the notifier for later purges.
    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        either!(self, group => group.set_notifier(notifier));
    }

    /// Stops serving because the lease has expired (S1).
    pub(crate) fn on_lease_expiry(&self, end: LeaseEnd) {
        match self {
            Group::ReadThrough(group) => group.on_lease_expiry(),
            Group::KeyValue(group) => group.on_lease_expiry(end),
        }
    }

    /// Ends a suspension just before a new lease takes effect. A key-value group has its own way back (L2).
    pub(crate) fn regain(&self, entries: Entries) {
        match self {
            Group::ReadThrough(group) => group.regain(entries),
            Group::KeyValue(group) => group.regain(),
        }
    }

    /// Empties a group that was removed from the configuration.
    pub(crate) fn retire(&self) {
        either!(self, group => group.retire());
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    #[must_use]
    pub fn serves_stale(&self) -> bool {
        either!(self, group => group.serves_stale())
    }

    /// True during a handoff to this node.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        match self {
            Group::ReadThrough(group) => group.handoff().is_running(),
            Group::KeyValue(group) => group.is_taking_over(),
        }
    }

    /// The current caches. A Flush replaces them.
    #[must_use]
    pub fn caches(&self) -> Arc<Caches> {
        either!(self, group => group.caches())
    }

    /// The group's counters since it was created.
    #[must_use]
    pub fn stats(&self) -> Stats {
        either!(self, group => group.stats())
    }

    /// The current sizes of the group's caches.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        either!(self, group => group.sizes())
    }

    /// The keys with the most Gets, waits and loads on this node in the last 30 to 60 seconds, unordered. Includes at
    /// least the top 32 by each rate.
    #[must_use]
    pub fn hot_keys(&self) -> Vec<HotKey> {
        either!(self, group => group.hot_keys())
    }

    /// What this node knows about a key. Does not load the key or count as a use of it.
    #[must_use]
    pub fn explain(&self, key: &Key) -> Explanation {
        either!(self, group => group.explain(key))
    }

    /// The last Remove or Flush that this node coordinated and that failed.
    #[must_use]
    pub fn last_failed_remove(&self) -> Option<FailedRemove> {
        either!(self, group => group.last_failed_remove())
    }
}
