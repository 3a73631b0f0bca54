//! Computes when entries expire, from the shortest TTL that the group and the loader allow.
//!
//! Jitter shortens each TTL, so that keys that were loaded together do not expire together.

use std::time::Duration;

use tokio::time::Instant;

/// The TTL of an entry that this node loaded although it is not one of the key's owners. Peers never ask for it, so it
/// is cached only briefly.
pub const NON_OWNER_TTL: Duration = Duration::from_secs(3);

/// Jitter shortens a TTL by up to a tenth, and never extends it.
const JITTER_SHARE: u32 = 10;

/// 30 years: longer than any caller waits, and short enough to be added to any `Instant`.
const MAX_DURATION: Duration = Duration::from_secs(30 * 365 * 24 * 3_600);

/// `now + time`, with `time` capped at `MAX_DURATION`.
pub fn after(now: Instant, time: Duration) -> Instant {
    now + time.min(MAX_DURATION)
}

/// When an entry that arrived `now` expires, by the shortest of the limits; `None`: never.
///
/// The jitter depends only on `hash`, the key's hash. So it needs no randomness, and it is different for each key.
pub fn expiry_time(now: Instant, limits: [Option<Duration>; 3], hash: u64) -> Option<Instant> {
    let ttl = limits.into_iter().flatten().min()?;
    // A TTL that overflows the clock means no expiry.
    now.checked_add(ttl - jitter(ttl, hash))
}

/// A time between zero and a tenth of `ttl`.
fn jitter(ttl: Duration, hash: u64) -> Duration {
    // Uses other bits of the hash than those that choose a stripe or a slot.
    let fraction = (hash >> 32) as u32;
    (ttl / JITTER_SHARE).mul_f64(f64::from(fraction) / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn the_shortest_limit_applies() {
        let now = Instant::now();
        assert_eq!(expiry_time(now, [None, None, None], 0), None);
        assert_eq!(expiry_time(now, [Some(MINUTE), None, None], 0), Some(now + MINUTE));
        let all = [Some(MINUTE), Some(MINUTE / 2), Some(MINUTE * 2)];
        assert_eq!(expiry_time(now, all, 0), Some(now + MINUTE / 2));
    }

    #[test]
    fn jitter_shortens_a_ttl_by_up_to_a_tenth() {
        let now = Instant::now();
        let at = |hash: u64| expiry_time(now, [Some(MINUTE), None, None], hash).unwrap() - now;
        assert_eq!(at(u64::MAX), MINUTE - MINUTE / 10);
        let spread: std::collections::BTreeSet<_> = (0..100u64).map(|n| at(n << 57)).collect();
        assert!(spread.len() > 50, "{} different times", spread.len());
        assert!(spread.iter().all(|ttl| (MINUTE * 9 / 10..=MINUTE).contains(ttl)));
    }

    #[test]
    fn a_ttl_that_the_clock_cannot_count_is_no_limit() {
        assert_eq!(expiry_time(Instant::now(), [Some(Duration::MAX), None, None], 0), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn an_entry_lives_for_nine_tenths_of_its_shortest_limit_or_more(
            limits in prop::array::uniform3(prop::option::of(0..u64::MAX)), hash in any::<u64>()
        ) {
            let now = Instant::now();
            let limits = limits.map(|nanos| nanos.map(Duration::from_nanos));
            let shortest = limits.iter().flatten().min();
            match (expiry_time(now, limits, hash), shortest) {
                (None, None) => {}
                (Some(at), Some(&ttl)) => {
                    let lives = at - now;
                    prop_assert!(lives <= ttl, "{lives:?} of {ttl:?}");
                    // Less than a nanosecond is lost in the division.
                    prop_assert!(lives >= ttl - ttl / 10 - Duration::from_nanos(1), "{lives:?} of {ttl:?}");
                }
                odd => prop_assert!(false, "{odd:?}"),
            }
        }
    }
}
