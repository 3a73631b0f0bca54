//! The rate limiter of the load generator.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Shared by all callers. The time starts when this is created.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    started: Instant,
    per_second: f64,
    sent: AtomicU64,
}

impl RateLimiter {
    pub(crate) fn new(per_second: u32) -> Self {
        RateLimiter { started: Instant::now(), per_second: f64::from(per_second), sent: AtomicU64::new(0) }
    }

    /// Waits until this many more Gets may be sent. After a stall, it does not wait until the callers have caught up.
    pub(crate) async fn wait(&self, gets: u64) {
        let before = self.sent.fetch_add(gets, Ordering::Relaxed);
        sleep_until(self.started + Duration::from_secs_f64(before as f64 / self.per_second)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn gets_are_limited_to_the_rate_per_second() {
        let rate_limiter = RateLimiter::new(100);
        for _ in 0..11 {
            rate_limiter.wait(10).await;
        }
        assert_eq!(rate_limiter.started.elapsed().as_secs(), 1);
    }
}
