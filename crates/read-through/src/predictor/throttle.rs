//! Bounds the CPU time of simulated hits, and extrapolates over those that are skipped.
//!
//! A group that nearly always hits can miss all the time at half its size, and a simulated miss costs several hits.

use std::time::Duration;

/// Simulated hits per second: under 1 % of a core.
const CREDIT_PER_SECOND: f64 = 4_000.0;

/// Simulated hits per sampled insert. They cost less than its load, and tell the miniatures what to evict for it.
const CREDIT_PER_INSERT: f64 = 16.0;

/// The shortest and the longest run of simulated hits.
const MIN_CREDIT: f64 = 256.0;
const MAX_CREDIT: f64 = 16_384.0;

/// A token bucket. Its `hits` are the group's count of real hits.
pub(super) struct HitThrottle {
    credit: f64,
    /// The hits at the start of the current run, and at its end if the credit has run out.
    started_at: u64,
    paused_at: Option<u64>,
    /// The extra loads at half the size that the hits of this run stand for.
    extra_loads: f64,
}

impl HitThrottle {
    pub(super) fn new() -> Self {
        HitThrottle { credit: MAX_CREDIT, started_at: 0, paused_at: None, extra_loads: 0.0 }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused_at.is_some()
    }

    /// Records a simulated hit.
    pub(super) fn spend(&mut self, extra_loads: f64, hits: impl FnOnce() -> u64) {
        self.extra_loads += extra_loads;
        self.credit -= 1.0;
        if self.credit < 1.0 {
            self.paused_at = Some(hits());
        }
    }

    /// Returns the extra loads of the skipped hits if this ends a pause.
    pub(super) fn earn_for_insert(&mut self, hits: impl FnOnce() -> u64) -> f64 {
        self.credit = (self.credit + CREDIT_PER_INSERT).min(MAX_CREDIT);
        if self.is_paused() && self.credit >= MIN_CREDIT { self.start_run(hits()) } else { 0.0 }
    }

    /// Likewise. It also starts a new run without a pause, so that the next extrapolation rests on recent hits.
    pub(super) fn earn_for_time(&mut self, elapsed: Duration, hits: u64) -> f64 {
        self.credit = (self.credit + CREDIT_PER_SECOND * elapsed.as_secs_f64()).min(MAX_CREDIT);
        if self.credit >= MIN_CREDIT { self.start_run(hits) } else { 0.0 }
    }

    fn start_run(&mut self, hits: u64) -> f64 {
        let paused_at = self.paused_at.take().unwrap_or(hits);
        let observed = paused_at.saturating_sub(self.started_at).max(1);
        let skipped = hits.saturating_sub(paused_at);
        self.started_at = hits;
        std::mem::take(&mut self.extra_loads) * skipped as f64 / observed as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_hits_count_like_the_simulated_ones() {
        let mut throttle = HitThrottle::new();
        for hits in 1..=MAX_CREDIT as u64 {
            assert!(!throttle.is_paused());
            throttle.spend(0.25, || hits);
        }
        assert!(throttle.is_paused());
        assert_eq!(throttle.earn_for_time(Duration::from_secs(1), MAX_CREDIT as u64 + 1_000), 250.0);
        assert!(!throttle.is_paused());
    }
}
