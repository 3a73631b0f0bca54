//! This node's entries of a group, and the state that decides whether they may be served.
//!
//! Every load, fetch, peek and handoff ends with [`LocalCache::keep`], which caches an entry under the generation
//! check. An older entry for the key is always dropped, even if the new one is not cached.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ahash::RandomState;
use arc_swap::ArcSwap;
use bytes::Bytes;
use groupcache_cluster::answer::{Answer, Origin, Source};
use groupcache_cluster::expiry::{after, expiry_time};
use groupcache_cluster::failure::SetError;
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::leases::voter::with_drift;
use groupcache_cluster::leases::{Entries, Leases};
use groupcache_cluster::loader::Loader;
use groupcache_cluster::maintenance::maintained;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{Call, Peers, PurgeTarget};
use groupcache_cluster::purges::{Purge, PurgeNotifier};
use groupcache_cluster::rules;
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_cluster::simulation::{self, Rule, is_off, uses_blocking_threads};
use groupcache_cluster::stats::{Count, FreedEntries, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::watch;
use groupcache_memory::account::MemoryAccount;
use groupcache_ring::Version;
use groupcache_store::cache::{Cache, Caches, Usage};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Item;
use groupcache_store::scale::Scale;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::cache::audit_schedule::schedule;
use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::getters::Getters;
use crate::cache::grant_policy::GrantPolicy;
use crate::cache::marks::Marks;
use crate::cache::previous_rings::{PREVIOUS_RING_LIFETIME, PreviousRings};
use crate::cache::replica_set::ReplicaSet;
use crate::cache::suspects::Suspects;
use crate::cache::tombstones::{Tombstone, Tombstones};
use crate::cache::waiting_gets::WaitingGets;
use crate::cache::withdrawals::Withdrawals;
use crate::flight::Flights;
use crate::generation::{Generation, Generations, PurgeEffect, PurgeState};
use crate::insert_meter::InsertMeter;
use crate::lending::group_loans::GroupLoans;
use crate::lending::pending::PendingHolders;
use crate::owners::is_of_peer;
use crate::predictor::{Cause, Insert, Predictor};
use crate::recorder::Recorder;
use crate::state::{CacheKind, GroupState, LookupTime};
use crate::sync::Mutex;
use crate::ttl::Ttls;

pub(crate) mod audit_schedule;
pub(crate) mod fingerprint;
pub(crate) mod flight_outcome;
pub(crate) mod getters;
pub(crate) mod grant_policy;
pub(crate) mod marks;
pub(crate) mod previous_rings;
pub(crate) mod replica_set;
pub(crate) mod stale;
pub(crate) mod suspects;
pub(crate) mod tombstones;
pub(crate) mod waiting_gets;
pub(crate) mod withdrawals;

/// From this size on, a second copy of a value costs more than a lookup.
pub(crate) const SHARED_VALUE_BYTES: usize = 256 << 10;

/// The limit on concurrent loads per group and node, and likewise on fetches. Each is a task of a few kilobytes.
/// Further callers are told to retry later.
pub(crate) const MAX_FLIGHTS: usize = 16_384;

/// How long after a change of the loader a value may still come from the previous one: through a queued load, or from a
/// node that has not adopted the change yet.
const LOADER_CHANGE_TIME: Duration = Duration::from_secs(60);

/// What was asked for an entry, and the state of the key's purges at that time.
#[derive(Clone, Copy)]
pub(crate) enum Asked {
    Source(PurgeState),
    /// A client whose call is no read, and brings a value to store.
    Writer(PurgeState),
    Peer(PurgeState),
    /// A replica, under a grant that ends at this time (D2).
    Granted(PurgeState, Timestamp),
    /// A previous owner in a handoff, where the entry had this usage.
    Donor(PurgeState, Usage),
}

impl Asked {
    fn generation(self) -> Generation {
        let (Asked::Source(start)
        | Asked::Writer(start)
        | Asked::Peer(start)
        | Asked::Granted(start, _)
        | Asked::Donor(start, _)) = self;
        start.generation
    }

    /// True if the answer may be older than a purge that matches it (T2, T4).
    pub(crate) fn is_outdated_by(self, purge: Tombstone) -> bool {
        match self {
            Asked::Source(start) | Asked::Writer(start) => {
                rules::is_load_outdated(purge.is_after(start.checkpoint.at))
            }
            Asked::Peer(start) | Asked::Granted(start, _) | Asked::Donor(start, _) => {
                rules::is_fetch_outdated(purge.is_in_window(start.checkpoint.at))
            }
        }
    }
}

/// What all parts of a group work on.
pub(crate) struct LocalCache {
    pub(crate) name: Arc<str>,
    pub(crate) state: ArcSwap<GroupState>,
    /// It never changes: the generations cannot move to another number of stripes while flights refer to them.
    pub(crate) scale: Scale,
    pub(crate) memory: MemoryAccount,
    /// The group's part of what the ports have charged for calls that wait.
    pub(crate) waiting_gets: WaitingGets,
    /// Held while the state is replaced by one that is derived from it.
    pub(crate) update_lock: Mutex<()>,
    pub(crate) adopted: watch::Sender<Version>,
    pub(crate) generations: Generations,
    pub(crate) tombstones: Arc<Tombstones>,
    /// Keys that this node has loaded since the ring changed. A previous owner's copies of them are older.
    pub(crate) recent_loads: RecentKeys,
    pub(crate) load_flights: Arc<Flights<FlightOutcome>>,
    pub(crate) fetch_flights: Arc<Flights<FlightOutcome>>,
    pub(crate) recorder: Recorder,
    pub(crate) predictor: Predictor,
    pub(crate) insert_meter: InsertMeter,
    pub(crate) marks: Marks,
    pub(crate) withdrawals: Withdrawals,
    pub(crate) grant_policy: GrantPolicy,
    pub(crate) suspects: Suspects,
    freed: FreedEntries,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) hasher: RandomState,
    pub(crate) loans: GroupLoans,
    /// Notifies purge listeners; unset in a standalone group.
    purge_notifier: OnceLock<PurgeNotifier>,
}

