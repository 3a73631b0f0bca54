//! Follows one feed on one node: tracks its progress, and becomes its reader when the slot is free.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_postgres::feed::observer::{Observer, SlotState};
use groupcache_postgres::feed::setup::{Findings, check};
use groupcache_postgres::feed::{NewSlot, Reader};
use tokio::time::{sleep, timeout};

use crate::feeds::Feed;
use crate::feeds::reading::read;
use crate::feeds::removing::flush_groups;
use crate::feeds::state::{Failures, POLL_INTERVAL, Progress};

/// The backoff after a failure, jittered up to twice this value. Healthy nodes can take over in the meantime.
const PAUSE: Duration = Duration::from_secs(1);

/// How long creating a slot may take before it is reported.
const SLOW_SLOT_CREATION: Duration = Duration::from_secs(5);

/// The message that reports it.
const WAITING_MESSAGE: &str = "the feed starts once all open write transactions have ended; to list them, run: \
    select pid, xact_start, query from pg_stat_activity where backend_xid is not null";

/// How many times a node tries to drop the slots of a removed feed. The previous reader may still be shutting down.
const DROP_ATTEMPTS: usize = 10;

impl Feed {
    /// Follows the feed until this task is aborted.
    pub(super) async fn follow(self: Arc<Self>, groups: Arc<Groups>) {
        loop {
            let Err(Failures(failures)) = self.observe(&groups).await;
            self.state.set_caught_up(false);
            self.state.set_findings(failures);
            sleep(PAUSE.mul_f64(rand::random_range(1.0..2.0))).await;
        }
    }

    /// Monitors the slot, and reads it if no other node does. Returns only on failure.
    async fn observe(&self, groups: &Arc<Groups>) -> Result<Infallible, Failures> {
        let observer = Observer::open(&*self.server).await?;
        let mut progress = Progress::new();
        loop {
            let slot = self.note_progress(&observer, &mut progress).await?;
            let is_member = groups.view().is_some_and(|view| view.my_state().is_some());
            if slot.is_in_use {
                self.state.set_findings(Vec::new());
            } else if is_member {
                match self.begin(&observer, groups, slot).await {
                    Ok(reader) => {
                        tracing::info!(
                            database = self.database.name,
                            slot = self.slot,
                            "reading the change feed"
                        );
                        return read(self, reader, &observer, groups, progress).await;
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
        let slot = observer.slot(&self.slot).await?;
        self.is_flushed.fetch_and(!slot.exists, Ordering::Relaxed);
        if let Some(caught_up) = progress.note(slot) {
            self.state.set_caught_up(caught_up);
        }
        Ok(slot)
    }

    /// Whether standbys should copy the slot; `None` if they cannot.
    pub(super) fn failover(&self, slot: SlotState) -> Option<bool> {
        slot.may_fail_over.filter(|_| self.slot_stays)
    }

    /// Fails if the database does not send all changes.
    pub(super) async fn check(&self, observer: &Observer) -> Result<(), Failures> {
        let errors = self.errors(observer).await?;
        if errors.is_empty() { Ok(()) } else { Err(Failures(errors)) }
    }

    /// Returns the errors that keep the database from publishing all changes. If there are none, records the warnings.
    async fn errors(&self, observer: &Observer) -> Result<Vec<String>, Failures> {
        let Findings { faults: errors, advice } = check(observer, &self.settings, &self.own_slots).await?;
        if errors.is_empty() {
            self.state.set_findings(advice);
        }
        Ok(errors)
    }

    /// Starts reading, either from the slot's position or from a new slot.
    async fn begin(
        &self,
        observer: &Observer,
        groups: &Arc<Groups>,
        slot: SlotState,
    ) -> Result<Reader, Failures> {
        let errors = self.errors(observer).await?;
        let continues = slot.exists && errors.is_empty() && !self.cannot_continue.load(Ordering::Relaxed);
        // Also drops the slots of former settings.
        observer.drop_slots(&self.own_slots, if continues { &self.slot } else { "" }).await?;
        if continues {
            return Ok(Reader::resume(&*self.server, &self.slot, &self.settings, self.failover(slot)).await?);
        }
        if errors.is_empty() {
            return self.begin_with_new_slot(observer, groups, self.failover(slot)).await;
        }
        self.state.set_caught_up(false);
        if !self.is_flushed.load(Ordering::Relaxed) {
            // Every node does this, because values that it has loaded so far may have long TTLs.
            flush_groups(self, groups).await?;
            self.is_flushed.store(true, Ordering::Relaxed);
        }
        Err(Failures(errors))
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
            self.state.set_findings(vec![WAITING_MESSAGE.to_owned()]);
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
