//! The mutable state of a group: view, settings, loader and caches.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_store::cache::{Cache, Caches, Hit};
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::flight::JoinPolicy;
use crate::generation::Generations;
use crate::group::previous_rings::PreviousRings;
use crate::group::whole::KeyValueEngine;
use crate::group::{Group, Origin, Settings, Source, is_mine};
use crate::leases::Leases;
use groupcache_cluster::expiry::after;
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::loader::Loader;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::rules;
use groupcache_cluster::settings::QuorumLoss;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;

/// How long after a change of the loader a value may still come from the previous one: through a queued load, or from a
/// node that has not adopted the change yet.
const LOADER_CHANGE_TIME: Duration = Duration::from_secs(60);

/// The parts of a group that may change while it serves. They are replaced together, so that a hit reads them once.
#[derive(Clone)]
pub(super) struct GroupState {
    /// See [`Group::named`].
    pub(super) named: GroupName,
    pub(super) settings: Arc<Settings>,
    pub(super) loader: Arc<dyn Loader>,
    /// Values that were loaded earlier may come from another loader, to which their validators belong.
    pub(super) revalidates_since: Instant,
    pub(super) view: Option<Arc<View>>,
    pub(super) caches: Arc<Caches>,
    pub(super) leases: Arc<Leases>,
    /// The rings before that of the current view.
    pub(super) previous_rings: PreviousRings,
    /// True from lease expiry until the lease is regained, if the entries are retained to be served stale. Removes may
    /// have missed them.
    pub(super) cut_off: bool,
}

/// The time at which keys are looked up.
#[derive(Clone, Copy)]
pub(super) struct LookupTime {
    /// `None` in a standalone process, which reads the clock only for entries with a TTL.
    now: Option<Timestamp>,
    second: u32,
}

impl GroupState {
    pub(super) fn view(&self) -> Option<&View> {
        self.view.as_deref()
    }

    /// True if this node may keep and answer copies at `now` (G1, K3, G6).
    pub(super) fn serves(&self, now: Instant) -> bool {
        self.may_serve_to(Origin::Client, now)
    }

    /// Like [`GroupState::serves`], for Gets of this origin. A node that is partitioned serves stale copies only to its
    /// own clients: a peer that is not partitioned would pass them on as fresh.
    pub(super) fn may_serve_to(&self, origin: Origin, now: Instant) -> bool {
        (self.leases.serves(now) || (origin == Origin::Client && self.serves_stale()))
            && self.view.as_ref().is_some_and(|view| view.may_keep())
    }

    /// Which flights a Get of this origin may join. At a node that is partitioned, peers do not join the loads of its
    /// clients, which may be answered with stale copies.
    pub(super) fn join_policy(&self, origin: Origin, now: Instant) -> JoinPolicy {
        if self.may_serve_to(origin, now) { JoinPolicy::Shared } else { JoinPolicy::UntilSent }
    }

    /// The origin for which a load looks up the cache again: a peer, unless only clients can join the load.
    pub(super) fn lookup_origin(&self, shared: bool, now: Instant) -> Origin {
        if shared && self.serves_stale() && !self.leases.serves(now) { Origin::Client } else { Origin::Peer }
    }

    fn serves_stale(&self) -> bool {
        self.cut_off && self.settings.on_quorum_loss == QuorumLoss::ServeStale
    }

    /// The time of a lookup, for a Get or all keys of one call; `None` if no copy may be served.
    #[inline]
    pub(super) fn lookup_time(&self, origin: Origin) -> Option<LookupTime> {
        if self.leases.is_standalone() {
            return Some(LookupTime { now: None, second: 0 });
        }
        let now = self.leases.clock().now();
        self.may_serve_to(origin, now)
            .then(|| LookupTime { now: Some(Timestamp::of(now)), second: self.leases.second(now) })
    }

