//! Adaptive throttling: sends a node that sheds load only about as many reads as it accepts.
//!
//! Refusing a call also costs the node CPU time. The Go client follows the same rule.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How often the share of reads that is sent is adjusted.
const INTERVAL: Duration = Duration::from_millis(100);

/// Throttling ends after this time without a refusal.
const RESET_AFTER: Duration = Duration::from_secs(1);

/// The client sends this multiple of what the node accepts, to notice when it can take more.
const OVERSHOOT: f64 = 1.1;

/// Counted as accepted in each interval, so that a few refusals have little effect.
const SMOOTHING: f64 = 4.0;

/// The factors by which the share can change in one interval.
const MAX_DECREASE: f64 = 0.5;
const INCREASE: f64 = 1.5;

const MIN_SHARE: f64 = 0.02;

/// The groups whose reads one node has recently refused.
#[derive(Debug, Default)]
pub(crate) struct ReadThrottle {
    /// False while there are none, which spares reads the lock.
    is_active: AtomicBool,
    groups: Mutex<BTreeMap<String, ThrottledGroup>>,
}

#[derive(Debug)]
struct ThrottledGroup {
    share: f64,
    /// Each read adds the share, and each one that is sent takes 1.
    credit: f64,
    interval_start: Instant,
    accepted: f64,
    refused: f64,
    last_refusal: Instant,
}

impl ReadThrottle {
    /// Whether to send a read.
    pub(crate) fn admits(&self, group: &str) -> bool {
        if !self.is_active.load(Ordering::Relaxed) {
            return true;
        }
        let now = Instant::now();
        let mut groups = self.groups.lock();
        groups.retain(|_, group| now < group.last_refusal + RESET_AFTER);
        self.is_active.store(!groups.is_empty(), Ordering::Relaxed);
        groups.get_mut(group).is_none_or(|group| group.admits(now))
    }

    pub(crate) fn record_accepted(&self, group: &str) {
        if self.is_active.load(Ordering::Relaxed)
            && let Some(group) = self.groups.lock().get_mut(group)
        {
            group.accepted += 1.0;
        }
    }

    pub(crate) fn record_refused(&self, group: &str) {
        let now = Instant::now();
        let mut groups = self.groups.lock();
        let group = groups.entry(group.to_owned()).or_insert(ThrottledGroup {
            share: 1.0,
            credit: 1.0,
            interval_start: now,
            accepted: 0.0,
            refused: 0.0,
            last_refusal: now,
        });
        group.refused += 1.0;
        group.last_refusal = now;
        self.is_active.store(true, Ordering::Relaxed);
    }
}

impl ThrottledGroup {
    fn admits(&mut self, now: Instant) -> bool {
        if now >= self.interval_start + INTERVAL {
            self.share = (self.share * self.adjustment()).clamp(MIN_SHARE, 1.0);
            self.interval_start = now;
            self.accepted = 0.0;
            self.refused = 0.0;
        }
        self.credit += self.share;
        if self.credit < 1.0 {
            return false;
        }
        self.credit -= 1.0;
        true
    }

    fn adjustment(&self) -> f64 {
        if self.refused > 0.0 {
            let wanted = OVERSHOOT * self.accepted + SMOOTHING;
            (wanted / (self.accepted + self.refused + SMOOTHING)).max(MAX_DECREASE)
        } else if self.accepted > 0.0 {
            INCREASE
        } else {
            1.0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reads that the node accepts in 10 ms.
    const CAPACITY: usize = 10;

    #[derive(Debug, Default)]
    struct Reads {
        accepted: usize,
        refused: usize,
    }

    async fn offer_for_a_second(throttle: &ReadThrottle, per_step: usize) -> Reads {
        let mut reads = Reads::default();
        for _ in 0..100 {
            let sent = (0..per_step).filter(|_| throttle.admits("flood")).count();
            for number in 0..sent {
                if number < CAPACITY {
                    reads.accepted += 1;
                    throttle.record_accepted("flood");
                } else {
                    reads.refused += 1;
                    throttle.record_refused("flood");
                }
            }
            assert!(throttle.admits("quiet"));
            tokio::time::advance(Duration::from_millis(10)).await;
        }
        reads
    }

    #[tokio::test(start_paused = true)]
    async fn a_fivefold_overload_is_cut_to_the_capacity_and_is_forgotten_within_a_second() {
        let throttle = ReadThrottle::default();
        offer_for_a_second(&throttle, 5 * CAPACITY).await;
        for _ in 0..20 {
            let reads = offer_for_a_second(&throttle, 5 * CAPACITY).await;
            assert!(reads.accepted >= 950 && reads.refused <= 150, "{reads:?}");
        }
        assert!(offer_for_a_second(&throttle, 7).await.accepted > 450);
        assert_eq!(offer_for_a_second(&throttle, 7).await.accepted, 700);
    }
}
