//! The life cycle of a cached entry: fresh, due for a refresh, stale but usable, dead. Callers pass the time in.
//!
//! An early refresh starts at the first use in the last part of the TTL. That time is fixed on insert, so a hit costs
//! only a comparison. Probabilistic early expiration (XFetch) would cost a random number and a logarithm per hit, to
//! prevent a stampede that cannot happen here, because one owner runs one refresh at a time. TTL jitter adds enough
//! randomness.

use std::time::Duration;

use tokio::time::Instant;

use crate::timestamp::Timestamp;
use crate::value::{Entry, Outcome};

/// The unit of [`Freshness::next_refresh`]: it covers 248 days before and after the expiry.
const REFRESH_UNIT: Duration = Duration::from_millis(10);

/// An early refresh starts at least two load durations before the expiry, or it would finish too late.
const LOADS_BEFORE_EXPIRY: u32 = 2;

/// The value of [`Freshness::stale`] for an entry that [ends early](Freshness::end_early).
const ENDS_EARLY: u32 = u32::MAX;

/// What a cached entry may still be used for, and when it is refreshed next.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    /// When its load started.
    loaded: Timestamp,
    /// When it expires.
    expires: Timestamp,
    /// When a use starts the next refresh, in [`REFRESH_UNIT`]s relative to the expiry.
    next_refresh: i32,
    /// For how many milliseconds the entry is usable after it expired.
    stale: u32,
}

/// How long entries may be used after they expired, and how early they are refreshed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgingPolicy {
    /// For how long an entry is usable after it expired.
    pub stale: Duration,
    /// The last percent of the TTL in which a use refreshes the entry.
    pub early_percent: u32,
}

impl Freshness {
    /// The freshness of an entry that is inserted `now`. "No such key" is never usable after it expired: a row that was
    /// created since must be seen.
    pub fn new(entry: &Entry, policy: AgingPolicy, now: Instant) -> Self {
        let loaded = Timestamp::of(entry.loaded);
        let Some(expires) = entry.expires else {
            return Freshness { loaded, expires: Timestamp::NEVER, next_refresh: 0, stale: 0 };
        };
        let stale = if entry.outcome == Outcome::NotFound { Duration::ZERO } else { policy.stale };
        let stale = u32::try_from(stale.as_millis()).unwrap_or(u32::MAX).min(ENDS_EARLY - 1);
        let lead =
            refresh_lead(entry, expires, policy.early_percent, now).as_nanos() / REFRESH_UNIT.as_nanos();
        let next_refresh = -i32::try_from(lead).unwrap_or(i32::MAX);
        Freshness { loaded, expires: Timestamp::of(expires), next_refresh, stale }
    }

    /// Ends every use of the entry at `end` or its expiry, whichever is first, while answers still state the expiry.
    /// Such an entry is never refreshed, so the time of the refresh holds that expiry, and no record grows for it.
    pub(crate) fn end_early(&mut self, end: Timestamp) {
        let end = end.min(self.expires);
        self.next_refresh = if self.expires == Timestamp::NEVER {
            i32::MAX
        } else {
            self.expires.units_since(end, REFRESH_UNIT).min(i32::MAX - 1)
        };
        self.expires = end;
        self.stale = ENDS_EARLY;
    }

    /// Makes the first use after this time refresh the entry, unless an earlier one does.
    pub(crate) fn refresh_by(&mut self, time: Timestamp) {
        if self.expires != Timestamp::NEVER && !self.ends_early() {
            let rounded_up = time.units_since(self.expires, REFRESH_UNIT).saturating_add(1);
            self.next_refresh = self.next_refresh.min(rounded_up);
        }
    }

    pub(crate) fn ends_early(&self) -> bool {
        self.stale == ENDS_EARLY
    }

    /// The expiry that answers state.
    pub(crate) fn stated_expiry(&self) -> Timestamp {
        match (self.stale, self.next_refresh) {
            (ENDS_EARLY, i32::MAX) => Timestamp::NEVER,
            (ENDS_EARLY, _) => self.refresh_at(),
            _ => self.expires,
        }
    }

