//! The steps of replication, each of which takes effect only while its layout is active.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::layout::{Epoch, LayoutChanged};
use crate::memory::manager::MemoryManager;
use crate::memory::reservations::{NoMemory, RequestCount};
use crate::replica::Replica;
use crate::replication::inbox::{Notice, Receipt};
use crate::replication::log::{Log, Transfer};
use crate::wire::message::Batch;

/// How long a migration waits before it asks a full node again.
const REFUSAL_PAUSE: Duration = Duration::from_millis(250);

/// The replica under one layout. Nodes are named by their index among its participants.
///
/// A round may replace the layout while a message is in flight. An acknowledgement from the old streams would then
/// commit writes that the new backups lack, so every step compares the epoch under the lock (O2).
#[derive(Clone, Copy)]
pub(crate) struct ActiveLayout<'a> {
    replica: &'a Replica,
    epoch: Epoch,
}

/// The primary's answer to a node that wants a hot copy.
pub(crate) enum Lending {
    /// The copy is invalidated before the key's next write commits.
    Lent(Item),
    /// The value answers this read only.
    NotLent(Item),
    Missing,
    /// This node may not answer reads of the key.
    Rejected,
}

enum TransferAttempt {
    Done,
    /// It waits for a stream or for a grant.
    Blocked,
    Refused,
}

impl<'a> ActiveLayout<'a> {
    pub(crate) fn new(replica: &'a Replica, epoch: Epoch) -> Self {
        ActiveLayout { replica, epoch }
    }

    /// Notified when a batch to a node becomes due.
    pub(crate) fn stream_signal(self, to: usize) -> Result<Arc<Notify>, LayoutChanged> {
        Ok(self.replica.state.lock().log_in(self.epoch)?.stream(to).signal())
    }

    /// Puts the next batch to a node in flight, if one is due.
    pub(crate) fn next_batch(self, to: usize) -> Result<Option<Batch>, LayoutChanged> {
        let mut state = self.replica.state.lock();
        let sender = state.agreement.instance();
        let log = state.log_in(self.epoch)?;
        let Some((first, records)) = log.stream_mut(to).next_batch(|| self.replica.now()) else {
            return Ok(None);
        };
        Ok(Some(Batch { epoch: self.epoch, sender, first, delivered: log.delivered(), records }))
    }

    /// Records that a node has applied its stream up to `end`, and commits the writes that waited only for that.
    pub(crate) fn acknowledge(self, to: usize, end: u64, round_trip: Duration) -> Result<(), LayoutChanged> {
        let mut state = self.replica.state.lock();
        let log = state.log_in(self.epoch)?;
        let was_blocked = log.stream(to).is_blocked();
        let records = end - log.stream(to).unacknowledged().start;
        log.acknowledge(to, records as usize, self.replica.now());
        log.stream_mut(to).note_round_trip(round_trip);
        if state.memory.as_ref().is_some_and(MemoryManager::awaits_commits) {
            self.replica.with_memory(&mut state, MemoryManager::settle);
        }
        drop(state);
        if was_blocked {
            self.replica.wake_waiters();
        }
        self.replica.acknowledged.notify_waiters();
        Ok(())
    }

    /// Holds new writes that need this node back, and has the monitor look at it.
    pub(crate) fn note_failure(self, to: usize) -> Result<(), LayoutChanged> {
        let mut state = self.replica.state.lock();
        let log = state.log_in(self.epoch)?;
        if !log.stream(to).is_blocked() {
            self.replica.local.request_poll();
        }
        log.note_failure(to);
        Ok(())
    }

    /// O9: sends a node all that it has not acknowledged again, with complete values.
    pub(crate) fn resend_complete_values(self, to: usize) -> Result<(), LayoutChanged> {
        self.replica.state.lock().log_in(self.epoch)?.stream_mut(to).resend_complete_values();
        Ok(())
    }

    /// Applies a primary's batch at this node, after those before it (O8). Returns `None` if the layout has changed,
    /// or they have not arrived by the deadline.
    pub(crate) async fn receive(self, batch: Batch, deadline: Instant) -> Option<Receipt> {
        let replica = self.replica;
        let announce = |Notice { key, call }| {
            if call.is_none_or(|call| replica.callers.is_first_report(call)) {
                replica.table.announce(key.as_ref());
            }
        };
        let receipt = loop {
            let advanced = {
                let mut state = replica.lock_in(self.epoch);
                state.log_in(self.epoch).ok()?;
                if !state.inboxes.is_early(&batch) {
                    let sender = batch.sender;
                    let mut messages = Vec::new();
                    let receipt =
                        state.inboxes.receive(batch, &replica.table, replica.now(), announce, &mut messages);
                    if !messages.is_empty() {
                        replica.with_memory(&mut state, |memory, context| {
                            memory.receive(context, sender, messages);
                        });
                    }
                    break receipt;
                }
                replica.acknowledged.notified()
            };
            Box::pin(timeout_at(deadline, advanced)).await.ok()?;
        };
        replica.acknowledged.notify_waiters();
        Some(receipt)
    }

    /// Waits until all writes have committed.
    pub(crate) async fn drain(self) -> Result<(), LayoutChanged> {
        self.wait_until(|log| log.is_drained()).await
    }

