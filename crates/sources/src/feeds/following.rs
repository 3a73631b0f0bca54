//! Follows one feed on one node: tracks its progress, and becomes its reader when the slot is free.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_postgres::feed::observer::{Observer, SlotState};
use groupcache_postgres::feed::{NewSlot, Reader};
use groupcache_postgres::identity::Identity;
use tokio::time::{Instant, sleep, timeout};

use crate::feeds::Feed;
use crate::feeds::fingerprints::{
    compare_catalog, compare_loads, compare_server, watch_catalog, watch_loads,
};
use crate::feeds::reading::read;
use crate::feeds::removing::flush_groups;
use crate::feeds::state::{Failures, POLL_INTERVAL, Progress};

/// The backoff after a failure, jittered up to twice this value. Healthy nodes can take over in the meantime.
const PAUSE: Duration = Duration::from_secs(1);

/// How long creating a slot may take before it is reported, and the groups are flushed in advance.
const SLOW_SLOT_CREATION: Duration = Duration::from_secs(2);

/// The message that reports it.
const WAITING_MESSAGE: &str = "the feed starts once all open write transactions have ended; to list them, run: \
    select pid, xact_start, query from pg_stat_activity where backend_xid is not null";

/// How many times a node tries to drop the slots of a removed feed. The previous reader may still be shutting down.
const DROP_ATTEMPTS: usize = 10;

/// Only a member can coordinate a Remove.
fn is_member(groups: &Groups) -> bool {
    groups.view().is_some_and(|view| view.my_state().is_some())
}

impl Feed {
    /// Follows the feed until this task is aborted.
    pub(super) async fn follow(self: Arc<Self>, groups: Arc<Groups>) {
        loop {
            match Observer::open(&*self.server).await {
                Ok(observer) => {
                    let Err(failures) = self.observe(&observer, &groups).await;
                    self.fail(failures);
                    if observer.identity().await.is_ok() {
                        self.seen.lock().history.note_alive();
                    }
                }
                Err(error) => self.fail(error.into()),
            }
            sleep(PAUSE.mul_f64(rand::random_range(1.0..2.0))).await;
        }
    }

    fn fail(&self, Failures(failures): Failures) {
        self.state.set_failures(failures);
        self.state.set_caught_up(false);
        self.seen.lock().has_failed = true;
    }

    /// Follows the feed at the server of one connection. Returns only on failure.
    async fn observe(&self, observer: &Observer, groups: &Arc<Groups>) -> Result<Infallible, Failures> {
        self.is_reader.store(false, Ordering::Relaxed);
        let server = compare_server(self, observer).await?;
        self.standbys.set_primary(server.system);
        let mut faults = compare_catalog(self, observer, groups, Duration::ZERO).await?;
        faults.extend(compare_loads(self, server).await);
        if !faults.is_empty() {
            if is_member(groups) {
                // A slot without a reader would keep the WAL.
                observer.drop_slots(&self.own_slots, "").await?;
                self.suspend(groups).await?;
            }
            return Err(Failures(faults));
        }
        // Run concurrently, so that a comparison does not delay invalidations.
        tokio::select! {
            failed = self.follow_slot(observer, server, groups) => failed,
            failed = watch_catalog(self, observer, groups) => failed,
            failed = watch_loads(self, server) => failed,
            never = self.standbys.watch() => Ok(never),
        }
    }

