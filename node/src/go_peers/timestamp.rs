//! Converts between remaining TTLs and the expiry timestamps of the groupcache family (Unix time in nanoseconds).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Smaller differences between two clocks may be due to the network and the rounding of dates.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3);

/// How long a value from a Go process may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Without limit.
    Never,
    /// For this duration.
    In(Duration),
    /// It expired this long ago.
    Past(Duration),
}

/// The expiry timestamp of a value with this `remaining` TTL.
pub(crate) fn unix_nanos(remaining: Duration) -> i64 {
    let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default() + remaining;
    i64::try_from(at.as_nanos()).unwrap_or(i64::MAX)
}

/// Interprets an expiry time; 0 means never. `now` must be the time of the clock that the expiry time is based on.
pub(crate) fn expiry(nanos: i64, now: SystemTime) -> Expiry {
    if nanos == 0 {
        return Expiry::Never;
    }
    let at = UNIX_EPOCH + Duration::from_nanos(u64::try_from(nanos).unwrap_or_default());
    match at.duration_since(now) {
        Ok(left) if !left.is_zero() => Expiry::In(left),
        Ok(_) => Expiry::Past(Duration::ZERO),
        Err(over) => Expiry::Past(over.duration()),
    }
}

/// The skew between the clock that produced `date` and the local clock, if it exceeds the tolerance.
pub(crate) fn clock_difference(date: SystemTime, now: SystemTime) -> Option<Duration> {
    let difference = date.duration_since(now).unwrap_or_else(|over| over.duration());
    (difference > CLOCK_TOLERANCE).then_some(difference)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_time_is_interpreted_with_its_own_clock() {
        let now = UNIX_EPOCH + Duration::from_secs(1_000);
        assert_eq!(expiry(0, now), Expiry::Never);
        assert_eq!(expiry(1_060_000_000_000, now), Expiry::In(Duration::from_secs(60)));
        assert_eq!(expiry(940_000_000_000, now), Expiry::Past(Duration::from_secs(60)));
        assert_eq!(expiry(-1, now), Expiry::Past(Duration::from_secs(1_000)));
    }

    #[test]
    fn small_differences_of_clocks_are_ignored() {
        let now = SystemTime::now();
        let hour = Duration::from_secs(3_600);
        assert_eq!(clock_difference(now - Duration::from_secs(1), now), None);
        assert_eq!(clock_difference(now - hour, now), Some(hour));
        assert_eq!(clock_difference(now + hour, now), Some(hour));
    }
}
