//! [`Group`], the main type of this crate, and the steps of a Get in order.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use ahash::RandomState;
use arc_swap::ArcSwap;
use groupcache_ring::Version;
use groupcache_store::value::{IntoKey, Key, Outcome};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::flight::{Flights, Waiter};
use crate::generation::{Generations, PurgeEffect};
use crate::group::counting::{count_for_answer, count_for_result, miss_count};
use crate::group::fetch::{FetchContext, OWNERS_ASKED};
use crate::group::handoff::HandoffTask;
use crate::group::miss::KeyRequest;
use crate::group::peer_health::PeerHealth;
use crate::group::previous_rings::{PREVIOUS_RING_LIFETIME, PreviousRings};
use crate::group::state::{GroupState, LookupTime};
use crate::group::whole::KeyValueEngine;
use crate::leases::Leases;
use crate::sync::Mutex;
use groupcache_cluster::activity::Activity;
use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::hit::{FromHit, without_metadata};
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::loader::{LoadError, Loader};
use groupcache_cluster::peer::{NoPeers, Peers};
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::rules;
use groupcache_cluster::simulation::{self, watch};
use groupcache_cluster::stats::{Count, Counters};
use groupcache_cluster::view::{Place, View};

mod admission;
mod calls;
mod counting;
mod deprecated;
mod fetch;
mod gather;
mod handoff;
mod handoff_source;
mod inspect;
mod keep;
mod load;
mod local;
mod many;
mod miss;
mod peek;
mod peer_health;
mod previous_rings;
mod purge;
mod refresh;
mod remove;
mod revalidation;
mod scan;
mod set;
mod stale;
mod state;
mod stats;
mod whole;

pub use deprecated::*;
pub use gather::ValueBudget;
pub use groupcache_cluster::answer::{Answer, GetError, Origin, ServeError, Served, Source};
pub use groupcache_cluster::settings::{AbandonedLoads, Mode, QuorumLoss, Settings};
pub use remove::failure::{NodeFailure, RemoveError};
pub use set::SetError;
pub use whole::{Expiry, FillError, FillLock, GetOrLock, Update, UpdateError};

/// The limit on concurrent loads per group and node, and likewise on fetches. Each is a task of a few kilobytes.
/// Further callers are told to retry later.
const MAX_FLIGHTS: usize = 16_384;

/// The result of a flight, and of each Get that waits for it.
type FlightResult = Result<Served, ServeError>;

/// A Get that waits for a flight; or its result, if no flight could be started for it.
type PendingGet = Result<Waiter<FlightResult>, FlightResult>;

/// One of a group's two caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheKind {
    Main,
    Hot,
}

