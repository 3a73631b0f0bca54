//! Adapts the limit of concurrent loads to what the source finishes in time (P15).
//!
//! The limit starts at the configured maximum, and only lost calls bring it down from there: latency alone cannot tell
//! a source that queues from one that is slow but parallel. Below the maximum, latency steers it, so that the source
//! stays busy without further timeouts. Nodes do not coordinate: like TCP senders, they see the same queue.
//!
//! A source that hangs for a moment looks the same as an overloaded one. So when it answers in time again, the limit
//! returns at once to the concurrency that the source has handled before.
//!
//! A refused call counts as lost only if `refusals` finds that a lower limit helps.

mod refusals;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::loaders::limit::refusals::Refusals;

/// Losses are counted in windows of this many calls, in the order of sending. In the order of their ends, the timeouts
/// of a few slow keys would come in a row after each burst.
const WINDOW_CALLS: u32 = 32;

/// This many losses in a window are an overload. If one key in ten is too slow, one window in a thousand has as many.
const OVERLOAD_LOSSES: u32 = 10;

/// The factor for each loss in an overload. The source may still work on these calls, so few may take their place.
const BACKOFF: f64 = 0.5;

/// What any other loss subtracts from the limit.
const LOSS_DECREASE: f64 = 0.5;

/// The target latency lies at this fraction of the way from the baseline to the timeout.
const TARGET: f64 = 0.33;

/// What an answer at the baseline adds to the limit. Latency lags behind the limit, so with larger steps the queue of a
/// small source would swing between empty and the timeout.
const STEP: f64 = 0.3;

/// The most that an answer above the target subtracts. It is less, because it may only have a slow key.
const MAX_STEP_DOWN: f64 = 0.18;

/// A latency below this fraction of the timeout is harmless, whatever the baseline.
const HARMLESS_LATENCY: f64 = 0.1;

/// The weight of an answer in the moving averages.
const AVERAGE_WEIGHT: f64 = 1.0 / 32.0;

/// The weights with which the only call in flight moves the baseline. A quick answer may only have a quick key.
const RISE_WEIGHT: f64 = 0.5;
const FALL_WEIGHT: f64 = 0.25;

/// How a call of the source has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallEnd {
    Answered,
    /// It has timed out.
    Lost,
    /// The source has refused it, and asks for fewer calls.
    Refused,
    /// Its callers have left.
    Canceled,
    /// It says nothing about the capacity of the source.
    Inconclusive,
}

/// A call in flight.
#[derive(Debug)]
pub(crate) struct SentCall {
    window_losses: Arc<AtomicU32>,
    /// The calls in flight when it was sent, including itself.
    in_flight: usize,
    answers_before: u64,
}

/// The limit of one node and group. It reads no clock. Latencies are fractions of the timeout.
#[derive(Debug)]
pub(crate) struct AdaptiveLimit {
    limit: f64,
    min: f64,
    max: f64,
    timeout: Duration,
    window_calls: u32,
    window_losses: Arc<AtomicU32>,
    answers: u64,
    average: f64,
    /// The latency without a queue at the source.
    baseline: f64,
    /// The average number of calls in flight while the limit held none back.
    usual_concurrency: f64,
    refusals: Refusals,
}

impl AdaptiveLimit {
    pub(crate) fn new(bounds: RangeInclusive<usize>, timeout: Duration) -> Self {
        AdaptiveLimit {
            limit: *bounds.end() as f64,
            min: *bounds.start() as f64,
            max: *bounds.end() as f64,
            timeout,
            window_calls: 0,
            window_losses: Arc::default(),
            answers: 0,
            average: 0.0,
            baseline: 0.0,
            usual_concurrency: 0.0,
            refusals: Refusals::new(),
        }
    }

    pub(crate) fn get(&self) -> usize {
        let limit = self.refusals.trial_limit().map_or(self.limit, |trial| self.limit.min(trial as f64));
        limit.max(self.min) as usize
    }

    /// Whether losses have brought the limit down as far as it can go.
    pub(crate) fn is_lowest(&self) -> bool {
        self.limit < self.max && self.limit < self.min + 1.0
    }

