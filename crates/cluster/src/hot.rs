//! Tracks recently requested keys. A key owned by another node gets a hot copy if it is requested twice within a short
//! time.
//!
//! Each slot is one word, indexed by the key's hash, and a newer key replaces an older one. The table therefore has a
//! small fixed size and needs no lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_store::scale::Scale;
use tokio::time::Instant;

/// How many keys are remembered at full scale. The words take 128 KiB, from the first request on.
const SLOTS: usize = 16_384;

/// A second request within this time makes a key hot.
pub const HOT_WINDOW: Duration = Duration::from_secs(30);

/// The low 31 bits of a slot: milliseconds since the table was created, which wrap after 24 days. Around that moment a
/// key may wrongly count as hot or not, which is harmless.
const TIME_MASK: u64 = (1 << 31) - 1;
/// The bit of a slot that is set if the key was requested at least twice.
const REPEATED: u64 = 1 << 31;

/// The keys that were requested recently.
#[derive(Debug)]
pub struct RecentKeys {
    slots: OnceLock<Box<[AtomicU64]>>,
    scale: Scale,
    window: Duration,
    started_at: Instant,
}

impl RecentKeys {
    /// An empty table with the window for hot keys.
    pub fn new(now: Instant) -> Self {
        Self::within(HOT_WINDOW, now)
    }

    /// An empty table that remembers keys for `window`.
    pub fn within(window: Duration, now: Instant) -> Self {
        RecentKeys { slots: OnceLock::new(), scale: Scale::FULL, window, started_at: now }
    }

    /// Sets the size of a new table.
    #[must_use]
    pub fn scaled(self, scale: Scale) -> Self {
        RecentKeys { scale, ..self }
    }

    /// Records a request. Two concurrent ones may count as one, which is harmless.
    pub fn note(&self, hash: u64, now: Instant) {
        let slots =
            self.slots.get_or_init(|| (0..self.scale.apply(SLOTS)).map(|_| AtomicU64::new(0)).collect());
        let slot = slot_of(slots, hash);
        let noted = slot.load(Ordering::Relaxed);
        let repeated = if self.is_recent(noted, hash, now) { REPEATED } else { 0 };
        slot.store(tag(hash) | repeated | self.time(now), Ordering::Relaxed);
    }

    /// True if the key was recorded within the window. With many keys the oldest are forgotten sooner.
    pub fn is_noted(&self, hash: u64, now: Instant) -> bool {
        self.is_recent(self.read(hash), hash, now)
    }

    /// True if the key was recorded at least twice within the window.
    pub fn is_hot(&self, hash: u64, now: Instant) -> bool {
        let noted = self.read(hash);
        noted & REPEATED != 0 && self.is_recent(noted, hash, now)
    }

    /// The memory of the table.
    pub fn bytes(&self) -> usize {
        self.slots.get().map_or(0, |slots| size_of_val(&**slots))
    }

    fn is_recent(&self, noted: u64, hash: u64, now: Instant) -> bool {
        let age = self.time(now).wrapping_sub(noted) & TIME_MASK;
        noted != 0 && tag(noted) == tag(hash) && u128::from(age) <= self.window.as_millis()
    }

    fn time(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.started_at).as_millis() as u64 & TIME_MASK
    }

    fn read(&self, hash: u64) -> u64 {
        self.slots.get().map_or(0, |slots| slot_of(slots, hash).load(Ordering::Relaxed))
    }
}

/// The number of slots is a power of two.
fn slot_of(slots: &[AtomicU64], hash: u64) -> &AtomicU64 {
    &slots[hash as usize & (slots.len() - 1)]
}

/// The upper part of a hash, which distinguishes the keys of one slot.
const fn tag(hash: u64) -> u64 {
    hash & !(TIME_MASK | REPEATED)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: u64 = 0xABCD_EF01_0000_0007;

    #[test]
    fn the_second_request_makes_a_key_hot() {
        let now = Instant::now();
        let keys = RecentKeys::new(now);
        keys.note(KEY, now);
        assert!(!keys.is_hot(KEY, now));
        keys.note(KEY, now + HOT_WINDOW);
        assert!(keys.is_hot(KEY, now + HOT_WINDOW));
    }

    #[test]
    fn a_second_request_that_comes_too_late_is_a_first_one() {
        let now = Instant::now();
        let keys = RecentKeys::new(now);
        let late = now + HOT_WINDOW + Duration::from_millis(1);
        keys.note(KEY, now);
        keys.note(KEY, late);
        assert!(!keys.is_hot(KEY, late));
        keys.note(KEY, late);
        assert!(keys.is_hot(KEY, late));
        assert!(!keys.is_hot(KEY, late + HOT_WINDOW * 2));
    }

    #[test]
    fn another_key_in_the_same_slot_is_not_mistaken_for_it() {
        let now = Instant::now();
        let keys = RecentKeys::new(now);
        keys.note(KEY, now);
        keys.note(KEY ^ (1 << 40), now);
        assert!(!keys.is_hot(KEY, now));
        assert!(!keys.is_hot(KEY ^ (1 << 40), now));
    }
}
