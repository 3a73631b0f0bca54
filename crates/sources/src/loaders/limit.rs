//! Adapts the limit of concurrent loads to what the source finishes in time (P15).
//!
//! The limit starts at the configured maximum, and only lost calls bring it down from there: latency alone cannot tell
//! a source that queues from one that is slow but parallel. Below the maximum, latency steers it, so that the source
//! stays busy without further timeouts. Nodes do not coordinate. Like TCP senders they see the same queue, and
//! additive increase with multiplicative decrease evens out their shares.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Losses are counted in windows of this many calls, in the order of sending. In the order of their ends, the timeouts
/// of a few slow keys would come in a row after each burst.
const WINDOW_CALLS: u32 = 32;

/// This many losses in a window are an overload. If one key in ten is too slow, one window in a thousand has as many.
const OVERLOAD_LOSSES: u32 = 10;

/// The factor for each loss in an overload. The source may still work on these calls, so few may take their place.
const BACKOFF: f64 = 0.75;

/// What any other loss subtracts from the limit.
const LOSS_DECREASE: f64 = 0.5;

/// The target latency lies at this fraction of the way from the baseline to the timeout.
const TARGET: f64 = 0.33;

/// What each answer above the target subtracts from the limit, and what a round trip below it adds.
const STEP: f64 = 0.25;

/// An answer within this multiple of the baseline has not waited at the source.
const BASELINE_TOLERANCE: f64 = 1.25;

/// A latency below this fraction of the timeout is harmless, whatever the baseline.
const HARMLESS_LATENCY: f64 = 0.1;

/// The weight of an answer in the average, and in the baseline if it was the only call in flight.
const AVERAGE_WEIGHT: f64 = 1.0 / 32.0;
const BASELINE_WEIGHT: f64 = 0.25;

/// How a call of the source has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallEnd {
    Answered,
    /// It has timed out, or the source has refused it because of an overload.
    Lost,
    /// Its callers have left.
    Canceled,
    /// It says nothing about the capacity of the source.
    Inconclusive,
}

/// A call in flight.
#[derive(Debug)]
pub(crate) struct SentCall {
    window_losses: Arc<AtomicU32>,
    is_alone: bool,
}

/// The limit of one node and group. It reads no clock. Latencies are fractions of the timeout.
#[derive(Debug)]
pub(crate) struct AdaptiveLimit {
    limit: f64,
    max: f64,
    timeout: Duration,
    window_calls: u32,
    window_losses: Arc<AtomicU32>,
    average: f64,
    /// The latency without a queue at the source; `None` until it has answered or was overloaded.
    baseline: Option<f64>,
}

impl AdaptiveLimit {
    pub(crate) fn new(max: usize, timeout: Duration) -> Self {
        AdaptiveLimit {
            limit: max as f64,
            max: max as f64,
            timeout,
            window_calls: 0,
            window_losses: Arc::default(),
            average: 1.0,
            baseline: None,
        }
    }

    pub(crate) fn get(&self) -> usize {
        self.limit as usize
    }

    /// Records that a call is sent. `in_flight` includes it.
    pub(crate) fn start_call(&mut self, in_flight: usize) -> SentCall {
        if self.window_calls == WINDOW_CALLS {
            self.window_calls = 0;
            self.window_losses = Arc::default();
        }
        self.window_calls += 1;
        SentCall { window_losses: Arc::clone(&self.window_losses), is_alone: in_flight <= 1 }
    }

    /// Records the end of a call. `took` excludes the delays of this node.
    pub(crate) fn end_call(&mut self, call: &SentCall, end: CallEnd, took: Duration, in_flight: usize) {
        let latency = took.div_duration_f64(self.timeout).min(1.0);
        match end {
            CallEnd::Answered => self.record_answer(call, latency, in_flight),
            CallEnd::Lost => self.record_loss(call),
            // With `abandonedLoads: Cancel`, callers may leave before any load times out.
            CallEnd::Canceled if self.is_overdue(latency) => self.record_loss(call),
            CallEnd::Canceled | CallEnd::Inconclusive => {}
        }
        self.limit = self.limit.max(1.0).min(self.max);
    }

    fn is_overdue(&self, latency: f64) -> bool {
        latency > HARMLESS_LATENCY && self.baseline.is_none_or(|baseline| latency > 2.0 * baseline)
    }

    fn record_loss(&mut self, call: &SentCall) {
        let losses = call.window_losses.fetch_add(1, Ordering::Relaxed) + 1;
        if losses >= OVERLOAD_LOSSES {
            self.limit *= BACKOFF;
            if self.get() <= 1 {
                // A node whose first answer has waited behind the loads of other nodes would take that latency for
                // the baseline, and keep the source's queue full. So all nodes start again from the same one.
                self.baseline = Some(HARMLESS_LATENCY);
            }
        } else if self.limit < self.max {
            self.limit -= LOSS_DECREASE;
        }
    }

    fn record_answer(&mut self, call: &SentCall, latency: f64, in_flight: usize) {
        let baseline = self.update_baseline(call, latency);
        if self.limit >= self.max {
            return;
        }
        let is_quick = latency <= HARMLESS_LATENCY.max(baseline * BASELINE_TOLERANCE);
        let is_limit_used = in_flight * 2 >= self.get();
        if latency > baseline + (1.0 - baseline) * TARGET {
            self.limit -= STEP;
        } else if is_quick && is_limit_used {
            // Up to twice the limit in each round trip, but less if a queue would soon reach the timeout.
            self.limit += 1.0 - latency;
        } else {
            self.limit += STEP / self.limit;
        }
    }

    /// Returns the baseline, which is the lowest average. Only a call that was alone can raise it: a source that has
    /// become slower drives the limit down to one, and is then measured again.
    fn update_baseline(&mut self, call: &SentCall, latency: f64) -> f64 {
        self.average += (latency - self.average) * AVERAGE_WEIGHT;
        let mut baseline = self.baseline.unwrap_or(latency.max(HARMLESS_LATENCY));
        if call.is_alone {
            baseline += (latency - baseline) * BASELINE_WEIGHT;
            self.average = self.average.max(baseline);
        }
        *self.baseline.insert(baseline.min(self.average))
    }
}

#[cfg(test)]
mod tests;
