//! The mutable state of a key-value group: view, settings and caches.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::rules;
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::view::View;
use groupcache_store::cache::{Cache, Caches, Hit};
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::legacy::{CacheKind, KeyValueGroup};

/// The parts of a group that may change while it serves. They are replaced together, so that a hit reads them once.
#[derive(Clone)]
pub(super) struct GroupState {
    /// See [`KeyValueGroup::named`].
    pub(super) named: GroupName,
    pub(super) settings: Arc<Settings>,
    pub(super) view: Option<Arc<View>>,
    pub(super) caches: Arc<Caches>,
    pub(super) leases: Arc<Leases>,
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
    pub(super) fn new(settings: Settings, leases: Arc<Leases>) -> Self {
        let (named, caches) = (settings.named(false), Arc::new(settings.new_caches(true)));
        GroupState { named, settings: Arc::new(settings), view: None, caches, leases, cut_off: false }
    }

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

pub(super) fn cache_of(caches: &Caches, kind: CacheKind) -> Option<&Cache> {
    match kind {
        CacheKind::Main => Some(&caches.main),
        CacheKind::Hot => caches.hot.as_ref(),
    }
}

impl KeyValueGroup {
    /// The name by which nodes refer to this group in requests to each other.
    pub(crate) fn named(&self) -> GroupName {
        self.state.load().named.clone()
    }

    /// The group's settings.
    pub(crate) fn settings(&self) -> Arc<Settings> {
        self.state.load().settings.clone()
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        let (now, state) = (self.leases.clock().now(), self.state.load());
        state.may_serve_to(Origin::Peer, now).then(|| state.caches.main.peek(key, now))?
    }

    /// The current caches.
    pub(crate) fn caches(&self) -> Arc<Caches> {
        self.state.load().caches.clone()
    }

    /// The current view.
    pub(crate) fn view(&self) -> Option<Arc<View>> {
        self.state.load().view.clone()
    }

    /// Adopts a view, unless it is older than the current one.
    ///
    /// If this node is Joining or not a member in the new view, it drops all its copies (G2).
    pub(crate) fn adopt(self: &Arc<Self>, view: Arc<View>) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if state.view().is_some_and(|present| view.version() < present.version()) {
            return;
        }
        let (version, must_drop_copies) = (view.version(), !view.may_keep());
        self.replace(state, |state| GroupState { view: Some(view), ..state });
        if must_drop_copies {
            self.reset_engine(&self.engine);
            self.drop_everything();
        }
        self.note_ring();
        self.start_resync();
        self.adopted.send_replace(version);
    }

    /// Waits briefly for the lease after a view change, if this node has none.
    /// Returns true if the lease has arrived.
    ///
    /// This is equivalent to the Get starting later: all lookups happen after the wait, and read the clock then (G1).
    pub(super) async fn wait_for_new_leases(&self, origin: Origin, deadline: Instant) -> bool {
        let lacks_lease = || {
            let state = self.state.load();
            !state.may_serve_to(origin, self.leases.clock().now()) && state.view().is_some()
        };
        self.leases.are_awaited() && lacks_lease() && self.leases.wait_after_change(deadline).await
    }

    /// True while this node has no lease and serves its own clients stale copies, which Removes may have missed.
    pub(crate) fn serves_stale(&self) -> bool {
        let state = self.state.load();
        state.serves_stale() && state.view().is_some_and(View::may_keep)
    }

    /// Notes that the lease has expired. The entries are retained because they exist nowhere else, but no Get is served
    /// until this node is in sync again (W5). `distrust`: this node cannot tell when its lease ended.
    pub(crate) fn on_lease_expiry(&self, distrust: bool) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let keeps_copies = state.settings.on_quorum_loss == QuorumLoss::ServeStale
            && !self.leases.is_released()
            && state.view().is_some_and(View::may_keep)
            && state.answers_whole(self);
        self.note_lease_expiry(&self.engine, distrust);
        if keeps_copies {
            self.replace(state, |state| GroupState { cut_off: true, ..state });
        }
        // Listeners must forget their copies even if this node keeps its own, because Removes may not reach this node
        // any more.
        self.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
    }

    /// Stops serving stale copies just before a new lease takes effect.
    pub(crate) fn regain(&self) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        if state.cut_off {
            self.replace(state, |state| GroupState { cut_off: false, ..state });
        }
    }

    /// Drops all entries. The caller holds `update_lock`.
    pub(super) fn drop_everything(&self) {
        let state = self.state.load_full();
        let caches = Arc::new(state.settings.new_caches(true));
        self.replace(state, |state| GroupState { caches, ..state });
    }

    /// Replaces the settings, except for the name, the mode and the number of copies. With a new budget, the entries
    /// are copied to new caches.
    pub(crate) fn configure(&self, settings: Settings) {
        let _guard = self.update_lock.lock();
        let state = self.state.load_full();
        let settings = Settings { mode: state.settings.mode, copies: state.settings.copies, ..settings };
        let budget = |settings: &Settings| (settings.max_bytes, settings.max_keys, settings.hot_percent);
        let large_enough = state.caches.main.accepts_entries_of(settings.largest_entry());
        let _changes = self.engine.lock_changes();
        let caches = if budget(&settings) == budget(&state.settings) && large_enough {
            state.caches.clone()
        } else {
            let now = self.leases.clock().now();
            Arc::new(settings.new_caches(true).with_entries_of(&state.caches, now))
        };
        let settings = Arc::new(Settings { name: self.name.clone(), ..settings });
        let named = settings.named(false);
        self.replace(state, |state| GroupState { named, settings, caches, ..state });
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
}
