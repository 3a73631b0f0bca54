//! Turns received transactions into Removes, and confirms them to the database.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use groupcache_group::groups::Groups;
use groupcache_postgres::error::Error;
use groupcache_postgres::feed::Reader;
use groupcache_postgres::feed::changes::Changes;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::transactions::Transaction;
use groupcache_postgres::identity::Identity;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use crate::feeds::Feed;
use crate::feeds::early_flush::{PendingFlushes, flush_early};
use crate::feeds::fingerprints::watch_address;
use crate::feeds::removing::remove;
use crate::feeds::state::{Failures, POLL_INTERVAL, Progress};

/// How many polls of the slot pass between two searches for leftover slots.
const POLLS_PER_CLEANUP: u32 = 10;

/// The server writes the WAL of an open transaction in pages of this size, or a multiple of it.
const WAL_PAGE_BYTES: u64 = 8192;

/// Backpressure limits: reading pauses while this many transactions, or key bytes, await invalidation.
const MAX_WAITING: usize = 10_000;
const MAX_WAITING_BYTES: usize = 8 << 20;

/// The minimum and maximum backoff while waiting for a transaction to become visible.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// Transactions that await invalidation, in commit order.
#[derive(Default)]
struct Waiting {
    /// Each transaction, and whether it is done. They can complete out of order.
    transactions: VecDeque<(Arc<Transaction>, bool)>,
    bytes: usize,
}

impl Waiting {
    fn has_capacity(&self) -> bool {
        self.transactions.len() < MAX_WAITING && self.bytes < MAX_WAITING_BYTES
    }

    fn add(&mut self, transaction: Transaction) {
        self.bytes += transaction.changes.size();
        self.transactions.push_back((Arc::new(transaction), false));
    }

    fn left(&self) -> Vec<Arc<Transaction>> {
        let left = self.transactions.iter().filter(|(_, is_done)| !is_done);
        left.map(|(transaction, _)| Arc::clone(transaction)).collect()
    }

    /// Marks the transactions with these sorted end LSNs as done. Returns the end of the completed prefix, if any.
    fn finish(&mut self, ends: &[u64]) -> Option<u64> {
        for (transaction, is_done) in &mut self.transactions {
            *is_done |= ends.binary_search(&transaction.end).is_ok();
        }
        let mut confirmed = None;
        while let Some((transaction, _)) = self.transactions.pop_front_if(|(_, is_done)| *is_done) {
            self.bytes -= transaction.changes.size();
            confirmed = Some(transaction.end);
        }
        confirmed
    }
}

/// Invalidates changed entries until the connection closes or a Remove fails. Delivery is at least once: a transaction
/// is confirmed only after its Removes have succeeded.
pub(super) async fn read(
    feed: &Feed,
    reader: Reader,
    (observer, server): (&Observer, Identity),
    groups: &Arc<Groups>,
    progress: Progress,
) -> Result<Infallible, Failures> {
    let flushes = PendingFlushes::default();
    let slot_limit = AtomicU64::new(0);
    tokio::select! {
        failed = remove_changes(feed, reader, observer, groups, &flushes, &slot_limit) => failed,
        failed = flush_early(&flushes, observer, groups) => failed,
        failed = poll_slot(feed, observer, progress, &slot_limit) => failed,
        failed = watch_address(feed, server) => failed,
    }
}

fn ticks() -> Interval {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Polls the slot's position, and sets `slot_limit` to the position up to which the slot may advance.
async fn poll_slot(
    feed: &Feed,
    observer: &Observer,
    mut progress: Progress,
    slot_limit: &AtomicU64,
) -> Result<Infallible, Failures> {
    let mut ticks = ticks();
    let mut written = 0;
    loop {
        for _ in 0..POLLS_PER_CLEANUP {
            ticks.tick().await;
            let slot = feed.note_progress(observer, &mut progress).await?;
            if !slot.is_in_use {
                return Err(Failures(vec!["the feed's connections do not reach the same server".to_owned()]));
            }
            slot_limit.store(if slot.may_be_standby { 0 } else { slot.written }, Ordering::Relaxed);
            if slot.written == written && slot.confirmed < written && written.is_multiple_of(WAL_PAGE_BYTES) {
                // The WAL ends within a record of an idle transaction, so no reader can reach its end.
                observer.flush_wal().await?;
            }
            written = slot.written;
            if feed.failover(slot).is_some_and(|wanted| wanted != slot.fails_over) {
                // An active slot cannot be altered. Disconnect so that the next reader alters it first.
                return Err(Failures(Vec::new()));
            }
        }
        // A node that received the new settings late may have left a slot for the old ones.
        observer.drop_slots(&feed.own_slots, &feed.slot).await?;
    }
}

async fn remove_changes(
    feed: &Feed,
    mut reader: Reader,
    observer: &Observer,
    groups: &Arc<Groups>,
    flushes: &PendingFlushes,
    slot_limit: &AtomicU64,
) -> Result<Infallible, Failures> {
    let mut waiting = Waiting::default();
    let mut pause = Duration::ZERO;
    let mut ticks = ticks();
    let mut removal: Option<BoxFuture<'_, Result<Vec<u64>, Failures>>> = None;
    // Transactions of other tables in the publication wait for the next tick, so that they cost no query each.
    let mut is_due = false;
    let mut count = 0;
    loop {
        reader.set_sources(feed.sources.load_full());
        tokio::select! {
            Some(ends) = OptionFuture::from(removal.as_mut()) => {
                removal = None;
                let ends = ends?;
                pause = if ends.is_empty() { (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE) } else { Duration::ZERO };
                is_due |= ends.len() < count;
                if let Some(end) = waiting.finish(&ends) {
                    reader.confirm(end);
                }
            }
            transaction = reader.next(waiting.has_capacity()) => {
                // An error of another kind concerns the connection.
                let is_refused = matches!(transaction, Err(Error::Query(_)));
                feed.cannot_continue.fetch_or(is_refused, Ordering::Relaxed);
                let transaction = transaction?;
                is_due |= !transaction.changes.is_empty();
                waiting.add(transaction);
                // Update now, so that no early Flush follows the one for the commit.
                *flushes.lock() = reader.pending_flushes();
            }
            _ = ticks.tick() => {
                *flushes.lock() = reader.pending_flushes();
                reader.advance_slot(slot_limit.swap(0, Ordering::Relaxed));
                is_due = true;
            }
        }
        if removal.is_none() && (is_due || !waiting.has_capacity()) {
            let left = waiting.left();
            is_due = false;
            count = left.len();
            if !left.is_empty() {
                removal = Some(remove_seen(feed, observer, groups, left, pause).boxed());
            }
        }
    }
}

/// Invalidates the changes of the visible transactions and returns their end LSNs. The others must wait, because a Get
/// could still load and cache the old row.
async fn remove_seen(
    feed: &Feed,
    observer: &Observer,
    groups: &Arc<Groups>,
    transactions: Vec<Arc<Transaction>>,
    pause: Duration,
) -> Result<Vec<u64>, Failures> {
    // Even the shortest sleep takes a millisecond.
    if !pause.is_zero() {
        sleep(pause).await;
    }
    let seen = observer.seen().await?;
    let mut changes = Changes::default();
    let mut ends = Vec::new();
    let sources = feed.sources.load_full();
    for transaction in transactions.iter().filter(|transaction| seen.has(transaction.number)) {
        transaction.add_to(&mut changes, &sources);
        ends.push(transaction.end);
    }
    feed.seen.lock().history.note_position(ends.last().copied().unwrap_or_default());
    remove(feed, groups, changes.into_groups().collect()).await?;
    Ok(ends)
}
