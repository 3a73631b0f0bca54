//! The clock for expiry and grants, which has to count while the machine sleeps; and a compact timestamp.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::time::Instant;

/// The moment from which a [`Timestamp`] counts.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A clock for expiry, windows and grants.
///
/// When a machine wakes up, its process must find that its grants have run out. So a node provides a clock that counts
/// while the machine sleeps. The runtime's clock does not; it is enough for an application that is its own whole
/// cluster.
#[derive(Clone, Default)]
pub struct Clock(Option<Arc<dyn Fn() -> Instant + Send + Sync>>);

impl Clock {
    /// The runtime's clock, which tests can pause.
    #[must_use]
    pub fn runtime() -> Self {
        Clock(None)
    }

    /// A custom clock. It must never go back.
    pub fn new(now: impl Fn() -> Instant + Send + Sync + 'static) -> Self {
        Clock(Some(Arc::new(now)))
    }

    /// The present moment.
    #[must_use]
    #[inline]
    pub fn now(&self) -> Instant {
        match &self.0 {
            None => Instant::now(),
            Some(now) => now(),
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Clock(own)" } else { "Clock(runtime)" })
    }
}

/// A moment in half the bytes of an [`Instant`]: nanoseconds after [`EPOCH`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timestamp(i64);

impl Timestamp {
    /// Later than any other timestamp.
    pub(crate) const NEVER: Self = Timestamp(i64::MAX);

    #[inline]
    pub(crate) fn of(moment: Instant) -> Self {
        let epoch = *EPOCH;
        match moment.checked_duration_since(epoch) {
            Some(after) => Timestamp(nanos(after)),
            None => Timestamp(-nanos(epoch.duration_since(moment))),
        }
    }

    #[inline]
    pub(crate) fn instant(self) -> Instant {
        let distance = Duration::from_nanos(self.0.unsigned_abs());
        if self.0 >= 0 { *EPOCH + distance } else { *EPOCH - distance }
    }

    /// The lowest bits of the nanoseconds.
    #[inline]
    pub(crate) fn lowest_bits(self) -> usize {
        self.0 as usize
    }

    /// `None` for [`Timestamp::NEVER`].
    #[inline]
    pub(crate) fn unless_never(self) -> Option<Instant> {
        (self != Self::NEVER).then(|| self.instant())
    }

    /// The moment `time` later, at most [`Timestamp::NEVER`].
    pub(crate) fn after(self, time: Duration) -> Self {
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

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_before_and_after_the_epoch_convert_back() {
        let (epoch, second) = (*EPOCH, Duration::from_secs(1));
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
