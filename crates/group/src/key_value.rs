//! A group without a loader. Passes each call to the engine or, during an upgrade, to the previous protocol.
//!
//! * `many`: Gets of several keys. `local`: calls for this node only. `inspect`: statistics.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::activity::Activity;
use groupcache_cluster::answer::{Answer, GetError, Origin, ServeError, Served};
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{LoadError, Loaded};
use groupcache_cluster::named::GroupName;
use groupcache_cluster::operation::{AddError, Effect, Operation, Update};
use groupcache_cluster::peer::{Peers, PurgeTarget};
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::replica::Filling;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::stats::{Count, Counters, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_key_value::Engine;
use groupcache_key_value::previous::PreviousProtocol;
use groupcache_key_value::results::{FillError, GetOrLock, UpdateError};
use groupcache_store::cache::{Cache, Caches};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::legacy::KeyValueGroup;
use crate::legacy::switch::Switch;

mod inspect;
pub(crate) mod local;
pub(crate) mod many;

/// How long the previous protocol may take to count the keys that it is about to remove.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct KeyValue {
    pub(crate) engine: Engine,
    previous: Arc<Switch>,
    leases: Arc<Leases>,
    counters: Arc<Counters>,
    activity: Arc<Activity>,
    /// Held while a view is adopted.
    adopting: Mutex<()>,
    /// The number of calls of [`local::purge`].
    local_purges: Mutex<u64>,
}

impl KeyValue {
    pub(crate) fn new(settings: Settings, peers: Arc<dyn Peers>, leases: Arc<Leases>) -> Arc<Self> {
        let counters = Arc::new(Counters::new());
        let activity = Arc::new(Activity::new(random_state()));
        let cluster = (peers, leases.clone());
        let statistics = (counters.clone(), activity.clone());
        let previous = Arc::new(Switch::new(settings.clone(), cluster.clone(), statistics.clone()));
        let engine = Engine::new(settings, cluster, previous.clone(), statistics);
        let (adopting, local_purges) = Default::default();
        Arc::new(KeyValue { engine, previous, leases, counters, activity, adopting, local_purges })
    }

    /// The previous protocol for a peer that uses it. It is started unless this node has switched.
    pub(crate) fn previous_for_peer(&self) -> Option<Arc<KeyValueGroup>> {
        if self.previous.running().is_none() && self.engine.yields_to_previous_protocol() {
            self.previous.start();
            if !self.engine.yields_to_previous_protocol() {
                self.previous.stop();
            }
        }
        self.previous.running()
    }

