//! Throttles retries so that they do not double the load on a failing cluster.
//!
//! This implements gRPC's `retryThrottling`, so that clients in all languages behave alike. A failed attempt takes one
//! token and a successful one returns `token_ratio`. Retries are allowed only while more than half of the tokens
//! remain.

use std::sync::atomic::{AtomicI64, Ordering};

/// The number of tokens. If every attempt fails, retries stop when half of the tokens are taken.
pub(crate) const MAX_TOKENS: i64 = 100;

/// The tokens returned per success. With 1, retries continue as long as at most half of the attempts fail, as when one
/// of two nodes is down.
pub(crate) const TOKEN_RATIO: i64 = 1;

#[derive(Debug)]
pub(crate) struct RetryThrottle(AtomicI64);

impl Default for RetryThrottle {
    fn default() -> Self {
        RetryThrottle(AtomicI64::new(MAX_TOKENS))
    }
}

impl RetryThrottle {
    pub(crate) fn record_success(&self) {
        // The count is nearly always at its maximum: a read does not invalidate the cache line for other threads.
        if self.0.load(Ordering::Relaxed) < MAX_TOKENS {
            self.0.fetch_add(TOKEN_RATIO, Ordering::Relaxed);
        }
    }

    /// True if a call may be retried now.
    pub(crate) fn allows_retry(&self) -> bool {
        self.0.load(Ordering::Relaxed) > MAX_TOKENS / 2
    }

    /// Takes a token; returns true if the call may be retried.
    pub(crate) fn record_failure(&self) -> bool {
        // Concurrent callers can drive the count below zero. Clamp it so that successes take effect quickly.
        let left = self.0.fetch_sub(1, Ordering::Relaxed) - 1;
        if left < 0 {
            self.0.fetch_max(0, Ordering::Relaxed);
        }
        left > MAX_TOKENS / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_stop_when_most_attempts_fail_and_come_back_with_success() {
        let throttle = RetryThrottle::default();
        let retried = (0..1_000).filter(|_| throttle.record_failure()).count();
        assert_eq!(retried, 49);
        for _ in 0..52 {
            throttle.record_success();
        }
        assert!(throttle.record_failure());
    }

    #[test]
    fn retries_continue_with_one_of_two_nodes_gone() {
        let throttle = RetryThrottle::default();
        for _ in 0..1_000 {
            assert!(throttle.record_failure());
            throttle.record_success();
        }
    }
}
