//! A group without a loader: the engine with its statistics, behind the same methods as a read-through cache.
//!
//! * `many`: Gets of several keys. `local`: calls for this node only. `inspect`: statistics.

use std::sync::Arc;

use groupcache_cluster::activity::Activity;
use groupcache_cluster::answer::{Answer, Origin, ServeError, Served};
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey};
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::Peers;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::stats::{Count, Counters, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_key_value::Engine;
use groupcache_key_value::results::Removed;
use groupcache_store::metadata::Item;
use groupcache_store::scale::Scale;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

mod inspect;
pub(crate) mod local;
pub(crate) mod many;

pub(crate) struct KeyValue {
    pub(crate) engine: Engine,
    leases: Arc<Leases>,
    counters: Arc<Counters>,
    activity: Arc<Activity>,
    /// The number of calls of [`local::purge`].
    local_purges: Mutex<u64>,
}

impl KeyValue {
    pub(crate) fn new(
        settings: Settings,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
    ) -> Arc<Self> {
        let counters = Arc::new(Counters::new());
        let activity = Arc::new(Activity::new(random_state(), scale));
        let engine = Engine::new(settings, peers, leases.clone(), counters.clone(), activity.clone());
        Arc::new(KeyValue { engine, leases, counters, activity, local_purges: Mutex::default() })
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
        self.engine.cached(key, origin)
    }

    pub(crate) async fn serve_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        Ok(self.engine.get(&key, origin, deadline).await?)
    }

    /// Removes keys, and returns how many of them had a value.
    pub(crate) async fn remove(
        &self,
        keys: &[Key],
        deadlines: WriteDeadlines,
    ) -> Result<Removed, RemoveError> {
        let result = self.engine.remove(keys, deadlines).await;
        self.count_remove(keys.first(), result, deadlines)
    }

    pub(crate) async fn flush(&self, deadlines: WriteDeadlines) -> Result<(), RemoveError> {
        let result = Box::pin(self.engine.flush(deadlines)).await;
        self.count_remove(None, result, deadlines)
    }

    fn count_remove<T>(
        &self,
        key: Option<&Key>,
        result: Result<T, RemoveError>,
        deadlines: WriteDeadlines,
    ) -> Result<T, RemoveError> {
        if result.as_ref().is_err_and(|error| deadlines.is_expiry(error, self.leases.clock().now())) {
            return result;
        }
        self.counters.add(if result.is_ok() { Count::Removes } else { Count::RemovesPartial });
        result.inspect_err(|error| {
            let failed =
                FailedRemove::new(self.leases.clock().now(), key.map(Key::compact), error.to_string());
            self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
        })
    }

    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        self.engine.held_item(key)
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
        let settings = self.settings();
        (!settings.is_replicated()).then_some(settings.copies.max(1))
    }

    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        self.engine.set_notifier(notifier);
    }

    pub(crate) fn regain(&self) {
        self.engine.regain();
    }

    pub(crate) fn retire(&self) {
        self.engine.retire();
    }

    pub(crate) fn serves_stale(&self) -> bool {
        self.engine.serves_stale()
    }

    pub(crate) fn is_taking_over(&self) -> bool {
        self.engine.is_taking_over()
    }

    pub(crate) fn explain(&self, key: &Key) -> Explanation {
        self.engine.explain(key)
    }

    pub(crate) fn stats(&self) -> Stats {
        self.engine.stats()
    }

    pub(crate) fn sizes(&self) -> Sizes {
        inspect::sizes(&self.engine.caches())
    }

    /// The memory of the tables beside the entries.
    pub(crate) fn table_bytes(&self) -> usize {
        self.engine.table_bytes() + self.activity.bytes() + self.counters.bytes()
    }

    pub(crate) fn hot_keys(&self) -> Vec<HotKey> {
        let rates = self.activity.hot_keys(self.leases.clock().now());
        rates.into_iter().map(|rates| inspect::hot_key(rates, |key| self.explain(key))).collect()
    }

    pub(crate) fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.activity.with_notes(|notes| notes.failed_remove.clone())
    }
}
