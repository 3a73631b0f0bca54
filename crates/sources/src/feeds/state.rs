//! The state of a change feed at this node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use groupcache_postgres::error::Error;
use groupcache_postgres::feed::observer::SlotState;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge;
use tokio::time::Instant;

use crate::feeds::metrics::FeedMetrics;

/// A feed is caught up if all changes older than this have been invalidated.
pub(super) const MAX_LAG: Duration = Duration::from_secs(5);

/// How often a node polls the slot's position and whether it has a reader.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The maximum number of findings reported to the operator.
const MAX_FINDINGS: usize = 8;

/// Why a feed cannot currently be followed, with suggested fixes.
#[derive(Debug)]
pub(super) struct Failures(pub(super) Vec<String>);

impl From<Error> for Failures {
    fn from(error: Error) -> Self {
        Failures(vec![error.to_string()])
    }
}

/// The state of a feed.
#[derive(Debug)]
pub(super) struct FeedHealth {
    database: String,
    caught_up: AtomicBool,
    /// Why it is not caught up, and what needs attention while it is.
    failures: Mutex<Vec<String>>,
    advice: Mutex<Vec<String>>,
    /// True if this node has flushed the groups, and the feed has not been caught up since.
    is_suspended: AtomicBool,
    caught_up_metric: gauge::Gauge,
    pub(super) keys: Counter,
    pub(super) flushes: Counter,
}

impl FeedHealth {
    pub(super) fn new(database: &str, metrics: &FeedMetrics) -> Self {
        FeedHealth {
            database: database.to_owned(),
            caught_up: AtomicBool::new(false),
            failures: Mutex::default(),
            advice: Mutex::default(),
            is_suspended: AtomicBool::new(false),
            caught_up_metric: metrics.whole.with([database]),
            keys: metrics.keys.with([database]),
            flushes: metrics.flushes.with([database]),
        }
    }

    /// True if all changes older than [`MAX_LAG`] have been invalidated.
    pub(super) fn is_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }

    pub(super) fn set_caught_up(&self, caught_up: bool) {
        if self.caught_up.swap(caught_up, Ordering::Relaxed) != caught_up {
            tracing::info!(database = self.database, whole = caught_up, "change feed state changed");
        }
        self.caught_up_metric.set(caught_up.into());
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Relaxed)
    }

    pub(super) fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Ordering::Relaxed);
    }

    /// The current problems, with suggested fixes.
    pub(super) fn findings(&self) -> Vec<String> {
        if self.is_caught_up() { &self.advice } else { &self.failures }.lock().clone()
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failures.lock().is_empty()
    }

    pub(super) fn set_failures(&self, failures: Vec<String>) {
        self.replace(&self.failures, failures);
    }

    pub(super) fn set_advice(&self, advice: Vec<String>) {
        self.replace(&self.advice, advice);
    }

    /// Replaces findings. New ones are logged.
    fn replace(&self, former: &Mutex<Vec<String>>, mut findings: Vec<String>) {
        findings.truncate(MAX_FINDINGS);
        let mut former = former.lock();
        for finding in findings.iter().filter(|finding| !former.contains(finding)) {
            // Log as an error, because most findings require user action.
            tracing::error!(database = self.database, "change feed: {finding}");
        }
        *former = findings;
    }
}

/// Measures lag by comparing the slot's position with earlier ends of the WAL.
#[derive(Debug)]
pub(super) struct Progress {
    /// A WAL position that the slot has not reached yet, and when it was sampled.
    end: u64,
    at: Instant,
    last_poll: Instant,
}

impl Progress {
    pub(super) fn new() -> Self {
        Progress { end: u64::MAX, at: Instant::now(), last_poll: Instant::now() }
    }

    /// Returns whether the feed is caught up, or `None` if that is unchanged.
    pub(super) fn note(&mut self, slot: SlotState) -> Option<bool> {
        if !slot.exists {
            // Changes are missed from now on.
            return Some(false);
        }
        let now = Instant::now();
        let is_reached = slot.confirmed >= self.end;
        // A node that was paused still has its entries, and its sample says nothing about the changes since.
        let was_paused = now.saturating_duration_since(self.last_poll) > MAX_LAG;
        self.last_poll = now;
        if is_reached || self.end == u64::MAX {
            self.end = slot.written;
            self.at = now;
        }
        if was_paused && slot.confirmed < slot.written {
            return Some(false);
        }
        let is_late = now.saturating_duration_since(self.at) > MAX_LAG;
        if is_reached { Some(true) } else { is_late.then_some(false) }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Catches: a feed that counts as caught up although its reader cannot invalidate the changes that it receives.
    #[tokio::test(start_paused = true)]
    async fn a_feed_is_caught_up_while_its_slot_keeps_up_with_the_wal() {
        let mut progress = Progress::new();
        let mut note = |confirmed, written| {
            progress.note(SlotState {
                exists: true,
                is_in_use: true,
                confirmed,
                written,
                ..SlotState::default()
            })
        };
        assert_eq!(note(5, 10), None, "nothing is known about former changes");
        assert_eq!(note(10, 20), Some(true));
        advance(MAX_LAG).await;
        assert_eq!(note(19, 30), None);
        advance(Duration::from_millis(1)).await;
        assert_eq!(note(19, 40), Some(false));
        assert_eq!(note(20, 50), Some(true));
        advance(MAX_LAG * 2).await;
        assert_eq!(note(50, 90), Some(false), "after a pause");
        assert_eq!(note(90, 95), Some(true));
        let without_slot = SlotState { confirmed: 99, ..SlotState::default() };
        assert_eq!(progress.note(without_slot), Some(false));
    }
}