    /// The inverse of [`Freshness::aging_bits`].
    #[inline]
    pub(crate) fn from_parts(loaded: Timestamp, expires: Timestamp, aging_bits: u64) -> Self {
        Freshness { loaded, expires, next_refresh: aging_bits as i32, stale: (aging_bits >> 32) as u32 }
    }

    /// What a record stores beside the two times; 0 if the entry is neither refreshed early nor served stale.
    pub(crate) fn aging_bits(&self) -> u64 {
        u64::from(self.stale) << 32 | u64::from(self.next_refresh as u32)
    }

    /// When its load started.
    #[inline]
    pub fn loaded(&self) -> Timestamp {
        self.loaded
    }

    pub(crate) fn set_loaded(&mut self, loaded: Timestamp) {
        self.loaded = loaded;
    }

    /// When it expires.
    #[inline]
    pub fn expires(&self) -> Timestamp {
        self.expires
    }

    /// True if the entry is fresh and no refresh is due. `now` is called only if the entry expires at all.
    #[inline(always)]
    pub(crate) fn is_plain_hit(&self, now: impl FnOnce() -> Timestamp) -> bool {
        self.expires == Timestamp::NEVER || now() < self.expires.min(self.refresh_at())
    }

    /// When it expires or its refresh is due, whichever comes first.
    pub fn plain_hits_end(&self) -> Timestamp {
        if self.expires == Timestamp::NEVER { self.expires } else { self.expires.min(self.refresh_at()) }
    }

    /// True if the entry may no longer be used as a fresh one.
    pub fn is_expired(&self, now: Instant) -> bool {
        self.expires <= Timestamp::of(now)
    }

    /// True if the entry has expired, but less than `time` ago, and is still usable.
    pub fn is_stale_within(&self, time: Duration, now: Instant) -> bool {
        self.is_expired(now) && Timestamp::of(now) < self.expires.after(time) && !self.is_dead(now)
    }

    /// True if the entry is not even usable as a stale one.
    pub(crate) fn is_dead(&self, now: Instant) -> bool {
        self.dead_at() <= Timestamp::of(now)
    }

    pub(crate) fn dead_at(&self) -> Timestamp {
        if self.ends_early() {
            return self.expires;
        }
        self.expires.after(Duration::from_millis(self.stale.into()))
    }

    pub(crate) fn is_refresh_due(&self, now: Instant) -> bool {
        Timestamp::of(now) >= self.refresh_at()
    }

    #[inline]
    fn refresh_at(&self) -> Timestamp {
        self.expires.shifted(self.next_refresh, REFRESH_UNIT)
    }

    /// Returns true to the one caller that has to refresh the entry now. No other caller gets true until
    /// [`Freshness::postpone_refresh`], or until `time` has passed.
    pub fn claim_refresh(&mut self, time: Duration, now: Instant) -> bool {
        let is_due = self.is_refresh_due(now);
        if is_due {
            self.postpone_refresh(time, now);
        }
        is_due
    }

    /// Allows the next refresh after `pause`. Call it when a refresh has ended without replacing the entry.
    pub fn postpone_refresh(&mut self, pause: Duration, now: Instant) {
        if !self.ends_early() {
            self.next_refresh = Timestamp::of(now).after(pause).units_since(self.expires, REFRESH_UNIT);
        }
    }
}