/// A cache group on one node. Share it behind an `Arc`.
pub struct Group {
    name: Arc<str>,
    state: ArcSwap<GroupState>,
    /// Held while the state is replaced by one that is derived from it.
    update_lock: Mutex<()>,
    adopted: watch::Sender<Version>,
    generations: Generations,
    recent_requests: RecentKeys,
    /// Keys that this node has loaded since the ring changed. A previous owner's copies of them are older.
    recent_loads: RecentKeys,
    loads: Arc<Flights<FlightResult>>,
    fetches: Arc<Flights<FlightResult>>,
    remove_permits: Arc<Semaphore>,
    refresh_permits: Arc<Semaphore>,
    /// Limits concurrent calls of [`Group::keys_owned_by`].
    list_permits: Arc<Semaphore>,
    peer_health: PeerHealth,
    handoff: HandoffTask,
    counters: Counters,
    activity: Activity,
    /// Evictions from caches that were replaced since.
    previous_evictions: AtomicU64,
    peers: Arc<dyn Peers>,
    leases: Arc<Leases>,
    hasher: RandomState,
    /// Notifies purge listeners; unset in a standalone group.
    purge_notifier: OnceLock<PurgeNotifier>,
    /// Only in a key-value group.
    key_value: Option<KeyValueEngine>,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("name", &self.name).finish_non_exhaustive()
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
        let now = leases.clock().now();
        let key_value = KeyValueEngine::of(&settings, &*loader);
        let caches = Arc::new(settings.new_caches(key_value.is_some()));
        let most_removes = remove::max_concurrent(key_value.is_some());
        let (window, lag) = (settings.purge_timeout, settings.source_lag);
        let effect = PurgeEffect { window, lag, ..PurgeEffect::default() };
        Arc::new(Group {
            name: settings.name.clone(),
            generations: Generations::new(now, effect),
            state: ArcSwap::from_pointee(GroupState {
                named: settings.named(key_value.is_none()),
                settings: Arc::new(settings),
                loader,
                revalidates_since: now,
                view: None,
                caches,
                leases: leases.clone(),
                previous_rings: PreviousRings::default(),
                cut_off: false,
            }),
            update_lock: Mutex::new(()),
            adopted: watch::Sender::new(Version::PROVISIONAL),
            recent_requests: RecentKeys::new(now),
            recent_loads: RecentKeys::within(PREVIOUS_RING_LIFETIME, now),
            loads: Arc::new(Flights::new(MAX_FLIGHTS)),
            fetches: Arc::new(Flights::new(MAX_FLIGHTS)),
            remove_permits: Arc::new(Semaphore::new(most_removes)),
            refresh_permits: Arc::new(Semaphore::new(refresh::MAX_REFRESHES)),
            list_permits: Arc::new(Semaphore::new(handoff_source::CONCURRENT_LISTS)),
            peer_health: PeerHealth::default(),
            handoff: HandoffTask::default(),
            counters: Counters::new(),
            activity: Activity::new(simulation::random_state()),
            previous_evictions: AtomicU64::new(0),
            peers,
            leases,
            hasher: simulation::random_state(),
            purge_notifier: OnceLock::new(),
            key_value,
        })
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
        if self.wait_for_new_leases(&key, origin, deadline).await
            && let Some(answer) = self.serve_cached(key.as_bytes(), origin)
        {
            return Ok(answer);
        }
        let get = self.begin_get(&key, origin);
        let (result, end) = self.miss(key, origin, deadline).await;
        self.count_result(get, result, end)
    }

    /// The fast path: returns a fresh entry that needs no refresh, without waiting or copying. On `None` nothing is
    /// counted; continue with [`Group::get_uncached`], which also serves stale entries and starts refreshes.
    ///
    /// This is the first cache lookup, and for most Gets the only one.
    #[must_use]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        let state = self.state.load();
        self.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    /// Like [`Group::cached`], with the value's metadata.
    #[must_use]
    pub fn serve_cached(&self, key: &[u8], origin: Origin) -> Option<Served> {
        let state = self.state.load();
        self.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    /// Like [`Group::cached`], for one of several keys that share one reading of the clock.
    #[inline(always)]
    fn cached_at<A: FromHit>(
        &self,
        state: &GroupState,
        key: &[u8],
        origin: Origin,
        at: LookupTime,
    ) -> Option<A> {
        let ((mut hit, extra), source) = state.look_up::<A>(key, origin, at)?;
        let mut keep = true;
        if let Some(engine) = &self.key_value {
            if !state.answers_whole(self) {
                return None;
            }
            keep = engine.may_be_copied(hit.source_version, origin);
            // This is the version of a write. Only peers need it, for their hot copies.
            hit.source_version = hit.source_version.filter(|_| origin == Origin::Peer && engine.has_shares());
        }
        self.counters.add(match (source, origin) {
            (Source::Hot, _) => Count::HotHits,
            (_, Origin::Peer) => Count::PeerMainHits,
            (_, Origin::Client) => Count::MainHits,
        });
        if hit.outcome == Outcome::NotFound {
            self.counters.add(Count::NotFound);
        }
        if origin == Origin::Client && self.activity.samples_hit(hit.entry_number()) {
            self.note_sampled_hit(key);
        }
        // Built last, so that the compiler constructs the entry in place of the return value.
        Some(A::from_hit(hit.entry(), source, keep, extra))
    }

    /// The slow path: joins or starts the key's flight, and waits until the deadline.
    async fn miss(self: &Arc<Self>, key: Key, origin: Origin, deadline: Instant) -> (FlightResult, Count) {
        if deadline <= Instant::now() {
            return (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded);
        }
        if self.key_value.is_some() {
            return self.answer_whole(&key, origin, deadline).await;
        }
        // The second lookup finds what the first one skips: stale entries, and entries that are due for a refresh.
        if let Some(answer) = self.answer_and_refresh(&key, origin, self.leases.clock().now()) {
            let end = count_for_answer(&answer);
            return (Ok(answer), end);
        }
        simulation::set_leader_deadline(deadline);
        match self.join_flights([key], origin, deadline).pop() {
            Some(pending) => self.wait(pending, deadline).await,
            None => unreachable!("there is one result for each key"),
        }
    }

    /// Joins or starts a flight for each key: a load if this node is responsible, otherwise a fetch. A peer's Get is
    /// never forwarded, so requests cannot loop.
    ///
    /// Loads that start together are batched into loader calls, and fetches are batched by owner.
    fn join_flights(
        self: &Arc<Self>,
        keys: impl IntoIterator<Item = Key>,
        origin: Origin,
        deadline: Instant,
    ) -> Vec<PendingGet> {
        // The generations are read before the view: see `load_conditions`.
        let (requests, state) = (self.key_requests(keys), self.state.load_full());
        let Some(view) = &state.view else {
            return requests.iter().map(|_| Err(Err(GetError::NotReady.into()))).collect();
        };
        let serves = state.may_serve_to(origin, self.leases.clock().now());
        if !serves {
            self.counters.add_many(Count::PassedThrough, requests.len() as u64);
        }
        let (mut loads, mut fetches) = (Vec::new(), Vec::new());
        let start_flight = |request: &KeyRequest| {
            self.note(Event::Wait, &request.key, origin);
            let mine = rules::must_answer_locally(origin == Origin::Peer) || is_mine(view, &request.key);
            let joined = if mine {
                self.join_or_start_load(request, &state, origin, None)
            } else {
                self.join_or_start_fetch(request, serves)
            };
            let (waiter, miss) = joined.map_err(|error| self.answer_rejected(request, origin, error))?;
            waiter.extend_deadline(deadline);
            if mine { &mut loads } else { &mut fetches }.extend(miss);
            Ok(waiter)
        };
        let pending = requests.iter().map(start_flight).collect();
        self.spawn_loads(loads);
        if !fetches.is_empty() {
            self.spawn_fetches(fetches, &FetchContext::new(&state, view.clone(), serves));
        }
        pending
    }
}

/// True if this node owns the key, or no member does.
fn is_mine(view: &View, key: &Key) -> bool {
    !matches!(view.owner(key.as_bytes()), Some(Place::Peer(_)))
}

/// True if peers ask this node for the key: as its owner, or as its second owner while the owner is unreachable. What
/// it loads for them is then the cluster's only copy, and stays useful after the ring changes.
fn is_asked_by_peers(view: &View, key: &Key) -> bool {
    is_mine(view, key) || view.ranked(key.as_bytes(), OWNERS_ASKED).contains(&Place::Me)
}

#[cfg(test)]
#[cfg(feature = "shuttle")]
mod schedules;
#[cfg(test)]
mod tests;
