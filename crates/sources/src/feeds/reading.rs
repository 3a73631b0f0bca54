//! Turns received transactions into Removes, and confirms them to the database.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use groupcache_group::groups::Groups;
use groupcache_postgres::error::Error;
use groupcache_postgres::feed::changes::Changes;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::{Reader, Transaction};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use crate::feeds::Feed;
use crate::feeds::early_flush::{PendingFlushes, flush_early};
use crate::feeds::removing::remove;
use crate::feeds::state::{Failures, POLL_INTERVAL, Progress};

/// How many polls of the slot pass between two checks of the database's settings.
const POLLS_PER_CHECK: u32 = 10;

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

/// Invalidates changed entries until the connection closes, a Remove fails or the database stops publishing all
/// changes. Delivery is at least once: a transaction is confirmed only after its Removes have succeeded.
pub(super) async fn read(
    feed: &Feed,
    reader: Reader,
    observer: &Observer,
    groups: &Arc<Groups>,
    progress: Progress,
) -> Result<Infallible, Failures> {
    let flushes = PendingFlushes::default();
    // Run concurrently, because a check takes several queries per table and must not delay invalidations.
    tokio::select! {
        failed = remove_changes(feed, reader, observer, groups, &flushes) => failed,
        failed = flush_early(&flushes, observer, groups) => failed,
        failed = check_regularly(feed, observer, progress) => failed,
    }
}

fn ticks() -> Interval {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Polls the slot's position, and periodically checks that the database still publishes all changes.
async fn check_regularly(
    feed: &Feed,
    observer: &Observer,
    mut progress: Progress,
) -> Result<Infallible, Failures> {
    let mut ticks = ticks();
    loop {
        for _ in 0..POLLS_PER_CHECK {
            ticks.tick().await;
            let slot = feed.note_progress(observer, &mut progress).await?;
            if feed.failover(slot).is_some_and(|wanted| wanted != slot.fails_over) {
                // An active slot cannot be altered. Disconnect so that the next reader alters it first.
                return Err(Failures(Vec::new()));
            }
        }
        feed.check(observer).await?;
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
) -> Result<Infallible, Failures> {
    let (mut waiting, mut pause, mut ticks) = (Waiting::default(), Duration::ZERO, ticks());
    let mut removal: Option<BoxFuture<'_, Result<Vec<u64>, Failures>>> = None;
    loop {
        tokio::select! {
            Some(ends) = OptionFuture::from(removal.as_mut()) => {
                removal = None;
                let ends = ends?;
                pause = if ends.is_empty() { (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE) } else { Duration::ZERO };
                if let Some(end) = waiting.finish(&ends) {
                    reader.confirm(end);
                }
            }
            transaction = reader.next(waiting.has_capacity()) => {
                // An error of another kind concerns the connection.
                let is_refused = matches!(transaction, Err(Error::Query(_)));
                feed.cannot_continue.fetch_or(is_refused, Ordering::Relaxed);
                waiting.add(transaction?);
                // Update now, so that no early Flush follows the one for the commit.
                *flushes.lock() = reader.pending_flushes();
            }
            _ = ticks.tick() => *flushes.lock() = reader.pending_flushes(),
        }
        if removal.is_none() {
            let left = waiting.left();
            removal = (!left.is_empty()).then(|| remove_seen(feed, observer, groups, left, pause).boxed());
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
    let (mut changes, mut ends) = (Changes::default(), Vec::new());
    for transaction in transactions.iter().filter(|transaction| seen.has(transaction.number)) {
        changes.merge(&transaction.changes);
        ends.push(transaction.end);
    }
    remove(feed, groups, changes.into_groups().collect()).await?;
    Ok(ends)
}
