//! Starts the previous protocol when a member needs it, and hands its entries to the engine when none does any more.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use futures::future::BoxFuture;
use groupcache_cluster::activity::Activity;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::peer::Peers;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::Counters;
use groupcache_cluster::view::View;
use groupcache_key_value::previous::{Inheritance, PreviousProtocol, PreviousState};
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, OwnedSemaphorePermit, RwLock, RwLockReadGuard};
use tokio::time::{Instant, timeout_at};

use crate::legacy::KeyValueGroup;
use crate::legacy::removal::MAX_WRITES;

/// The previous protocol of one group, whether it runs or not.
pub(crate) struct Switch {
    running: ArcSwapOption<KeyValueGroup>,
    /// Held while the protocol starts or is configured, so that it misses no change.
    setup: Mutex<Setup>,
    cluster: (Arc<dyn Peers>, Arc<Leases>),
    statistics: (Arc<Counters>, Arc<Activity>),
    /// Each call of a client holds it for reading.
    calls: Arc<RwLock<()>>,
    pause: Mutex<Option<(OwnedRwLockWriteGuard<()>, OwnedSemaphorePermit)>>,
    is_paused: AtomicBool,
}

struct Setup {
    settings: Settings,
    view: Option<Arc<View>>,
    notifier: Option<PurgeNotifier>,
}

impl Switch {
    pub(crate) fn new(
        settings: Settings,
        cluster: (Arc<dyn Peers>, Arc<Leases>),
        statistics: (Arc<Counters>, Arc<Activity>),
    ) -> Self {
        Switch {
            running: ArcSwapOption::empty(),
            setup: Mutex::new(Setup { settings, view: None, notifier: None }),
            cluster,
            statistics,
            calls: Arc::default(),
            pause: Mutex::default(),
            is_paused: AtomicBool::new(false),
        }
    }

    /// The protocol, if it runs.
    #[inline]
    pub(crate) fn running(&self) -> Option<Arc<KeyValueGroup>> {
        self.running.load_full()
    }

    /// The same for a call of a client. The switch waits until the guard is dropped.
    pub(crate) async fn enter(
        &self,
        deadline: Instant,
    ) -> Option<(Arc<KeyValueGroup>, RwLockReadGuard<'_, ()>)> {
        self.running.load().as_ref()?;
        let guard = Box::pin(timeout_at(deadline, self.calls.read())).await.ok()?;
        Some((self.running()?, guard))
    }

    /// The fast path. While the protocol is paused, other nodes may have switched already.
    #[inline(never)]
    pub(crate) fn cached<A: FromHit>(&self, key: &[u8], origin: Origin) -> Option<A> {
        let running = self.running.load();
        let group = running.as_ref().filter(|_| !self.is_paused.load(Ordering::Acquire))?;
        let state = group.state.load();
        group.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        self.setup.lock().notifier = Some(notifier);
    }

    pub(crate) fn adopt(&self, view: &Arc<View>) {
        let mut setup = self.setup.lock();
        setup.view = Some(view.clone());
        self.running().inspect(|group| group.adopt(view.clone()));
    }

    pub(crate) fn configure(&self, settings: &Settings) {
        let mut setup = self.setup.lock();
        setup.settings = settings.clone();
        self.running().inspect(|group| group.configure(settings.clone()));
    }
}

impl PreviousProtocol for Switch {
    fn state(&self) -> PreviousState {
        let Some(group) = self.running() else { return PreviousState::Stopped };
        let ring = group.view().map(|view| view.holders_hash());
        let has_share = group.share().is_none_or(|share| share.complete_for() == ring);
        if group.may_change() && has_share && !group.engine.unfinished.has_flush() {
            PreviousState::Ready
        } else {
            PreviousState::Running
        }
    }

    fn start(&self) {
        let setup = self.setup.lock();
        if self.running().is_none() {
            let group =
                KeyValueGroup::new(setup.settings.clone(), self.cluster.clone(), self.statistics.clone());
            setup.notifier.iter().for_each(|notifier| group.set_notifier(notifier.clone()));
            setup.view.iter().for_each(|view| group.adopt(view.clone()));
            self.running.store(Some(group));
        }
    }

    fn pause(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Some(group) = self.running().filter(|_| self.pause.lock().is_none()) else { return };
            let calls = self.calls.clone().write_owned().await;
            // Writes continue after their callers have left, and nodes complete those of others.
            if let Ok(writes) = group.remove_permits.clone().acquire_many_owned(MAX_WRITES as u32).await {
                let mut pause = self.pause.lock();
                self.is_paused.store(true, Ordering::Release);
                *pause = Some((calls, writes));
            }
        })
    }

    fn resume(&self) {
        let mut pause = self.pause.lock();
        self.is_paused.store(false, Ordering::Release);
        *pause = None;
    }

    fn stop(&self) -> Option<Inheritance> {
        let group = self.running.swap(None)?;
        group.remove_permits.close();
        group.engine.keeper.lock().take();
        group.engine.lapse();
        let _guard = group.update_lock.lock();
        let mut changes = group.engine.changes.lock();
        let inheritance = Inheritance {
            caches: group.caches(),
            highest_version: changes.note_highest(0),
            doubts: group.engine.unfinished.keys(),
        };
        // A message that is being handled must not change the entries any more.
        group.drop_everything();
        self.resume();
        Some(inheritance)
    }
}
