//! Detects hot keys. Their Gets are spread over all nodes, which keep hot copies, to avoid overloading the owner.

use std::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;

/// The size of the sliding window, in Gets.
const RECENT_GETS: usize = 64;

/// A key is hot if it appears more than this many times in the window.
const HOT_THRESHOLD: usize = RECENT_GETS / 8;

/// The hashes of the keys of recent Gets.
#[derive(Debug)]
pub(crate) struct HotKeys {
    recent: [AtomicU64; RECENT_GETS],
    hasher: RandomState,
}

impl HotKeys {
    pub(crate) fn new() -> Self {
        HotKeys { recent: [const { AtomicU64::new(0) }; RECENT_GETS], hasher: RandomState::new() }
    }

    /// Records the Get with this sequence number, and returns true if its key is hot.
    pub(crate) fn record(&self, number: usize, key: &[u8]) -> bool {
        let hash = self.hasher.hash_one(key);
        self.recent[number % RECENT_GETS].store(hash, Ordering::Relaxed);
        self.recent.iter().filter(|other| other.load(Ordering::Relaxed) == hash).count() > HOT_THRESHOLD
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hot_while_it_takes_more_than_an_eighth_of_the_gets() {
        let hot_keys = HotKeys::new();
        let mut hot_gets = 0;
        for n in 0..1_000_usize {
            assert!(!hot_keys.record(n * 2, &n.to_le_bytes()));
            hot_gets += usize::from(hot_keys.record(n * 2 + 1, b"front page"));
        }
        assert_eq!(hot_gets, 1_000 - HOT_THRESHOLD);
        assert!((0..RECENT_GETS).all(|n| !hot_keys.record(n, &n.to_le_bytes())));
        assert!(!hot_keys.record(0, b"front page"));
    }
}
