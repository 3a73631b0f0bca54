//! Learns which groups have only values of medium size at a peer. Their fetches then need one round trip, not two.

use std::sync::atomic::{AtomicU8, Ordering};

use groupcache_ring::hash::xxh64;

use crate::wire::{MAX_MEDIUM_BYTES, MAX_SMALL_BYTES};

/// After this many medium values in a row, the next one is expected to be one, too. If it is small, it only waits
/// behind the medium ones that are in flight.
const STREAK: u8 = 8;

/// Groups that share a counter only end each other's streaks.
const COUNTERS: usize = 16;

/// The streaks of medium values, by the hash of their group.
#[derive(Debug, Default)]
pub(super) struct ValueSizes([AtomicU8; COUNTERS]);

/// The streak of one group.
#[derive(Clone, Copy)]
pub(super) struct Streak<'a>(&'a AtomicU8);

impl ValueSizes {
    pub(super) fn of(&self, group: &str) -> Streak<'_> {
        Streak(&self.0[xxh64(group.as_bytes()) as usize % COUNTERS])
    }
}

impl Streak<'_> {
    pub(super) fn expects_medium(self) -> bool {
        self.0.load(Ordering::Relaxed) == STREAK
    }

    /// Records the size of a fetched value.
    pub(super) fn note(self, bytes: usize) {
        let before = self.0.load(Ordering::Relaxed);
        let is_medium = bytes > MAX_SMALL_BYTES && bytes <= MAX_MEDIUM_BYTES;
        let after = if is_medium { STREAK.min(before + 1) } else { 0 };
        // Most fetches change nothing, and must not take the cache line from the other workers.
        if after != before {
            self.0.store(after, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: small values that queue behind medium ones in a group that has both.
    #[test]
    fn only_a_streak_of_medium_values_is_expected_to_continue() {
        let sizes = ValueSizes::default();
        let streak = sizes.of("pages");
        for other in [0, MAX_SMALL_BYTES, MAX_MEDIUM_BYTES + 1] {
            for _ in 0..STREAK {
                assert!(!streak.expects_medium());
                streak.note(MAX_MEDIUM_BYTES);
            }
            streak.note(MAX_SMALL_BYTES + 1);
            assert!(streak.expects_medium());
            streak.note(other);
        }
    }
}
