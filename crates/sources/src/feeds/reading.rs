//! Turns received transactions into Removes, and confirms them to the database.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use groupcache_group::groups::Groups;
use groupcache_memory::table_budget::{Table, TableCharge};
use groupcache_postgres::error::Error;
use groupcache_postgres::feed::Reader;
use groupcache_postgres::feed::changes::Changes;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::transactions::Transaction;
use groupcache_postgres::identity::Identity;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, sleep_until};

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

/// Transactions are collected while a removal runs, but only this long: it may be waiting for a failed node, on which
/// most later rows do not depend.
const OVERTAKE_AFTER: Duration = Duration::from_millis(50);

/// Concurrent removals: enough to start them at that rate until the lease of a failed node has expired.
const MAX_REMOVALS: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Queued,
    Running,
    Done,
}

/// The transactions of a removal that has ended, as sorted end LSNs.
#[derive(Default)]
struct Removed {
    done: Vec<u64>,
    invisible: Vec<u64>,
}

/// Transactions that await invalidation, in commit order.
struct Waiting {
    /// They can complete out of order.
    transactions: VecDeque<(Arc<Transaction>, Stage)>,
    charge: TableCharge,
}

impl Waiting {
    fn new(charge: TableCharge) -> Self {
        Waiting { transactions: VecDeque::new(), charge }
    }

    fn has_capacity(&self) -> bool {
        let has_memory = self.charge.bytes() < MAX_WAITING_BYTES && self.charge.may_grow();
        self.transactions.is_empty() || (self.transactions.len() < MAX_WAITING && has_memory)
    }

    fn add(&mut self, transaction: Transaction) {
        self.charge.resize_part(0, transaction.changes.size());
        self.transactions.push_back((Arc::new(transaction), Stage::Queued));
    }

    /// Returns the transactions that no removal has taken, for a new one.
    fn start(&mut self) -> Vec<Arc<Transaction>> {
        let mut started = Vec::new();
        for (transaction, stage) in self.transactions.iter_mut().filter(|(_, stage)| *stage == Stage::Queued)
        {
            *stage = Stage::Running;
            started.push(Arc::clone(transaction));
        }
        started
    }

    /// Records the end of a removal. Returns the end of the completed prefix, if any.
    fn finish(&mut self, removed: &Removed) -> Option<u64> {
        for (transaction, stage) in &mut self.transactions {
            if removed.done.binary_search(&transaction.end).is_ok() {
                *stage = Stage::Done;
            } else if removed.invisible.binary_search(&transaction.end).is_ok() {
                *stage = Stage::Queued;
            }
        }
        let mut confirmed = None;
        while let Some((transaction, _)) = self.transactions.pop_front_if(|(_, stage)| *stage == Stage::Done)
        {
            self.charge.resize_part(transaction.changes.size(), 0);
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
    let tables = &groups.memory().tables;
    let mut waiting = Waiting::new(tables.charge(Table::ChangeFeeds));
    let incomplete = tables.charge(Table::ChangeFeeds);
    let mut pause = Duration::ZERO;
    let mut ticks = ticks();
    let mut removals = FuturesUnordered::<BoxFuture<'_, Result<Removed, Failures>>>::new();
    let mut overtake_at = Instant::now();
    // Transactions of other tables in the publication wait for the next tick, so that they cost no query each.
    let mut is_due = false;
    loop {
        reader.set_sources(feed.sources.load_full());
        incomplete.resize(reader.bytes());
        if !incomplete.may_grow() {
            reader.shrink();
        }
        tokio::select! {
            Some(removed) = removals.next() => {
                let removed = removed?;
                pause = if removed.done.is_empty() { (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE) } else { Duration::ZERO };
                is_due |= !removed.invisible.is_empty();
                if let Some(end) = waiting.finish(&removed) {
                    reader.confirm(end);
                }
            }
            () = sleep_until(overtake_at), if is_due && (1..MAX_REMOVALS).contains(&removals.len()) => {}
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
        let may_start =
            removals.is_empty() || (removals.len() < MAX_REMOVALS && overtake_at <= Instant::now());
        if may_start && (is_due || !waiting.has_capacity()) {
            let transactions = waiting.start();
            is_due = false;
            if !transactions.is_empty() {
                overtake_at = Instant::now() + pause + OVERTAKE_AFTER;
                removals.push(remove_seen(feed, observer, groups, transactions, pause).boxed());
            }
        }
    }
}

/// Invalidates the changes of the visible transactions. The others must wait, because a Get could still load and
/// cache the old row.
async fn remove_seen(
    feed: &Feed,
    observer: &Observer,
    groups: &Arc<Groups>,
    transactions: Vec<Arc<Transaction>>,
    pause: Duration,
) -> Result<Removed, Failures> {
    // Even the shortest sleep takes a millisecond.
    if !pause.is_zero() {
        sleep(pause).await;
    }
    let seen = observer.seen().await?;
    let mut changes = Changes::default();
    let mut removed = Removed::default();
    let sources = feed.sources.load_full();
    for transaction in transactions {
        if seen.has(transaction.number) {
            transaction.add_to(&mut changes, &sources);
            removed.done.push(transaction.end);
        } else {
            removed.invisible.push(transaction.end);
        }
    }
    feed.seen.lock().history.note_position(removed.done.last().copied().unwrap_or_default());
    remove(feed, groups, changes.into_groups().collect()).await?;
    Ok(removed)
}