impl LocalCache {
    pub(crate) fn new(
        settings: Settings,
        loader: Arc<dyn Loader>,
        getters: Getters,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        scale: Scale,
        memory: &MemoryAccount,
    ) -> Arc<Self> {
        let now = leases.clock().now();
        let caches = maintained(settings.new_caches(false).scaled(scale), &leases);
        let window = settings.purge_timeout;
        let lag = settings.source_lag;
        let effect = PurgeEffect { window, lag, ..PurgeEffect::default() };
        let hasher = simulation::random_state();
        let loans = GroupLoans::new(&settings);
        Arc::new(LocalCache {
            name: settings.name.clone(),
            scale,
            memory: memory.clone(),
            waiting_gets: WaitingGets::default(),
            generations: Generations::new(now, effect, scale, &memory.tables),
            state: ArcSwap::from_pointee(GroupState {
                named: settings.named(true),
                settings: Arc::new(settings),
                getters,
                loader,
                revalidates_since: now,
                view: None,
                caches,
                leases: leases.clone(),
                previous_rings: PreviousRings::default(),
                suspended: Arc::default(),
                cut_off: false,
                restriction: None,
                since: now,
            }),
            update_lock: Mutex::new(()),
            adopted: watch::Sender::new(Version::PROVISIONAL),
            recent_loads: RecentKeys::within(PREVIOUS_RING_LIFETIME, now).scaled(scale),
            load_flights: Arc::new(Flights::new(MAX_FLIGHTS)),
            fetch_flights: Arc::new(Flights::new(MAX_FLIGHTS)),
            recorder: Recorder::new(leases.clock().clone(), scale),
            predictor: Predictor::new(now),
            insert_meter: InsertMeter::default(),
            marks: Marks::new(scale),
            withdrawals: Withdrawals::new(scale),
            grant_policy: GrantPolicy::default(),
            suspects: Suspects::new(scale),
            freed: FreedEntries::default(),
            peers,
            leases,
            tombstones: Arc::new(Tombstones::new(hasher.clone(), &memory.tables)),
            hasher,
            loans,
            purge_notifier: OnceLock::new(),
        })
    }

    /// Counts one event.
    #[inline]
    pub(crate) fn count(&self, count: Count) {
        self.recorder.counters.add(count);
    }

    /// Counts several events.
    pub(crate) fn count_many(&self, count: Count, amount: u64) {
        self.recorder.counters.add_many(count, amount);
    }

