//! Finds the timer that expires next, which is when the next step is due.

use std::time::Duration;

use tokio::time::Instant;

/// Checks timers against the current time, and tracks the one that expires next.
pub(crate) struct NextExpiry {
    now: Instant,
    nearest: Option<Instant>,
}

impl NextExpiry {
    pub(crate) fn new(now: Instant) -> Self {
        NextExpiry { now, nearest: None }
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Whether a timer that expires at `end` is still running.
    pub(crate) fn is_running(&mut self, end: Instant) -> bool {
        let is_running = end > self.now;
        if is_running {
            self.nearest = Some(self.nearest.map_or(end, |nearest| nearest.min(end)));
        }
        is_running
    }

    pub(crate) fn nearest(&self) -> Option<Duration> {
        self.nearest.map(|end| end.duration_since(self.now))
    }
}