    /// The key's entry if it is a fast-path hit, and where it was found. The hot cache answers only clients (K6).
    #[inline]
    pub(super) fn look_up<A: FromHit>(
        &self,
        key: &[u8],
        origin: Origin,
        at: LookupTime,
    ) -> Option<((Hit, A::Extra), Source)> {
        let now = || at.now.unwrap_or_else(|| Timestamp::of(self.leases.clock().now()));
        if let Some(hit) = self.caches.main.get_with(key, at.second, now, A::extra) {
            return Some((hit, Source::Main));
        }
        let hot =
            self.caches.hot.as_ref().filter(|_| rules::may_answer_from_hot(origin == Origin::Client))?;
        Some((hot.get_with(key, at.second, now, A::extra)?, Source::Hot))
    }
}

impl Group {
    /// The name by which nodes refer to this group in requests to each other.
    #[must_use]
    pub fn named(&self) -> GroupName {
        self.state.load().named.clone()
    }

    /// The group's settings.
    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        self.state.load().settings.clone()
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        self.state.load().view.clone()
    }

    /// Adopts a view, unless it is older than the current one.
    ///
    /// If this node is Joining or not a member in the new view, it drops all its copies (G2).
    pub fn adopt(self: &Arc<Self>, view: Arc<View>) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if state.view().is_some_and(|present| view.version() < present.version()) {
            return;
        }
        let (version, must_drop_copies) = (view.version(), !view.may_keep());
        let caches = state.caches.clone();
        let new_previous_rings =
            state.previous_rings.after_adopting(state.view(), &view, self.leases.clock().now());
        let moved = new_previous_rings.is_some();
        let previous_rings = new_previous_rings.unwrap_or_else(|| state.previous_rings.clone());
        self.replace(state, |state| GroupState { view: Some(view), caches, previous_rings, ..state });
        if must_drop_copies {
            if let Some(engine) = &self.key_value {
                self.reset_engine(engine);
            }
            self.drop_everything(Generations::raise_all);
        }
        if self.key_value.is_some() {
            self.note_ring();
            self.start_resync();
        } else if moved {
            self.start_handoff();
        }
        self.adopted.send_replace(version);
    }

    /// Waits briefly for the lease after a view change, if this node would otherwise have to load the key without one.
    /// Returns true if the lease has arrived.
    ///
    /// This is equivalent to the Get starting later: all lookups happen after the wait, and read the clock then (G1).
    pub(super) async fn wait_for_new_leases(&self, key: &Key, origin: Origin, deadline: Instant) -> bool {
        let would_load = || {
            let state = self.state.load();
            let answers =
                |view: &View| origin == Origin::Peer || self.key_value.is_some() || is_mine(view, key);
            !state.may_serve_to(origin, self.leases.clock().now()) && state.view().is_some_and(answers)
        };
        self.leases.are_awaited() && would_load() && self.leases.wait_after_change(deadline).await
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    #[must_use]
    pub fn serves_stale(&self) -> bool {
        let state = self.state.load();
        state.serves_stale() && state.view().is_some_and(View::may_keep)
    }

    /// Drops all copies and invalidates running loads because the lease has expired (K5). A group that serves stale
    /// copies on quorum loss retains them until it [regains](Group::regain) the lease.
    ///
    /// A key-value group retains its entries because they exist nowhere else, but serves no Get until it is in sync
    /// again (W5). `distrust`: this node cannot tell when its lease ended.
    pub(crate) fn on_lease_expiry(&self, distrust: bool) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let keeps_copies = state.settings.on_quorum_loss == QuorumLoss::ServeStale
            && !self.leases.is_released()
            && state.view().is_some_and(View::may_keep)
            && state.answers_whole(self);
        if let Some(engine) = &self.key_value {
            self.note_lease_expiry(engine, distrust);
        }
        if keeps_copies {
            self.replace(state, |state| GroupState { cut_off: true, ..state });
        } else if self.key_value.is_none() && rules::expiry_drops_copies() {
            self.drop_everything(Generations::raise_all);
            self.counters.add(Count::Lapses);
        }
        // Listeners must forget their copies even if this node keeps its own, because Removes may not reach this node
        // any more.
        self.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
    }

    /// Stops serving stale copies just before a new lease takes effect: drops them, and invalidates loads that started
    /// in the meantime (K5, P2). This applies even if the setting has changed since.
    pub(crate) fn regain(&self) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if !state.cut_off {
            return;
        }
        // This comes first, so that nothing is cached in between.
        self.replace(state, |state| GroupState { cut_off: false, ..state });
        if self.key_value.is_none() && rules::regain_drops_copies() {
            self.drop_everything(Generations::raise_all);
            self.counters.add(Count::Lapses);
        }
    }

    /// Drops all entries. The generations are raised first: then no older result can be cached, and whatever is cached
    /// after the caches are replaced is newer. The caller holds `update_lock`.
    pub(super) fn drop_everything(&self, raise: impl FnOnce(&Generations)) {
        raise(&self.generations);
        let state = self.state.load_full();
        let caches = self.empty_caches(&state, &state.settings);
        self.replace(state, |state| GroupState { caches, ..state });
        self.loads.forget_all();
        self.fetches.forget_all();
    }

    /// Replaces the settings and the loader, effective from the next Get and load. The group's name and mode do not
    /// change.
    ///
    /// Entries are retained with their expiry, unless the budget changes or the cache is too small for the new value
    /// limit. The group then starts with empty caches: a cache cannot be resized, and copying its entries would need
    /// both budgets at the same time. A key-value group does copy them, because they exist nowhere else.
    pub fn configure(&self, settings: Settings, loader: Arc<dyn Loader>) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let settings = Settings { mode: state.settings.mode, copies: state.settings.copies, ..settings };
        let budget = |settings: &Settings| (settings.max_bytes, settings.max_keys, settings.hot_percent);
        let large_enough = state.caches.main.accepts_entries_of(settings.largest_entry());
        let same = budget(&settings) == budget(&state.settings) && large_enough;
        let _changes = self.key_value.as_ref().map(KeyValueEngine::lock_changes);
        let caches = match &self.key_value {
            _ if same => state.caches.clone(),
            Some(_) => {
                let now = self.leases.clock().now();
                Arc::new(settings.new_caches(true).with_entries_of(&state.caches, now))
            }
            None => self.empty_caches(&state, &settings),
        };
        let settings = Arc::new(Settings { name: self.name.clone(), ..settings });
        let named = settings.named(self.key_value.is_none());
        let revalidates_since = if Arc::ptr_eq(&loader, &state.loader) {
            state.revalidates_since
        } else {
            after(self.leases.clock().now(), LOADER_CHANGE_TIME)
        };
        self.replace(state, |state| GroupState {
            named,
            settings,
            loader,
            revalidates_since,
            caches,
            ..state
        });
    }

    /// Empties a group that was removed from the configuration, and stops caching. Its memory is freed immediately,
    /// even if a stuck call keeps the group itself alive.
    pub(crate) fn retire(&self) {
        let _guard = self.update_lock.lock();
        *self.handoff.lock() = None;
        let state = self.state.load_full();
        let settings = Arc::new(Settings { max_bytes: 0, ..Settings::clone(&state.settings) });
        self.replace(state, |state| GroupState { settings, ..state });
        self.drop_everything(Generations::raise_all);
    }

    /// Replaces the state. Freeing a full cache is slow, so it runs on a blocking thread if there is a runtime.
    fn replace(&self, former: Arc<GroupState>, change: impl FnOnce(GroupState) -> GroupState) {
        let new = change(GroupState::clone(&former));
        let replaces_caches = !Arc::ptr_eq(&former.caches, &new.caches);
        self.state.store(Arc::new(new));
        if replaces_caches
            && USES_BLOCKING_THREADS
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(former));
        }
    }

    fn empty_caches(&self, state: &GroupState, settings: &Settings) -> Arc<Caches> {
        self.note_emptied();
        let hot = state.caches.hot.as_ref().map_or(0, Cache::evictions);
        self.previous_evictions.fetch_add(state.caches.main.evictions() + hot, Ordering::Relaxed);
        Arc::new(settings.new_caches(self.key_value.is_some()))
    }
}
