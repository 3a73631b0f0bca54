//! What a group guarantees in one run, given its mode and the faults.

use std::ops::Range;
use std::time::Duration;

/// Clocks drift, so a TTL may end this fraction early. Key-value groups add no jitter.
const DRIFT_SHARE: u32 = 100;

/// The parameters of P9.
#[derive(Clone, Debug, Default)]
pub struct Guarantee {
    /// True in a Replicated group, whose reads need not be linearizable.
    pub is_replicated: bool,
    /// The periods in which more has failed than the group tolerates, so that it may lose entries.
    pub losses: Vec<Range<Duration>>,
    /// How long an entry may outlive its TTL. A copy expires later by the time that it spent in transit.
    pub expiry_grace: Duration,
}

impl Guarantee {
    /// The earliest time at which an entry that was written at `written` or later may be lost.
    pub(crate) fn earliest_loss(&self, written: Duration) -> Duration {
        let later = self.losses.iter().filter(|loss| loss.end >= written);
        later.map(|loss| loss.start).min().unwrap_or(Duration::MAX)
    }

    /// The earliest and the latest expiry of an entry that was written in this period.
    pub(crate) fn expiry(&self, written: Range<Duration>, ttl: Option<Duration>) -> (Duration, Duration) {
        ttl.map_or((Duration::MAX, Duration::MAX), |ttl| {
            (written.start + ttl - ttl / DRIFT_SHARE, written.end.saturating_add(ttl + self.expiry_grace))
        })
    }
}