/// How long before its expiry an entry is refreshed; at most half of its TTL.
fn refresh_lead(entry: &Entry, expires: Instant, percent: u32, now: Instant) -> Duration {
    if percent == 0 {
        return Duration::ZERO;
    }
    let ttl = expires.saturating_duration_since(now);
    let took = now.saturating_duration_since(entry.loaded);
    let share = ttl.mul_f64(f64::from(percent.min(100)) / 100.0);
    share.max(took.saturating_mul(LOADS_BEFORE_EXPIRY)).min(ttl / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const SECOND: Duration = Duration::from_secs(1);

    /// A value whose load took a second and that is cached for a minute from `kept` on.
    fn entry(kept: Instant) -> Entry {
        let outcome = Outcome::Value("v".into());
        Entry { outcome, loaded: kept - SECOND, expires: Some(kept + MINUTE), source_version: None }
    }

    fn kept() -> Instant {
        Instant::now() + MINUTE
    }

    #[test]
    fn an_entry_is_a_hit_then_stale_then_dead() {
        let now = kept();
        let entry = entry(now);
        let freshness = Freshness::new(&entry, AgingPolicy { stale: SECOND * 10, early_percent: 0 }, now);
        let last = now + MINUTE - Duration::from_nanos(1);
        assert!(freshness.is_plain_hit(|| Timestamp::of(last)) && !freshness.is_stale_within(SECOND, last));
        let end = now + MINUTE;
        assert!(!freshness.is_plain_hit(|| Timestamp::of(end)) && freshness.is_stale_within(SECOND, end));
        assert!(!freshness.is_stale_within(SECOND, end + SECOND));
        assert!(
            freshness.is_stale_within(SECOND * 99, end + SECOND * 9) && !freshness.is_dead(end + SECOND * 9)
        );
        assert!(
            !freshness.is_stale_within(SECOND * 99, end + SECOND * 10),
            "not longer than when it was kept"
        );
        assert!(freshness.is_dead(end + SECOND * 10));
    }

    #[test]
    fn an_expired_not_found_is_never_usable_and_an_entry_without_expiry_always_is() {
        let now = kept();
        let policy = AgingPolicy { stale: MINUTE, early_percent: 50 };
        let absent = Entry { outcome: Outcome::NotFound, ..entry(now) };
        let freshness = Freshness::new(&absent, policy, now);
        assert!(freshness.is_dead(now + MINUTE) && !freshness.is_stale_within(MINUTE, now + MINUTE));
        let for_ever = Entry { expires: None, ..entry(now) };
        let freshness = Freshness::new(&for_ever, policy, now);
        assert!(
            freshness.is_plain_hit(|| Timestamp::of(now + MINUTE * 99))
                && !freshness.is_dead(now + MINUTE * 99)
        );
    }

    #[test]
    fn a_refresh_is_due_in_the_last_part_of_the_ttl_and_sooner_after_a_slow_load() {
        let due_after = |percent, took: Duration| {
            let now = kept();
            let entry = Entry { loaded: now - took, ..entry(now) };
            let freshness =
                Freshness::new(&entry, AgingPolicy { stale: Duration::ZERO, early_percent: percent }, now);
            let at = |second: u32| now + SECOND * second;
            (0..=60).find(|second| !freshness.is_plain_hit(|| Timestamp::of(at(*second)))).unwrap()
        };
        assert_eq!(due_after(0, SECOND), 60, "switched off");
        assert_eq!(due_after(10, SECOND), 54);
        assert_eq!(due_after(10, SECOND * 5), 50);
        assert_eq!(due_after(10, SECOND * 50), 30, "never before half of it");
    }

    #[test]
    fn one_caller_claims_a_refresh_and_no_other_until_it_ends() {
        let now = kept();
        let entry = entry(now);
        let mut freshness = Freshness::new(&entry, AgingPolicy { stale: MINUTE, early_percent: 10 }, now);
        assert!(!freshness.claim_refresh(SECOND, now + SECOND), "not due yet");
        let due = now + SECOND * 55;
        let claims = (0..8).filter(|_| freshness.claim_refresh(SECOND * 3, due)).count();
        assert_eq!(claims, 1);
        assert!(freshness.is_plain_hit(|| Timestamp::of(due + SECOND)), "hits go the short way meanwhile");
        assert!(!freshness.claim_refresh(SECOND, due + SECOND));
        freshness.postpone_refresh(SECOND, due + SECOND);
        assert!(
            !freshness.claim_refresh(SECOND, due + SECOND)
                && freshness.claim_refresh(SECOND, due + SECOND * 2)
        );
        assert!(freshness.claim_refresh(SECOND, due + SECOND * 3), "a refresh that never ended is given up");
    }
}