    /// Queues an entry for the nodes that become its replicas, as soon as their streams and their memory have room.
    pub(crate) async fn transfer(self, key: &Key) -> Result<(), LayoutChanged> {
        let requests = || self.replica.state.lock().requests();
        let mut arrival = requests();
        loop {
            // Grants arrive in batches, which notify this too.
            let advanced = self.replica.acknowledged.notified();
            match self.try_transfer(key, arrival)? {
                TransferAttempt::Done => return Ok(()),
                TransferAttempt::Blocked => advanced.await,
                TransferAttempt::Refused => {
                    sleep(REFUSAL_PAUSE).await;
                    arrival = requests();
                }
            }
        }
    }

    fn try_transfer(self, key: &Key, arrival: RequestCount) -> Result<TransferAttempt, LayoutChanged> {
        let replica = self.replica;
        let mut state = replica.state.lock();
        let log = state.log_in(self.epoch)?;
        match log.transfer_state(key) {
            Transfer::Unneeded => return Ok(TransferAttempt::Done),
            Transfer::StreamsBusy => return Ok(TransferAttempt::Blocked),
            Transfer::Due => {}
        }
        Ok(match replica.with_memory(&mut state, |memory, context| memory.transfer(context, key, arrival)) {
            Some(Ok(())) => TransferAttempt::Done,
            Some(Err(NoMemory::Awaited)) => TransferAttempt::Blocked,
            Some(Err(NoMemory::Refused)) => TransferAttempt::Refused,
            None => {
                state.log_in(self.epoch)?.transfer(key, replica.now());
                TransferAttempt::Done
            }
        })
    }

    /// Waits until a node has acknowledged all that is queued for it now.
    pub(crate) async fn flush_stream(self, to: usize) -> Result<(), LayoutChanged> {
        let end = self.replica.state.lock().log_in(self.epoch)?.stream(to).unacknowledged().end;
        self.wait_until(|log| log.stream(to).unacknowledged().start >= end).await
    }

    /// Records that this node has done its part of the migration (L4).
    pub(crate) fn note_transferred(self) -> Result<(), LayoutChanged> {
        let mut state = self.replica.state.lock();
        state.log_in(self.epoch)?;
        state.has_transferred = true;
        self.replica.local.request_poll();
        Ok(())
    }

    /// Removes entries that a sweep has found invalid, each given by its key and stamp.
    pub(crate) fn remove_invalid(self, entries: &[(Key, Option<u64>)]) -> Result<(), LayoutChanged> {
        let mut state = self.replica.state.lock();
        state.log_in(self.epoch)?;
        for cache in self.replica.table.contents().caches.both() {
            for (key, stamp) in entries {
                // The sweep reads without the lock. A valid entry that was written since has another stamp.
                if cache.version(key.as_bytes()) == *stamp {
                    cache.remove(key.as_bytes());
                }
            }
        }
        Ok(())
    }

    /// Records that the main cache has only valid entries (L5).
    pub(crate) fn note_swept(self) -> Result<(), LayoutChanged> {
        let mut state = self.replica.state.lock();
        state.log_in(self.epoch)?;
        self.replica.table.note_swept();
        Ok(())
    }

    /// O3: reads a key and records its borrower in one step. A write in between would not invalidate the copy.
    pub(crate) fn lend(self, key: &Key, borrower: &str) -> Lending {
        let mut state = self.replica.lock_in(self.epoch);
        let Some(found) = state.read(key, Origin::Peer) else { return Lending::Rejected };
        let Ok(log) = state.log_in(self.epoch) else { return Lending::Rejected };
        let Some(item) = found.item else { return Lending::Missing };
        let borrower = log.placement().layout.index_of(borrower);
        if borrower.is_some_and(|borrower| log.lend(key, borrower, self.replica.now())) {
            Lending::Lent(item)
        } else {
            Lending::NotLent(item)
        }
    }

    /// A number that changes when the key's hot copy is invalidated.
    pub(crate) fn invalidations(self, key: &Key) -> u32 {
        self.replica.state.lock().inboxes.invalidations(key)
    }

    /// Stores a hot copy. `invalidations` is the number from before it was requested.
    ///
    /// O3: the value and its invalidation travel on different streams. If the invalidation arrives first, it finds
    /// nothing to drop and the write commits, so the value must not be stored afterwards.
    pub(crate) fn keep_copy(self, key: &Key, item: Item, invalidations: u32) {
        let mut state = self.replica.state.lock();
        let is_current = state.inboxes.invalidations(key) == invalidations || is_off(Rule::OvertakenCopies);
        if is_current && state.log_in(self.epoch).is_ok() {
            self.replica.table.write_copy(key, Some(item), self.replica.now());
        }
    }

    async fn wait_until(self, mut is_done: impl FnMut(&mut Log) -> bool) -> Result<(), LayoutChanged> {
        loop {
            // Created before the check, so that an acknowledgement in between ends the wait.
            let acknowledged = self.replica.acknowledged.notified();
            if is_done(self.replica.state.lock().log_in(self.epoch)?) {
                return Ok(());
            }
            acknowledged.await;
        }
    }
}