    /// Monitors the slot, and reads it if no other node does.
    async fn follow_slot(
        &self,
        observer: &Observer,
        server: Identity,
        groups: &Arc<Groups>,
    ) -> Result<Infallible, Failures> {
        let mut progress = Progress::new();
        loop {
            let slot = self.note_progress(observer, &mut progress).await?;
            if slot.is_in_use {
                self.state.set_failures(Vec::new());
            } else if is_member(groups) {
                match self.begin(observer, groups, slot).await {
                    Ok(reader) => {
                        tracing::info!(
                            database = self.database.name,
                            slot = self.slot,
                            "reading the change feed"
                        );
                        self.state.set_failures(Vec::new());
                        self.is_reader.store(true, Ordering::Relaxed);
                        return read(self, reader, (observer, server), groups, progress).await;
                    }
                    // Another node may have won the race.
                    Err(failures) if !observer.slot(&self.slot).await?.is_in_use => {
                        return Err(failures);
                    }
                    Err(_) => {}
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls the slot's position and updates whether the feed is caught up.
    pub(super) async fn note_progress(
        &self,
        observer: &Observer,
        progress: &mut Progress,
    ) -> Result<SlotState, Failures> {
        let asked = Instant::now();
        let slot = observer.slot(&self.slot).await?;
        self.standbys.note_wal_end(asked, slot.written);
        let mut seen = self.seen.lock();
        seen.history.note_slot(slot);
        let is_sound = seen.is_current() && !self.state.has_failures() && self.standbys.finding().is_none();
        let caught_up = progress.note(slot).unwrap_or_else(|| self.state.is_caught_up()) && is_sound;
        self.state.set_caught_up(caught_up);
        if caught_up {
            self.state.set_suspended(false);
        }
        Ok(slot)
    }

    /// Whether standbys should copy the slot; `None` if they cannot.
    pub(super) fn failover(&self, slot: SlotState) -> Option<bool> {
        slot.may_fail_over.filter(|_| self.slot_stays)
    }

    /// Flushes the groups, because changes are missed from now on. Values that are loaded afterwards expire within
    /// seconds, so once is enough.
    async fn suspend(&self, groups: &Arc<Groups>) -> Result<(), Failures> {
        self.state.set_caught_up(false);
        if !self.state.is_suspended() {
            flush_groups(self, groups).await?;
            self.state.set_suspended(true);
        }
        Ok(())
    }

    /// Starts reading, either from the slot's position or from a new slot.
    async fn begin(
        &self,
        observer: &Observer,
        groups: &Arc<Groups>,
        slot: SlotState,
    ) -> Result<Reader, Failures> {
        let continues = slot.exists && !self.cannot_continue.load(Ordering::Relaxed);
        // Also drops the slots of former settings.
        observer.drop_slots(&self.own_slots, if continues { &self.slot } else { "" }).await?;
        if continues {
            return Ok(Reader::resume(&*self.server, &self.slot, &self.settings, self.failover(slot)).await?);
        }
        self.begin_with_new_slot(observer, groups, self.failover(slot)).await
    }

    /// Starts from a new slot. Earlier changes are never sent.
    async fn begin_with_new_slot(
        &self,
        observer: &Observer,
        groups: &Arc<Groups>,
        failover: Option<bool>,
    ) -> Result<Reader, Failures> {
        let mut creating = Box::pin(async {
            let new = NewSlot::create(&*self.server, &self.slot).await?;
            // Earlier changes may not be visible yet, so a Get could load and cache the old row.
            observer.running_ended().await.map(|()| new)
        });
        let new = loop {
            if let Ok(new) = timeout(SLOW_SLOT_CREATION, &mut creating).await {
                break new?;
            }
            self.state.set_failures(vec![WAITING_MESSAGE.to_owned()]);
            self.suspend(groups).await?;
            // Check that the server is still reachable.
            observer.slot(&self.slot).await?;
        };
        flush_groups(self, groups).await?;
        let reader = new.start(&self.settings, self.slot_stays, failover).await?;
        self.cannot_continue.store(false, Ordering::Relaxed);
        Ok(reader)
    }

    /// Drops the slots of a feed that was removed from the settings. Every node does this when it applies the new
    /// settings, so the last one finds no active reader.
    pub(super) async fn retire(self: Arc<Self>) {
        for _ in 0..DROP_ATTEMPTS {
            if let Ok(observer) = Observer::open(&*self.server).await {
                // It fails if the server does not answer.
                let _ = observer.drop_slots(&self.own_slots, "").await;
            }
            sleep(PAUSE).await;
        }
    }
}
