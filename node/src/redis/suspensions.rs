//! Detects clients that gave up while this process was suspended. Such a client may have retried a write on another
//! node, and the commands it sent here should not overwrite its later writes.
//!
//! A client that has closed its connection may still expect its commands to run, as with `printf … | nc`. `input` tells
//! the two cases apart by the idle time before the close. A suspension hides that idle time, so right after one every
//! close counts as a cancellation. Removals run regardless.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The interval between checks for a suspension.
const INTERVAL: Duration = Duration::from_millis(100);

/// A check that is this late indicates a suspension. Clients wait longer than this before they retry a write.
const DELAY: Duration = Duration::from_millis(100);

/// How long after a suspension commands may still be read that arrived during it.
const RECENT: Duration = Duration::from_secs(5);

/// The interval between checks for a disconnect while a client's write is in progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Detects that this process was suspended.
#[derive(Clone, Debug)]
pub(super) struct Suspensions(Arc<SuspensionTimes>);

/// In milliseconds since `start`.
#[derive(Debug)]
struct SuspensionTimes {
    start: Instant,
    last_check: AtomicU64,
    /// When the last suspension ended; 0 if there was none.
    resumed: AtomicU64,
}

impl Suspensions {
    pub(super) fn new() -> Self {
        let times = SuspensionTimes {
            start: Instant::now(),
            last_check: AtomicU64::new(0),
            resumed: AtomicU64::new(0),
        };
        Suspensions(Arc::new(times))
    }

    /// Checks for suspensions. Runs until dropped.
    pub(super) async fn watch(&self) {
        loop {
            if self.is_just_over() {
                self.0.resumed.store(self.now(), Ordering::Relaxed);
            }
            self.0.last_check.store(self.now(), Ordering::Relaxed);
            sleep(INTERVAL).await;
        }
    }

    /// True if commands may have waited since before a suspension.
    pub(super) fn is_recent(&self) -> bool {
        let resumed = self.0.resumed.load(Ordering::Relaxed);
        self.is_just_over() || (resumed > 0 && self.now() < resumed + RECENT.as_millis() as u64)
    }

    /// True if the process was suspended since the last check.
    fn is_just_over(&self) -> bool {
        self.now() > self.0.last_check.load(Ordering::Relaxed) + (INTERVAL + DELAY).as_millis() as u64
    }

    fn now(&self) -> u64 {
        self.0.start.elapsed().as_millis() as u64
    }
}

/// Tracks whether a client is still connected after a suspension.
pub(super) struct DisconnectCheck {
    suspensions: Suspensions,
    last_check: Option<Instant>,
}

impl DisconnectCheck {
    pub(super) fn new(suspensions: Suspensions) -> Self {
        DisconnectCheck { suspensions, last_check: None }
    }

    /// True if the client may have disconnected during a suspension. Its input must then be read before its writes
    /// continue.
    pub(super) fn needs_check(&self) -> bool {
        self.suspensions.is_recent() && self.last_check.is_none_or(|check| check.elapsed() > CHECK_INTERVAL)
    }

    /// Notes that the input was read.
    pub(super) fn note_checked(&mut self) {
        self.last_check = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_is_checked_only_after_a_suspension() {
        let suspensions = Suspensions::new();
        let watch = suspensions.clone();
        let watching = tokio::spawn(async move { watch.watch().await });
        let mut disconnect_check = DisconnectCheck::new(suspensions);
        sleep(INTERVAL * 20).await;
        assert!(!disconnect_check.needs_check());
        // No task runs meanwhile, as in a process that is suspended.
        watching.abort();
        tokio::time::advance(INTERVAL * 10).await;
        assert!(disconnect_check.needs_check());
        disconnect_check.note_checked();
        assert!(!disconnect_check.needs_check());
        tokio::time::advance(CHECK_INTERVAL * 2).await;
        assert!(disconnect_check.needs_check());
    }
}
