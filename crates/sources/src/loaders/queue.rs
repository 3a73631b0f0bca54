//! The queue in front of the concurrency limit of one loader and group.
//!
//! A load waits for as long as a Get waits for it. It is rejected early if, at the recent speed of the source, it would
//! end after the last of their deadlines: under overload a queue would otherwise serve only callers that have left.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use groupcache_cluster::loader::{LatestDeadline, WaiterCount};
use groupcache_cluster::trace::Span;
use groupcache_member::configuration::LoaderSettings;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::loaders::permits::{Permit, Permits};

/// The number of recent loads that the moving average of their durations mostly consists of.
const AVERAGED_LOADS: u32 = 16;

/// The average is used after this many loads, or after as many as can be in flight.
const MIN_LOADS: usize = 8;

/// While others wait, a load is sent only if it has this multiple of the average duration left. With less, about half
/// of the loads of an overloaded source would end too late.
const HEADROOM: f64 = 1.25;

/// A lowered limit serves a queue of up to this many times the highest limit soon after it has risen again.
const SHORT_QUEUE_FACTOR: usize = 6;

/// A lowered limit has this fraction of a load's time to rise again, before the load is judged by it.
const RECOVERY_DIVISOR: u32 = 4;

/// The limits of the delay that rejected callers are told.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));

/// Why a load was not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// `maxQueued` loads are waiting.
    Full,
    /// It has waited for `queueTimeoutMilliseconds`.
    TimedOut,
    /// It would end after the deadlines of its Gets.
    TooLate,
}

impl Rejection {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Rejection::Full => "its queue is full",
            Rejection::TimedOut => "the load timed out in the load queue",
            Rejection::TooLate => "its queue is too long for the deadline",
        }
    }
}

/// Bounds how many loads wait for a permit, and for how long.
#[derive(Debug)]
pub(crate) struct LoadQueue {
    permits: Permits,
    max_in_flight: usize,
    queued: AtomicUsize,
    /// The number of loads that have left the queue with a permit.
    served: AtomicUsize,
    max_queued: usize,
    timeout: Option<Duration>,
    /// Receivers are woken only when it becomes known.
    speed: watch::Sender<Speed>,
}

/// The moving average of the durations of answered loads.
#[derive(Clone, Copy, Debug, Default)]
struct Speed {
    loads: u32,
    average: Duration,
    is_known: bool,
}

/// Counts a load as queued until it is dropped.
struct Queued<'a>(&'a AtomicUsize);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LoadQueue {
    pub(crate) fn new(settings: &LoaderSettings, permits: Permits) -> Self {
        LoadQueue {
            permits,
            max_in_flight: settings.max_in_flight,
            queued: AtomicUsize::new(0),
            served: AtomicUsize::new(0),
            max_queued: settings.max_queued,
            timeout: settings.queue_timeout,
            speed: watch::Sender::default(),
        }
    }

    /// Waits for a permit to send a load. The caller drops the future when no Get waits any more.
    pub(crate) async fn acquire(
        &self,
        deadline: LatestDeadline<'_>,
        waiters: WaiterCount<'_>,
    ) -> Result<Permit, Rejection> {
        if let Some(permit) = self.permits.try_acquire() {
            return Ok(permit);
        }
        let _span = Span::internal("queue");
        let ahead = self.queued.fetch_add(1, Ordering::Relaxed);
        let queued = Queued(&self.queued);
        if ahead >= self.max_queued {
            return Err(Rejection::Full);
        }
        let wait = async {
            tokio::select! {
                biased;
                permit = self.permits.acquire(waiters) => Ok(permit),
                () = self.until_too_late(ahead, deadline) => Err(Rejection::TooLate),
            }
        };
        let permit = match self.timeout {
            Some(limit) => timeout(limit, wait).await.map_err(|_| Rejection::TimedOut)??,
            None => wait.await?,
        };
        drop(queued);
        self.served.fetch_add(1, Ordering::Relaxed);
        if self.queued.load(Ordering::Relaxed) > 0
            && let Some(average) = self.average()
            && Instant::now() + average.mul_f64(HEADROOM) > deadline()
        {
            return Err(Rejection::TooLate);
        }
        Ok(permit)
    }

    /// Returns if a load that is queued now, behind `ahead` others, would end too late. At a cold start that is decided
    /// when the first loads have ended. At first it assumes the highest limit: a lower one may rise soon, and meanwhile
    /// the load may gain waiters and move up. If the limit stays low and the queue is long, it decides again.
    async fn until_too_late(&self, ahead: usize, deadline: LatestDeadline<'_>) {
        let arrived = Instant::now();
        let served_before = self.served.load(Ordering::Relaxed);
        drop(self.speed.subscribe().wait_for(|speed| speed.is_known).await);
        if self.end_of_load(arrived, ahead, self.max_in_flight) > deadline() {
            return;
        }
        if self.permits.limit() < self.max_in_flight && ahead >= SHORT_QUEUE_FACTOR * self.max_in_flight {
            sleep_until(arrived + deadline().saturating_duration_since(arrived) / RECOVERY_DIVISOR).await;
            let served = self.served.load(Ordering::Relaxed).wrapping_sub(served_before);
            let ahead = ahead.saturating_sub(served).min(self.queued.load(Ordering::Relaxed));
            if self.end_of_load(Instant::now(), ahead, self.permits.limit()) > deadline() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// When a load ends that is behind `ahead` others at this time.
    fn end_of_load(&self, at: Instant, ahead: usize, limit: usize) -> Instant {
        let average = self.average().unwrap_or_default();
        at + time_for(ahead + 1, limit, average) + average
    }

    /// Records how long an answered load took. Failures say nothing about the speed of a source that has recovered.
    pub(crate) fn record(&self, took: Duration) {
        self.speed.send_if_modified(|speed| {
            speed.loads = (speed.loads + 1).min(AVERAGED_LOADS);
            speed.average = (speed.average * (speed.loads - 1) + took) / speed.loads;
            let is_known = speed.loads as usize >= MIN_LOADS.min(self.max_in_flight);
            std::mem::replace(&mut speed.is_known, is_known) != is_known
        });
    }

    /// When a rejected caller should try again: after the loads that are queued now.
    pub(crate) fn retry_after(&self) -> Duration {
        let queued = self.queued.load(Ordering::Relaxed);
        let drained = time_for(queued, self.permits.limit(), self.average().unwrap_or_default());
        self.timeout.unwrap_or(drained.clamp(RETRY_AFTER.0, RETRY_AFTER.1))
    }

    fn average(&self) -> Option<Duration> {
        let speed = *self.speed.borrow();
        speed.is_known.then_some(speed.average)
    }
}

/// The time in which this many permits become free.
fn time_for(permits: usize, limit: usize, average: Duration) -> Duration {
    average.mul_f64(permits as f64 / limit as f64)
}

#[cfg(test)]
mod tests;
