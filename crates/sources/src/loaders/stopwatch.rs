//! Measures how long a load waits for this node's own resources, so that this time does not count against the loader.
//!
//! The guard runs each attempt with a [`Stopwatch`], and code that waits for memory or a pooled connection wraps the
//! wait in [`own_wait`]. A task-local connects the two, because some waits are deep inside a gRPC client. A wait for
//! the CPU cannot be wrapped: it shows as a timer that fires late.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// How often a load checks its timeout, and whether this node runs it on time.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A timer that is less late shows no delay: the timers of some systems tick every 16 ms.
const MIN_DELAY: Duration = Duration::from_millis(20);

tokio::task_local! {
    static CURRENT: Stopwatch;
}

/// The time that one load has waited for this node. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopwatch(Arc<Mutex<Waits>>);

#[derive(Debug, Default)]
struct Waits {
    ended: Duration,
    running_since: Option<Instant>,
    delayed: Duration,
    delayed_until: Option<Instant>,
}

/// Stops the stopwatch when it is dropped.
struct Running(Stopwatch);

impl Drop for Running {
    fn drop(&mut self) {
        let mut waits = self.0.0.lock();
        let wait = waits.running_since.take().map(|since| since.elapsed());
        waits.ended += wait.unwrap_or_default();
    }
}

impl Stopwatch {
    /// The stopwatch of the load that is being polled; outside of a load, one that nothing reads.
    pub(crate) fn current() -> Self {
        CURRENT.try_with(Clone::clone).unwrap_or_default()
    }

    /// Runs a load, and measures its waits.
    pub(crate) fn measure<F: Future>(&self, load: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), load)
    }

    pub(crate) fn waited(&self) -> Duration {
        let waits = self.0.lock();
        waits.ended + waits.running_since.map(|since| since.elapsed()).unwrap_or_default()
    }

    /// How long this node was too busy, throttled or paused to run the load.
    pub(crate) fn delayed(&self) -> Duration {
        self.0.lock().delayed
    }

    /// For how long after its deadline the failure of a call is this node's fault. A delay counts only if it has taken
    /// most of the call's `timeout`, or a busy node would never notice that its source hangs.
    pub(crate) fn excused(&self, timeout: Duration) -> Duration {
        let delayed = self.delayed();
        if delayed > timeout / 2 { self.waited() + delayed } else { self.waited() }
    }

    /// Runs `step` until `deadline`, which is extended by this node's delays, and by the time waited as long as
    /// `may_extend` allows.
    pub(crate) async fn timeout_at<F: Future>(
        &self,
        deadline: Instant,
        may_extend: impl Fn() -> bool,
        step: F,
    ) -> Option<F::Output> {
        let mut step = pin!(step);
        let mut now = Instant::now();
        let mut until = deadline;
        loop {
            let check = until.clamp(now, now + CHECK_INTERVAL);
            let result = timeout_at(check, &mut step).await;
            now = Instant::now();
            self.note_timer(check, now);
            if let Ok(output) = result {
                return Some(output);
            }
            if now < until {
                continue;
            }
            until = deadline + self.delayed();
            if may_extend() {
                until += self.waited();
            }
            if until <= now {
                return None;
            }
            if self.0.lock().running_since.is_some() {
                until = until.max(now + CHECK_INTERVAL);
            }
        }
    }

    /// Records the delay if a timer is overdue.
    fn note_timer(&self, due: Instant, now: Instant) {
        if now < due + MIN_DELAY {
            return;
        }
        let mut waits = self.0.lock();
        // Nested timeouts see the same delay.
        let since = waits.delayed_until.map_or(due, |counted| counted.max(due));
        waits.delayed += now - since;
        waits.delayed_until = Some(now);
    }
}

/// Runs `step` for at most `limit`, not counting this node's delays.
pub(crate) async fn timeout_without_delays<F: Future>(limit: Duration, step: F) -> Option<F::Output> {
    Stopwatch::default().timeout_at(Instant::now() + limit, || false, step).await
}

/// Waits for a resource of this node. The timeout of the current load is paused meanwhile.
pub(crate) async fn own_wait<F: Future>(wait: F) -> F::Output {
    let running = Running(Stopwatch::current());
    running.0.0.lock().running_since = Some(Instant::now());
    wait.await
}

#[cfg(test)]
mod tests;