    #[inline]
    pub(crate) fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        self.hit(key, origin)
    }

    #[inline]
    pub(crate) fn serve_cached(&self, key: &[u8], origin: Origin) -> Option<Served> {
        self.hit(key, origin)
    }

    /// Not inlined into the fast path of read-through groups.
    #[inline(never)]
    fn hit<A: FromHit>(&self, key: &[u8], origin: Origin) -> Option<A> {
        self.engine.cached(key, origin).or_else(|| self.previous.cached(key, origin))
    }

    pub(crate) async fn serve_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        // The switch waits for the calls of clients, which wait for those of peers.
        let previous = match origin {
            Origin::Client => self.previous.enter(deadline).await.map(|(group, guard)| (group, Some(guard))),
            Origin::Peer => self.previous.running().map(|group| (group, None)),
        };
        match previous {
            Some((group, _guard)) => Box::pin(group.serve_uncached(key, origin, deadline)).await,
            None => Ok(self.engine.get(&key, origin, deadline).await?),
        }
    }

    pub(crate) async fn set(
        &self,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.set(key, value, metadata, ttl, deadline)).await,
            None => self.engine.set(&key, value, metadata, ttl, deadline).await,
        }
    }

    /// Removes keys. With `counts`, returns how many of them had a value.
    pub(crate) async fn remove(
        &self,
        keys: Vec<Key>,
        counts: bool,
        deadline: Instant,
    ) -> Result<usize, RemoveError> {
        let result = match self.previous.enter(deadline).await {
            Some((group, _guard)) => {
                let counted = if counts { keys.clone() } else { Vec::new() };
                let count = Box::pin(group.count_present(counted, Instant::now() + COUNT_TIMEOUT)).await;
                Box::pin(group.remove(PurgeTarget::Keys(keys.as_slice().into()), deadline))
                    .await
                    .map(|()| count)
            }
            None => self.engine.remove(&keys, deadline).await,
        };
        self.count_remove(keys.first(), result)
    }

    pub(crate) async fn flush(&self, deadline: Instant) -> Result<(), RemoveError> {
        let result = match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.remove(PurgeTarget::Group, deadline)).await,
            None => Box::pin(self.engine.flush(deadline)).await,
        };
        self.count_remove(None, result)
    }

    fn count_remove<T>(&self, key: Option<&Key>, result: Result<T, RemoveError>) -> Result<T, RemoveError> {
        self.counters.add(if result.is_ok() { Count::Removes } else { Count::RemovesPartial });
        result.inspect_err(|error| {
            let failed =
                FailedRemove::new(self.leases.clock().now(), key.map(Key::compact), error.to_string());
            self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
        })
    }

    pub(crate) async fn apply(
        &self,
        key: Key,
        operation: Operation,
        metadata: Option<Metadata>,
        deadline: Instant,
    ) -> Result<Result<Effect, AddError>, UpdateError> {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => {
                Box::pin(group.update(key, metadata, |present| operation.decide(present), deadline)).await
            }
            None => Ok(self.engine.apply(&key, operation, metadata, deadline).await?),
        }
    }

    pub(crate) async fn update<T>(
        &self,
        key: Key,
        metadata: Option<Metadata>,
        decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, UpdateError> {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.update(key, metadata, decide, deadline)).await,
            None => Ok(self.engine.update(&key, metadata, decide, deadline).await?),
        }
    }

    /// The switch does not wait for fill locks, which may be held for long. A caller that it interrupts asks again.
    pub(crate) async fn get_or_lock(&self, key: Key, deadline: Instant) -> Result<GetOrLock, GetError> {
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(GetOrLock::Answer(answer));
        }
        if let Some(group) = self.previous.enter(deadline).await.map(|(group, _)| group) {
            let result = Box::pin(group.get_or_lock(key.clone(), deadline)).await;
            if result.is_ok() || self.previous.enter(deadline).await.is_some() {
                return result;
            }
        }
        self.engine.get_or_lock(&key, deadline).await
    }

    pub(crate) async fn get_or_fill<R>(
        &self,
        key: Key,
        load: impl FnOnce() -> R,
        deadline: Instant,
    ) -> Result<Answer, GetError>
    where
        R: Future<Output = Result<Loaded, LoadError>>,
    {
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(answer);
        }
        let mut load = Some(load);
        let mut load_once = || load.take().map(|load| load());
        if let Some(group) = self.previous.enter(deadline).await.map(|(group, _)| group) {
            let result = Box::pin(group.get_or_fill(key.clone(), || computed(load_once()), deadline)).await;
            if !matches!(result, Err(GetError::NotReady)) || self.previous.enter(deadline).await.is_some() {
                return result;
            }
        }
        self.engine.get_or_fill(&key, || computed(load_once()), deadline).await
    }

    pub(crate) async fn fill(&self, filling: Filling, deadline: Instant) -> Result<(), FillError> {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.fill(filling, deadline)).await,
            None => self.engine.fill(filling, deadline).await,
        }
    }

    pub(crate) async fn extend_fill_lock(
        &self,
        key: Key,
        token: Bytes,
        deadline: Instant,
    ) -> Result<(), FillError> {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.extend_fill_lock(key, token, deadline)).await,
            None => self.engine.extend_fill_lock(&key, &token, deadline).await,
        }
    }

    pub(crate) async fn count_present(&self, keys: Vec<Key>, deadline: Instant) -> usize {
        match self.previous.enter(deadline).await {
            Some((group, _guard)) => Box::pin(group.count_present(keys, deadline)).await,
            None => self.engine.count_present(&keys, deadline).await,
        }
    }

    pub(crate) async fn count_entries(&self) -> u64 {
        match self.previous.running() {
            Some(group) => group.count_entries().await,
            None => self.engine.count_entries().await,
        }
    }

    pub(crate) async fn keys(
        &self,
        from: u64,
        limit: usize,
        prefixes: Vec<Bytes>,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        match self.previous.enter(Instant::now() + self.settings().load_timeout).await {
            Some((group, _guard)) => Box::pin(group.keys(from, limit, prefixes, is_wanted)).await,
            None => self.engine.keys(from, limit, prefixes, is_wanted).await,
        }
    }

    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        self.previous.running().map_or_else(|| self.engine.held_item(key), |group| group.held_item(key))
    }

    pub(crate) fn named(&self) -> GroupName {
        self.engine.named()
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        self.engine.settings()
    }

    pub(crate) fn view(&self) -> Option<Arc<View>> {
        self.engine.view()
    }

    pub(crate) fn copies(&self) -> Option<usize> {
        Some(self.settings())
            .filter(|settings| !settings.is_replicated())
            .map(|settings| settings.copies.max(1))
    }

    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        self.previous.set_notifier(notifier.clone());
        self.engine.set_notifier(notifier);
    }

    #[allow(clippy::needless_pass_by_value, reason = "the same signature as in read-through groups")]
    pub(crate) fn adopt(&self, view: Arc<View>) {
        let _guard = self.adopting.lock();
        if self.view().is_none_or(|present| present.version() <= view.version()) {
            self.previous.adopt(&view);
            self.engine.adopt(&view);
        }
    }

    pub(crate) fn configure(&self, settings: Settings) {
        self.engine.configure(settings);
        self.previous.configure(&self.settings());
    }

    pub(crate) fn on_lease_expiry(&self, distrust: bool) {
        self.previous.running().inspect(|group| group.on_lease_expiry(distrust));
        self.engine.on_lease_expiry(distrust);
    }

    pub(crate) fn regain(&self) {
        self.previous.running().inspect(|group| group.regain());
        self.engine.regain();
    }

    pub(crate) fn retire(&self) {
        self.engine.retire();
        self.previous.stop();
    }

    pub(crate) fn serves_stale(&self) -> bool {
        self.previous.running().map_or_else(|| self.engine.serves_stale(), |group| group.serves_stale())
    }

    pub(crate) fn waiting_for(&self) -> Option<String> {
        self.previous
            .running()
            .map_or_else(|| self.engine.waiting_for().map(str::to_owned), |group| group.waiting_for())
    }

    pub(crate) fn is_taking_over(&self) -> bool {
        self.previous.running().map_or_else(|| self.engine.is_taking_over(), |group| group.is_taking_over())
    }

    pub(crate) async fn wait_until_handed_over(&self) {
        // The previous protocol hands over only what the membership has taken from this node.
        let is_draining =
            self.view().is_some_and(|view| view.my_state() != Some(groupcache_ring::State::Active));
        match self.previous.running() {
            Some(group) if is_draining => group.wait_until_handed_over().await,
            Some(_) => {}
            None => self.engine.wait_until_handed_over().await,
        }
    }

    fn caches(&self) -> Arc<Caches> {
        self.previous.running().map_or_else(|| self.engine.caches(), |group| group.caches())
    }

    pub(crate) fn explain(&self, key: &Key) -> Explanation {
        self.previous.running().map_or_else(|| self.engine.explain(key), |group| group.explain(key))
    }

    pub(crate) fn stats(&self) -> Stats {
        let mut stats = self.counters.read();
        let previous = self.previous.running().map(|group| group.caches());
        let evictions: u64 = previous.iter().flat_map(|caches| caches.both()).map(Cache::evictions).sum();
        stats.evictions = self.engine.evictions() + evictions;
        stats
    }

    pub(crate) fn sizes(&self) -> Sizes {
        inspect::sizes(&self.caches())
    }

    pub(crate) fn hot_keys(&self) -> Vec<HotKey> {
        let rates = self.activity.hot_keys(self.leases.clock().now());
        rates.into_iter().map(|rates| inspect::hot_key(rates, |key| self.explain(key))).collect()
    }

    pub(crate) fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.activity.with_notes(|notes| notes.failed_remove.clone())
    }
}

/// The result of a computation that only the first protocol to grant the fill lock may start.
async fn computed(
    load: Option<impl Future<Output = Result<Loaded, LoadError>>>,
) -> Result<Loaded, LoadError> {
    load.ok_or_else(|| LoadError::internal("the value was computed already".to_owned()))?.await
}
