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

/// Tokens are counted in tenths.
const TOKEN: i64 = 10;
const FULL: i64 = MAX_TOKENS * TOKEN;

#[derive(Debug)]
pub(crate) struct RetryThrottle {
    balance: AtomicI64,
    per_success: i64,
}

impl RetryThrottle {
    /// For retries on another node.
    pub(crate) fn for_failovers() -> Self {
        RetryThrottle { balance: AtomicI64::new(FULL), per_success: TOKEN_RATIO * TOKEN }
    }

    /// For retries on a node that sheds load: one for ten successes.
    pub(crate) fn for_busy_nodes() -> Self {
        RetryThrottle { balance: AtomicI64::new(FULL), per_success: 1 }
    }

    pub(crate) fn record_success(&self) {
        // The count is nearly always at its maximum: a read does not invalidate the cache line for other threads.
        if self.balance.load(Ordering::Relaxed) < FULL {
            self.balance.fetch_add(self.per_success, Ordering::Relaxed);
        }
    }

    /// Takes a token; returns true if the call may be retried.
    pub(crate) fn record_failure(&self) -> bool {
        // Concurrent callers can drive the count below zero. Clamp it so that successes take effect quickly.
        let left = self.balance.fetch_sub(TOKEN, Ordering::Relaxed) - TOKEN;
        if left < 0 {
            self.balance.fetch_max(0, Ordering::Relaxed);
        }
        left > FULL / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_stop_when_most_attempts_fail_and_come_back_with_success() {
        let throttle = RetryThrottle::for_failovers();
        let retried = (0..1_000).filter(|_| throttle.record_failure()).count();
        assert_eq!(retried, 49);
        for _ in 0..52 {
            throttle.record_success();
        }
        assert!(throttle.record_failure());
    }

    #[test]
    fn retries_continue_with_one_of_two_nodes_gone() {
        let throttle = RetryThrottle::for_failovers();
        for _ in 0..1_000 {
            assert!(throttle.record_failure());
            throttle.record_success();
        }
    }
}
