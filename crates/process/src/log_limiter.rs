//! Rate-limits repeated warnings.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum number of tracked warnings. Further ones are suppressed, because clients can trigger any number of distinct
/// warnings.
const MAX_REMEMBERED: usize = 1024;

/// Remembers which warnings were logged, and when.
#[derive(Debug)]
pub struct LogLimiter {
    pause: Duration,
    hasher: RandomState,
    /// By hash, because a warning may be a long text.
    logged: Mutex<HashMap<u64, Instant>>,
}

impl LogLimiter {
    /// The same warning is logged again after `pause`.
    pub fn new(pause: Duration) -> Self {
        LogLimiter { pause, hasher: RandomState::new(), logged: Mutex::default() }
    }

    /// Whether this warning should be logged now; it then counts as logged.
    pub fn is_due(&self, warning: impl Hash) -> bool {
        let hash = self.hasher.hash_one(warning);
        let mut logged = self.logged.lock();
        if logged.len() >= MAX_REMEMBERED {
            logged.retain(|_, at| at.elapsed() < self.pause);
        }
        let is_due = match logged.get(&hash) {
            Some(at) => at.elapsed() >= self.pause,
            None => logged.len() < MAX_REMEMBERED,
        };
        if is_due {
            logged.insert(hash, Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_warning_is_repeated_only_after_the_pause() {
        let minute = Duration::from_secs(60);
        let limiter = LogLimiter::new(minute);
        assert!(limiter.is_due("a") && limiter.is_due("b") && !limiter.is_due("a"));
        advance(minute).await;
        assert!(limiter.is_due("a"));
        assert!((0..2 * MAX_REMEMBERED).filter(|n| limiter.is_due(n)).count() < MAX_REMEMBERED);
        assert!(limiter.logged.lock().len() <= MAX_REMEMBERED);
    }
}