    /// Records that a call is sent. `in_flight` includes it.
    pub(crate) fn start_call(&mut self, in_flight: usize) -> SentCall {
        if self.window_calls == WINDOW_CALLS {
            self.window_calls = 0;
            self.window_losses = Arc::default();
        }
        self.window_calls += 1;
        self.refusals.record_sent();
        SentCall { window_losses: Arc::clone(&self.window_losses), in_flight, answers_before: self.answers }
    }

    /// Records the end of a call. `took` excludes the delays of this node.
    pub(crate) fn end_call(&mut self, call: &SentCall, end: CallEnd, took: Duration, in_flight: usize) {
        let latency = took.div_duration_f64(self.timeout).min(1.0);
        if matches!(end, CallEnd::Answered | CallEnd::Refused)
            && let Some(too_high) = self.refusals.record_end(call.in_flight, end == CallEnd::Refused)
        {
            self.limit = self.limit.min(too_high as f64);
        }
        match end {
            CallEnd::Answered => self.record_answer(call, latency, in_flight),
            CallEnd::Lost => self.record_loss(call),
            CallEnd::Refused => self.record_refusal(call, in_flight),
            // With `abandonedLoads: Cancel`, callers may leave before any load times out.
            CallEnd::Canceled if self.is_overdue(latency) => self.record_loss(call),
            CallEnd::Canceled | CallEnd::Inconclusive => {}
        }
        self.limit = self.limit.max(self.min).min(self.max);
    }

    fn is_overdue(&self, latency: f64) -> bool {
        latency > HARMLESS_LATENCY.max(2.0 * self.baseline)
    }

    fn record_loss(&mut self, call: &SentCall) {
        // The source has meanwhile answered more calls than were ahead of this one, so its key is slow.
        if self.answers - call.answers_before > call.in_flight as u64 {
            return;
        }
        let losses = call.window_losses.fetch_add(1, Ordering::Relaxed) + 1;
        if losses >= OVERLOAD_LOSSES {
            self.limit *= BACKOFF;
        } else if self.limit < self.max {
            self.limit -= LOSS_DECREASE;
        }
    }

    fn record_refusal(&mut self, call: &SentCall, in_flight: usize) {
        self.refusals.consider_trial(self.limit as usize, in_flight);
        let Some(floor) = self.refusals.floor() else { return };
        let floor = self.limit.min(floor as f64);
        self.record_loss(call);
        self.limit = self.limit.max(floor);
    }

    fn record_answer(&mut self, call: &SentCall, latency: f64, in_flight: usize) {
        self.answers += 1;
        self.average += (latency - self.average) * AVERAGE_WEIGHT;
        let is_limiting = self.limit < self.max && in_flight.max(call.in_flight) * 2 >= self.limit as usize;
        if is_limiting {
            self.update_baseline(call, latency);
            self.steer(call, latency);
        } else {
            self.baseline += (latency - self.baseline) * AVERAGE_WEIGHT;
            self.usual_concurrency += (call.in_flight as f64 - self.usual_concurrency) * AVERAGE_WEIGHT;
            // These answers do not show that the source can take more.
            self.limit += STEP / self.limit;
        }
    }

    /// Latency may include a queue now, so only a call that was alone can raise the baseline. A source that has become
    /// slower drives the limit down to one, and is then measured again.
    fn update_baseline(&mut self, call: &SentCall, latency: f64) {
        if call.in_flight <= 1 {
            let weight = if latency > self.baseline { RISE_WEIGHT } else { FALL_WEIGHT };
            self.baseline += (latency - self.baseline) * weight;
            self.average = self.average.max(self.baseline);
        }
        self.baseline = self.baseline.min(self.average);
    }

    fn steer(&mut self, call: &SentCall, latency: f64) {
        let allowed_wait = ((1.0 - self.baseline) * TARGET).max(f64::EPSILON);
        let headroom = 1.0 - (latency - self.baseline) / allowed_wait;
        let has_recovered = headroom > 0.0 && call.in_flight <= self.limit as usize;
        if has_recovered && self.limit < self.usual_concurrency {
            // Only once, because the source may have lost capacity.
            self.limit = std::mem::take(&mut self.usual_concurrency);
        }
        self.limit += (STEP * headroom).clamp(-MAX_STEP_DOWN, STEP);
    }
}

#[cfg(test)]
mod tests;
