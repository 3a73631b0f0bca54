//! Measures how long a load waits for this node's own resources, so that this time does not count against the loader.
//!
//! The guard runs each attempt with a [`Stopwatch`], and code that waits for memory or a pooled connection wraps the
//! wait in [`own_wait`]. A task-local connects the two, because some waits are deep inside a gRPC client.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// While a load waits for this node, its timeout is checked at most this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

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

    /// Runs `step` until `deadline`, which is extended by the time waited as long as `may_extend` allows.
    pub(crate) async fn timeout_at<F: Future>(
        &self,
        deadline: Instant,
        may_extend: impl Fn() -> bool,
        step: F,
    ) -> Option<F::Output> {
        let mut step = pin!(step);
        let mut until = deadline;
        loop {
            if let Ok(output) = timeout_at(until, &mut step).await {
                return Some(output);
            }
            let now = Instant::now();
            until = deadline + self.waited();
            if until <= now || !may_extend() {
                return None;
            }
            if self.0.lock().running_since.is_some() {
                until = until.max(now + CHECK_INTERVAL);
            }
        }
    }
}

/// Waits for a resource of this node. The timeout of the current load is paused meanwhile.
pub(crate) async fn own_wait<F: Future>(wait: F) -> F::Output {
    let running = Running(Stopwatch::current());
    running.0.0.lock().running_since = Some(Instant::now());
    wait.await
}

#[cfg(test)]
mod tests;
