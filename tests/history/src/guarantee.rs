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
    /// `None` if the group has free memory, or forbids eviction.
    pub eviction: Option<Eviction>,
}

/// The limits of eviction in one run.
#[derive(Clone, Debug, Default)]
pub struct Eviction {
    /// How long a new entry stays at least, because older ones go first.
    pub min_lifetime: Duration,
    /// How long an eviction takes at most to reach all replicas of a healthy group.
    pub replication_time: Duration,
    /// The periods of all faults. Like a delete, an eviction may then take any time, or fail with its primary.
    pub faults: Vec<Range<Duration>>,
}

impl Eviction {
    /// When an eviction that one replica has shown during `read` has reached all; `None` if it may never.
    pub(crate) fn replicated_by(&self, read: Range<Duration>) -> Option<Duration> {
        let end = read.end.saturating_add(self.replication_time);
        self.faults.iter().all(|fault| fault.end < read.start || end < fault.start).then_some(end)
    }
}

impl Guarantee {
    /// The earliest time at which an entry that was written at `written` or later may be evicted.
    pub(crate) fn earliest_eviction(&self, written: Duration) -> Duration {
        self.eviction.as_ref().map_or(Duration::MAX, |eviction| written + eviction.min_lifetime)
    }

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
