//! The retry policy for loads: exponential backoff and the retry budget.
//!
//! Retries add at most 20% to the loads of a failing source. That rides out brief failures without overloading a source
//! that is down.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The delay before the first retry; it doubles with each one.
const MIN_BACKOFF: Duration = Duration::from_millis(25);

/// The longest delay.
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// The number of loads that earn one retry.
const LOADS_PER_RETRY: u32 = 5;

/// The initial balance of retries.
const INITIAL_RETRIES: u32 = 3;

/// The maximum balance of retries.
const MAX_SAVED_RETRIES: u32 = 10;

/// With few loads, one retry per interval is free.
const FREE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the exponential backoff after this many attempts, with jitter so that loads do not retry in lockstep.
pub(crate) fn backoff(attempts: u32) -> Duration {
    let doubled = MIN_BACKOFF.saturating_mul(1 << attempts.saturating_sub(1).min(16));
    doubled.min(MAX_BACKOFF).mul_f64(rand::random_range(0.5..=1.0))
}

/// A token bucket that limits retries to a fraction of the loads. Each load deposits one token, and each retry costs
/// [`LOADS_PER_RETRY`].
#[derive(Debug)]
pub(crate) struct RetryBudget(Mutex<Account>);

#[derive(Debug)]
struct Account {
    saved_loads: u32,
    next_free_retry: Instant,
}

impl RetryBudget {
    pub(crate) fn new() -> Self {
        let next_free_retry = Instant::now() + FREE_RETRY_INTERVAL;
        RetryBudget(Mutex::new(Account { saved_loads: INITIAL_RETRIES * LOADS_PER_RETRY, next_free_retry }))
    }

    /// To be called for each load.
    pub(crate) fn deposit(&self) {
        let mut account = self.0.lock();
        account.saved_loads = (account.saved_loads + 1).min(MAX_SAVED_RETRIES * LOADS_PER_RETRY);
    }

    /// Withdraws the cost of a retry, and returns whether the retry is allowed.
    pub(crate) fn try_retry(&self) -> bool {
        let mut account = self.0.lock();
        if let Some(rest) = account.saved_loads.checked_sub(LOADS_PER_RETRY) {
            account.saved_loads = rest;
            return true;
        }
        let now = Instant::now();
        let is_free = account.next_free_retry <= now;
        if is_free {
            account.next_free_retry = now + FREE_RETRY_INTERVAL;
        }
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retries_are_a_fifth_of_the_loads_and_a_few_more() {
        let budget = RetryBudget::new();
        let retries = (0..1_000)
            .filter(|_| {
                budget.deposit();
                budget.try_retry()
            })
            .count();
        assert_eq!(retries, 200 + INITIAL_RETRIES as usize);
        assert!(!budget.try_retry());
        tokio::time::advance(FREE_RETRY_INTERVAL).await;
        assert!(budget.try_retry(), "one retry per interval is free");
        assert!(!budget.try_retry());
        (0..10_000).for_each(|_| budget.deposit());
        assert_eq!(
            (0..100).filter(|_| budget.try_retry()).count(),
            MAX_SAVED_RETRIES as usize,
            "loads without failures save up a few retries"
        );
    }

    #[test]
    fn delays_double_up_to_a_limit_and_are_random() {
        let longest = |tries| (0..100).map(|_| backoff(tries)).max().unwrap_or_default();
        assert!(longest(1) <= MIN_BACKOFF && longest(1) > MIN_BACKOFF / 2);
        assert!(longest(2) > MIN_BACKOFF && longest(2) <= MIN_BACKOFF * 2);
        assert!((0..100).all(|_| backoff(40) >= MAX_BACKOFF / 2 && backoff(40) <= MAX_BACKOFF));
        assert!((0..100).any(|_| backoff(1) != backoff(1)));
    }
}
