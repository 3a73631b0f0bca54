//! A compact timestamp, for the times that each entry holds.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The moment from which a [`Timestamp`] counts.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A point in time in half the size of an [`Instant`]: nanoseconds relative to the first timestamp of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(i64);

impl Timestamp {
    /// Later than any other timestamp.
    pub const NEVER: Self = Timestamp(i64::MAX);

    /// Earlier than any other timestamp.
    pub const MIN: Self = Timestamp(i64::MIN);

    /// The timestamp of a moment.
    #[inline]
    #[must_use]
    pub fn of(moment: Instant) -> Self {
        let epoch = *EPOCH;
        match moment.checked_duration_since(epoch) {
            Some(after) => Timestamp(nanos(after)),
            None => Timestamp(-nanos(epoch.duration_since(moment))),
        }
    }

    /// The moment.
    #[inline]
    pub fn instant(self) -> Instant {
        let distance = Duration::from_nanos(self.0.unsigned_abs());
        if self.0 >= 0 { *EPOCH + distance } else { *EPOCH - distance }
    }

    /// The lowest bits of the nanoseconds.
    #[inline]
    pub(crate) fn lowest_bits(self) -> usize {
        self.0 as usize
    }

    /// `None` for `Timestamp::NEVER`.
    #[inline]
    pub fn unless_never(self) -> Option<Instant> {
        (self != Self::NEVER).then(|| self.instant())
    }

    /// The next later timestamp.
    #[must_use]
    pub fn next(self) -> Self {
        Timestamp(self.0.saturating_add(1))
    }

    /// The moment `time` later, at most `Timestamp::NEVER`.
    #[must_use]
    pub fn after(self, time: Duration) -> Self {
        Timestamp(self.0.saturating_add(nanos(time)))
    }

    /// The moment `count` units of time later, or earlier if `count` is negative.
    #[inline]
    pub(crate) fn shifted(self, count: i32, unit: Duration) -> Self {
        Timestamp(self.0.saturating_add(i64::from(count).saturating_mul(nanos(unit))))
    }

    /// The number of whole units of time from another moment to this one, rounded down and limited to the range of
    /// `i32`.
    pub(crate) fn units_since(self, other: Self, unit: Duration) -> i32 {
        let units = self.0.saturating_sub(other.0).div_euclid(nanos(unit));
        i32::try_from(units).unwrap_or(if units < 0 { i32::MIN } else { i32::MAX })
    }
}

impl Default for Timestamp {
    fn default() -> Self {
        Timestamp::MIN
    }
}

/// A timestamp that threads share. It begins as [`Timestamp::MIN`].
#[derive(Debug)]
pub struct AtomicTimestamp(AtomicI64);

impl Default for AtomicTimestamp {
    fn default() -> Self {
        AtomicTimestamp(AtomicI64::new(Timestamp::MIN.0))
    }
}

impl AtomicTimestamp {
    #[inline]
    pub(crate) fn load(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn store(&self, timestamp: Timestamp) {
        self.0.store(timestamp.0, Ordering::Release);
    }

    /// Moves on to `now`, and at least to the next timestamp, so that no two calls return the same one.
    pub fn advance(&self, now: Timestamp) -> Timestamp {
        let next = |last| now.max(Timestamp(last).next());
        let advanced = self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, |last| Some(next(last).0));
        next(advanced.unwrap_or_else(|last| last))
    }
}

#[inline]
fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_before_and_after_the_epoch_convert_back() {
        let epoch = *EPOCH;
        let second = Duration::from_secs(1);
        for moment in [epoch - second / 3, epoch, epoch + second * 7 / 3] {
            assert_eq!(Timestamp::of(moment).instant(), moment);
            let later = Timestamp::of(moment).after(second);
            assert_eq!(later.unless_never(), Some(moment + second));
            assert_eq!(later.units_since(Timestamp::of(moment), second * 2 / 3), 1);
            assert_eq!(later.shifted(-2, second / 2), Timestamp::of(moment));
        }
        assert!(Timestamp::NEVER.after(second).unless_never().is_none());
    }
}