    /// Looks up a key on the fast path.
    #[inline(always)]
    pub(crate) fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        let state = self.state.load();
        self.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    /// The name by which nodes refer to this group in requests to each other.
    pub(crate) fn named(&self) -> GroupName {
        self.state.load().named.clone()
    }

    /// The group's settings.
    pub(crate) fn settings(&self) -> Arc<Settings> {
        self.state.load().settings.clone()
    }

    /// The current view.
    pub(crate) fn view(&self) -> Option<Arc<View>> {
        self.state.load().view.clone()
    }

    /// Adopts a view, unless it is older than the current one.
    ///
    /// If this node is Joining or not a member in the new view, its lease has ended (G2), and it does not serve even
    /// stale copies. Calls `start_handoff` if keys have moved.
    pub(crate) fn adopt(&self, view: Arc<View>, start_handoff: impl FnOnce()) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if state.view().is_some_and(|present| view.version() < present.version()) {
            return;
        }
        let version = view.version();
        let stops_serving_stale = state.cut_off && !view.may_keep();
        // A node suspends its groups first. Without that, nothing would tell this one what it misses from now on.
        let must_drop_copies = !view.may_keep() && !state.is_suspended();
        let cut_off = state.cut_off && view.may_keep();
        let new_previous_rings =
            state.previous_rings.after_adopting(state.view(), &view, self.leases.clock().now());
        let moved = new_previous_rings.is_some();
        let previous_rings = new_previous_rings.unwrap_or_else(|| state.previous_rings.clone());
        self.replace(state, |state| GroupState { view: Some(view), cut_off, previous_rings, ..state });
        if must_drop_copies {
            self.drop_everything(Generations::raise_all);
        } else if stops_serving_stale {
            self.invalidate_flights();
        }
        if moved {
            start_handoff();
        }
        self.adopted.send_replace(version);
    }

    /// Waits briefly for the lease after a view change, if this node would otherwise have to load a key without one.
    /// Returns true if the lease has arrived.
    ///
    /// This is equivalent to the Get starting later: all lookups happen after the wait, and read the clock then (G1).
    pub(crate) async fn wait_for_new_leases(&self, key: &Key, origin: Origin, deadline: Instant) -> bool {
        self.needs_new_lease(key.as_bytes(), origin) && self.wait_for_lease(deadline).await
    }

    pub(crate) async fn wait_for_lease(&self, deadline: Instant) -> bool {
        // Boxed, because the wait is rare, and its timer would make the future of every miss larger.
        self.leases.renewal_wait().has_begun()
            && Box::pin(self.leases.wait_if_expected(time_before_load(deadline), deadline)).await
    }

    pub(crate) fn needs_new_lease(&self, key: &[u8], origin: Origin) -> bool {
        if !self.leases.renewal_wait().has_begun() {
            return false;
        }
        let state = self.state.load();
        !state.may_serve_to(origin, self.leases.clock().now())
            && state.view().is_some_and(|view| origin == Origin::Peer || !is_of_peer(view, key))
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    pub(crate) fn serves_stale(&self) -> bool {
        let state = self.state.load();
        state.serves_stale() && state.view().is_some_and(View::may_keep)
    }

    /// Suspends the entries and invalidates running loads because the lease has ended (S1). A group that serves stale
    /// copies on quorum loss continues to use both. A process that has released its lease drops everything.
    pub(crate) fn on_lease_expiry(&self) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if self.leases.is_released() {
            self.replace(state, |state| GroupState { cut_off: false, ..state });
            self.drop_everything(Generations::raise_all);
            self.count(Count::Lapses);
        } else if state.view().is_some_and(View::may_keep) {
            state.suspended.store(true, Ordering::Relaxed);
            if state.settings.on_quorum_loss == QuorumLoss::ServeStale {
                self.replace(state, |state| GroupState { cut_off: true, ..state });
            } else {
                self.invalidate_flights();
            }
        }
        // Listeners must forget their copies even if this node keeps its own, because Removes may not reach this node
        // any more.
        self.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
        self.invalidate_loans(&PurgeTarget::Group);
    }

    /// Ends a suspension just before a new lease takes effect (S5).
    pub(crate) fn regain(&self, entries: Entries) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if !state.is_suspended() {
            // The entries need nothing, but `since` must not be older than the lease.
            return self.replace(state, |state| state);
        }
        // A group that has served stale copies stops caching first, so that nothing is cached during the next step.
        self.replace(state, |state| GroupState { cut_off: false, ..state });
        match entries {
            Entries::Keep => self.invalidate_flights(),
            Entries::Drop => {
                self.drop_everything(Generations::raise_all);
                self.count(Count::Lapses);
            }
        }
        self.replace(self.state.load_full(), |state| GroupState { suspended: Arc::default(), ..state });
    }

    /// No running load or fetch will be cached or joined.
    fn invalidate_flights(&self) {
        self.generations.raise_all();
        self.load_flights.forget_all();
        self.fetch_flights.forget_all();
    }

    /// Drops all entries. The generations are raised first: then no older result can be cached, and whatever is cached
    /// after the caches are replaced is newer. The caller holds `update_lock`.
    pub(crate) fn drop_everything(&self, raise: impl FnOnce(&Generations)) {
        raise(&self.generations);
        let state = self.state.load_full();
        let caches = self.empty_caches(&state, &state.settings);
        self.replace(state, |state| GroupState { caches, ..state });
        self.load_flights.forget_all();
        self.fetch_flights.forget_all();
    }

    /// Replaces the settings and the loader, effective from the next Get and load. The group's name and mode do not
    /// change.
    ///
    /// Entries are retained as far as they fit into the new limits.
    pub(crate) fn configure(&self, settings: Settings, loader: Arc<dyn Loader>, getters: Getters) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let settings = Settings { mode: state.settings.mode, copies: state.settings.copies, ..settings };
        state.caches.set_limits(settings.limits(false));
        let settings = Arc::new(Settings { name: self.name.clone(), ..settings });
        let named = settings.named(true);
        let revalidates_since = if Arc::ptr_eq(&loader, &state.loader) {
            state.revalidates_since
        } else {
            after(self.leases.clock().now(), LOADER_CHANGE_TIME)
        };
        let ends_loans = self.loans.note_change(&state.settings, &settings, self.leases.clock().now());
        self.replace(state, |state| GroupState {
            named,
            settings,
            loader,
            getters,
            revalidates_since,
            ..state
        });
        if ends_loans {
            self.invalidate_loans(&PurgeTarget::Group);
        }
    }

    /// Begins or ends a restriction. Direct writes may miss the flights from before it. If the node has reported it
    /// already, as for a new group, they are invalidated at once, and otherwise with the foreign entries.
    pub(crate) fn set_restriction(&self, restriction: Option<Arc<ReplicaSet>>) {
        let _guard = self.update_lock.lock();
        let is_reported = restriction.as_ref().is_some_and(|replicas| replicas.placement.is_none());
        self.replace(self.state.load_full(), |state| GroupState { restriction, ..state });
        if is_reported {
            self.invalidate_flights();
        }
    }

    /// How long a grant lasts.
    pub(crate) fn grant_time(&self) -> Duration {
        self.leases.direct_timing().unwrap_or_default().grant
    }

    /// Marks a key for a grant. Call it before the key is read: a purge then sees the mark or precedes the read.
    pub(crate) fn mark(&self, key: &[u8]) {
        let end = after(self.leases.clock().now(), with_drift(self.grant_time()));
        self.marks.mark(self.hasher.hash_one(key), self.leases.second(end));
    }

    pub(crate) fn is_marked(&self, key: &Key, now: Instant) -> bool {
        self.marks.is_marked(self.hasher.hash_one(key.as_bytes()), self.leases.second(now))
    }

    /// Changes only the memory budget.
    pub(crate) fn set_max_bytes(&self, max_bytes: u64) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let settings = Arc::new(Settings { max_bytes, ..Settings::clone(&state.settings) });
        state.caches.set_limits(settings.limits(false));
        // This keeps `since`: the memory pool changes budgets often, and no Remove depends on them.
        self.state.store(Arc::new(GroupState { settings, ..GroupState::clone(&state) }));
    }

    /// Empties a group that was removed from the configuration, and stops caching. Its memory is freed immediately,
    /// even if a stuck call keeps the group itself alive.
    pub(crate) fn retire(&self) {
        let _guard = self.update_lock.lock();

        let state = self.state.load_full();
        let settings = Arc::new(Settings { max_bytes: 0, ..Settings::clone(&state.settings) });
        self.replace(state, |state| GroupState { settings, ..state });
        self.drop_everything(Generations::raise_all);
        self.invalidate_loans(&PurgeTarget::Group);
    }

    /// Replaces the state. Freeing a full cache is slow, so it runs on a blocking thread if there is a runtime.
    fn replace(&self, former: Arc<GroupState>, change: impl FnOnce(GroupState) -> GroupState) {
        let new = change(GroupState { since: self.leases.clock().now(), ..GroupState::clone(&former) });
        let replaces_caches = !Arc::ptr_eq(&former.caches, &new.caches);
        self.state.store(Arc::new(new));
        if replaces_caches
            && uses_blocking_threads()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(former));
        }
    }

    fn empty_caches(&self, state: &GroupState, settings: &Settings) -> Arc<Caches> {
        self.recorder.note_emptied();
        self.predictor.note_emptied();
        self.freed.add_replaced(&state.caches);
        maintained(settings.new_caches(false).scaled(self.scale), &self.leases)
    }

    /// Invalidates the leased copies in clients, after this node has dropped its own. Returns whom to wait for.
    pub(crate) fn invalidate_loans(&self, what: &PurgeTarget) -> PendingHolders {
        self.loans.invalidate(&self.state.load().settings, what)
    }

    /// Tells listeners of a purge, after this node has dropped its copies.
    pub(crate) fn notify_listeners(&self, what: &PurgeTarget, window: Duration) {
        let Some(notifier) = self.purge_notifier.get() else { return };
        notifier.notify(|| {
            let settings = self.settings();
            let aliases = settings.aliases.iter().map(|alias| Arc::from(&**alias));
            Purge {
                names: [self.name.clone()].into_iter().chain(aliases).collect(),
                what: what.compact(),
                window,
            }
        });
    }

    /// Sets the notifier for later purges.
    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        // Only the `Groups` that this group belongs to set it, once.
        let _ = self.purge_notifier.set(notifier);
    }

    /// The fast path for one key. Several keys may share one reading of the clock.
    #[inline(always)]
    pub(crate) fn cached_at(
        &self,
        state: &GroupState,
        key: &[u8],
        origin: Origin,
        at: LookupTime,
    ) -> Option<Answer> {
        let main = &state.caches.main;
        let hash = main.hash(key);
        let Some((hit, metadata)) = state.look_up(main, hash, key, at) else {
            return self.hot_copy(state, key, origin, at);
        };
        let count = if origin == Origin::Client { Count::MainHits } else { Count::PeerMainHits };
        self.recorder.count_hit(count, &hit, key, origin);
        if self.predictor.samples_hit(hash) {
            self.predictor.note_hit(key, hash, state, &self.recorder.counters);
        }
        // Built last, so that the compiler constructs the entry in place of the return value.
        Some(Answer::hit(Item { entry: hit.entry(), metadata }, Source::Main, true))
    }

    /// The fast path in the hot cache, which answers only clients (K6).
    #[inline(never)]
    fn hot_copy(&self, state: &GroupState, key: &[u8], origin: Origin, at: LookupTime) -> Option<Answer> {
        if !rules::may_answer_from_hot(origin == Origin::Client) {
            return None;
        }
        let hot = &state.caches.hot;
        let (hit, metadata) = state.look_up(hot, hot.hash(key), key, at)?;
        self.recorder.count_hit(Count::HotHits, &hit, key, origin);
        Some(Answer::hit(Item { entry: hit.entry(), metadata }, Source::Hot, true))
    }

    /// A call about this group to another node.
    pub(crate) fn call_to_peer<R>(&self, version: Version, deadline: Instant, request: R) -> Call<R> {
        Call { group: self.named(), version, deadline, request }
    }

    /// True if a value of that length is within the group's limit.
    pub(crate) fn fits(&self, value_bytes: usize) -> bool {
        value_bytes <= self.state.load().settings.max_value_bytes
    }

    /// The state for a load or fetch of the key that starts now.
    pub(crate) fn purge_state(&self, hash: u64, now: Instant) -> PurgeState {
        PurgeState { checkpoint: self.tombstones.checkpoint(now), ..self.generations.purge_state(hash, now) }
    }

    /// The last purge of one of the entry's tags, or of a prefix of its key.
    pub(crate) fn tombstone_of(&self, key: &Key, entry: &Item) -> Tombstone {
        self.tombstones.matching(key.as_bytes(), entry.metadata.stored_tags())
    }

    /// Caches an entry if it has not been purged since it was `asked` for, nothing newer is known, and this node may
    /// still cache entries (K1, K3). Returns whether it was cached.
    pub(crate) fn keep(&self, kind: CacheKind, key: &Key, hash: u64, entry: &Item, asked: Asked) -> bool {
        self.keep_if(kind, key, hash, entry, asked, || true)
    }

    /// Replaces a large value with the copy that the store has made, so that slow readers do not keep both in memory.
    pub(crate) fn share_value(&self, key: &Key, entry: &mut Entry, now: Instant) {
        // The comparison is needed because a write may have replaced the cached value meanwhile.
        if entry.value_bytes() >= SHARED_VALUE_BYTES
            && let Some(cached) = self.state.load().caches.peek(key.as_bytes(), now)
            && cached.outcome == entry.outcome
        {
            entry.outcome = cached.entry.outcome;
        }
    }

    /// Like [`LocalCache::keep`], but only if `is_wanted` returns true under the generation lock.
    pub(crate) fn keep_if(
        &self,
        kind: CacheKind,
        key: &Key,
        hash: u64,
        entry: &Item,
        asked: Asked,
        is_wanted: impl FnOnce() -> bool,
    ) -> bool {
        let state = self.state.load_full();
        let Some(cache) = cache_of(&state.caches, kind) else { return false };
        let now = self.leases.clock().now();
        let ttls = Ttls::of(&state.settings);
        let entry = &*ttls.cap(entry, now);
        // An entry that has already expired is retained only for revalidation, and never served as a stale one.
        let policy = if entry.is_expired(now) {
            AgingPolicy::default()
        } else {
            state.aging_policy(kind, key, &entry.metadata)
        };
        let usage = if let Asked::Donor(_, usage) = asked { Some(usage) } else { None };
        let second = self.leases.second(if usage.is_some() { now } else { entry.loaded });
        let Some(prepared) = cache.prepare(key, entry, policy, second, now) else {
            self.count(Count::NoRoom);
            return false;
        };
        let compressed = cache.compress(&prepared);
        let prepared = prepared.with_compressed(compressed.as_ref());
        // Half of the arrivals win ties. If residents won all, each step of a rollout would lose other keys.
        let wins_ties = hash.is_multiple_of(2);
        let prepared = match usage {
            Some(usage) => prepared.with_usage(usage).winning_ties(wins_ties),
            None => prepared,
        };
        let prepared = match asked {
            Asked::Granted(_, end) if !is_off(Rule::EndGrants) => prepared.usable_until(end),
            _ if kind == CacheKind::Main => schedule(prepared, &state, &self.suspects, key, hash, entry),
            _ => prepared,
        };
        let bytes = prepared.stored_bytes();
        let insert = || {
            // The state is read under the generation lock, so a concurrent view change or Flush is either seen here,
            // or finds and drops the entry.
            let present = self.state.load();
            let now = self.leases.clock().now();
            let may_keep = present.serves(now)
                && Arc::ptr_eq(&present.caches, &state.caches)
                && Ttls::of(&present.settings) == ttls
                && !asked.is_outdated_by(self.tombstone_of(key, entry));
            let is_wanted = may_keep && is_wanted();
            let kept = is_wanted && cache.insert(prepared, now);
            if kept {
                other_cache(&state.caches, kind).remove_older(key.as_bytes(), entry);
            }
            // An entry with an older source version than the cached one also counts as superseded. One that
            // is used too little for a full cache does not.
            (may_keep && (kept || !is_wanted || usage.is_some()), kept)
        };
        let (passed_check, kept) = self
            .generations
            .if_current(hash, asked.generation(), entry.source_version, insert)
            .unwrap_or_default();
        if !passed_check {
            self.count(Count::Fenced);
        }
        if kept {
            let cause = if matches!(asked, Asked::Source(_)) { Cause::Load } else { Cause::Write };
            self.note_insert(&state, kind, key, entry, bytes, cause);
        }
        kept
    }

    /// Reports a new entry to the memory pool and the predictor. Call it outside the generation lock.
    pub(crate) fn note_insert(
        &self,
        state: &GroupState,
        kind: CacheKind,
        key: &Key,
        entry: &Item,
        bytes: u64,
        cause: Cause,
    ) {
        self.insert_meter.add(bytes, state.settings.max_bytes);
        if kind == CacheKind::Main {
            let insert = Insert { key, item: entry, charge: bytes, cause };
            self.predictor.note_insert(insert, state, &self.tombstones, &self.recorder.counters);
        }
    }

    /// Records that the source has answered for a key, so that a previous owner's copy of it is not taken over.
    pub(crate) fn note_loaded(&self, hash: u64, now: Instant) {
        if self.state.load().previous_rings.any_active(now) {
            self.recent_loads.note(hash, now);
        }
    }

    /// Records that the source has replaced a key's value with "no such key" or something that is not cached, so that
    /// a zone replica's copy does not bring the value back.
    pub(crate) fn note_withdrawn(&self, hash: u64, now: Instant) {
        if self.state.load().has_zone_copies() {
            self.recent_loads.note(hash, now);
        }
    }

    /// Drops an older entry of a key whose new entry is not cached here. Otherwise the older one could still be
    /// answered as a stale value, or when a load fails.
    pub(crate) fn remove_older(&self, key: &Key, hash: u64, entry: &Entry, generation: Generation) {
        let drop_older = || {
            let state = self.state.load();
            // A node without a lease can use its entry again once it regains one, provided that the source still
            // returns the same value.
            let is_confirmed = !state.serves(self.leases.clock().now())
                && state.caches.holds_outcome(key.as_bytes(), &entry.outcome);
            if !is_confirmed {
                state.caches.remove_older(key.as_bytes(), entry);
            }
        };
        self.generations.if_current(hash, generation, entry.source_version, drop_older);
    }

    /// Fails if the value is too large for the group or its cache.
    pub(crate) fn check_size(&self, key: &Key, bytes: usize) -> Result<(), SetError> {
        let capacity = self.state.load().caches.main.max_value_bytes_for(key.as_bytes().len());
        let limit = self.settings().max_value_bytes.min(capacity);
        if bytes > limit { Err(SetError::TooLarge { bytes, limit }) } else { Ok(()) }
    }

    pub(crate) fn new_entry(
        &self,
        key: &Key,
        value: Bytes,
        ttl: Option<Duration>,
        source_version: Option<u64>,
    ) -> Entry {
        let now = self.leases.clock().now();
        let hash = self.hasher.hash_one(key);
        let expires = expiry_time(now, [self.settings().ttl, ttl, None], hash);
        Entry { outcome: Outcome::Value(value), loaded: now, expires, source_version }
    }

    /// The group's counters since it was created.
    pub(crate) fn stats(&self) -> Stats {
        // The lock ensures that a cache being replaced is counted exactly once, so that counters stay monotonic.
        let _guard = self.update_lock.lock();
        let state = self.state.load();
        let mut stats = self.recorder.counters.read();
        self.freed.fill_in(&state.caches, &mut stats);
        stats.window_overflows = self.generations.overflows();
        stats
    }

    /// The current sizes of the group's caches.
    pub(crate) fn sizes(&self) -> Sizes {
        let mut sizes = Sizes::of(&self.state.load().caches);
        sizes.flights = (self.load_flights.running() + self.fetch_flights.running()) as u64;
        sizes
    }
}

/// How long a Get may wait for a chance to avoid a load. Most of its time is left for the load.
pub(crate) fn time_before_load(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()) / 4
}

fn other_cache(caches: &Caches, kind: CacheKind) -> &Cache {
    match kind {
        CacheKind::Main => &caches.hot,
        CacheKind::Hot => &caches.main,
    }
}

fn cache_of(caches: &Caches, kind: CacheKind) -> Option<&Cache> {
    match kind {
        CacheKind::Main => Some(&caches.main),
        CacheKind::Hot if caches.hot.is_enabled() => Some(&caches.hot),
        CacheKind::Hot => None,
    }
}
