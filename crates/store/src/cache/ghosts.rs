//! Ghost entries: recently evicted keys, remembered by 15 bits of their hashes in two bytes each.
//!
//! A collision only puts a key into the wrong queue, which is harmless.

use crate::cache::classes::vector_size;
use crate::cache::usage::Queue;

/// The hashes that one lookup compares. The newest replaces the oldest.
const BUCKET: usize = 16;

/// Remembered keys for each entry in the store.
const PER_ENTRY: usize = 2;

/// The evicted keys.
#[derive(Debug, Default)]
pub(super) struct Ghosts {
    buckets: Vec<[u16; BUCKET]>,
}

impl Ghosts {
    /// Remembers an entry that was evicted from this queue. `entries`: how many the store holds.
    pub(super) fn add(&mut self, hash: u64, queue: Queue, entries: usize) {
        let wanted = buckets_for(entries);
        if wanted > self.buckets.len() * 2 {
            self.buckets = vec![[0; BUCKET]; wanted];
        }
        let bucket = self.bucket(hash);
        bucket.rotate_right(1);
        bucket[0] = word(hash, queue);
    }

    /// Frees the memory if the store holds far fewer entries than it did.
    pub(super) fn drop_if_oversized(&mut self, entries: usize) {
        if buckets_for(entries) < self.buckets.len() / 2 {
            self.buckets = Vec::new();
        }
    }

    /// The memory for a store of this many entries. It counts before it is allocated, or the first eviction would have
    /// to free all of it at once.
    pub(super) fn reserved(&self, entries: usize) -> usize {
        vector_size(&self.buckets).max(buckets_for(entries) * size_of::<[u16; BUCKET]>())
    }

    /// The queue from which the key was evicted, if that was recently. Forgets the key.
    pub(super) fn take(&mut self, hash: u64) -> Option<Queue> {
        if self.buckets.is_empty() {
            return None;
        }
        let bucket = self.bucket(hash);
        let find = |queue| Some((bucket.iter().position(|known| *known == word(hash, queue))?, queue));
        let (at, queue) = find(Queue::Small).or_else(|| find(Queue::Main))?;
        bucket[at..].rotate_left(1);
        bucket[BUCKET - 1] = 0;
        Some(queue)
    }

    fn bucket(&mut self, hash: u64) -> &mut [u16; BUCKET] {
        let at = ((hash & u64::from(u32::MAX)) * self.buckets.len() as u64) >> 32;
        &mut self.buckets[at as usize]
    }
}

fn buckets_for(entries: usize) -> usize {
    entries * PER_ENTRY / BUCKET + 1
}

/// The top of the hash, with the queue in its lowest bit. Never 0, which marks a free place.
fn word(hash: u64, queue: Queue) -> u16 {
    ((hash >> 48) as u16).max(2) & !1 | u16::from(queue == Queue::Main)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_evicted_keys_are_remembered_until_they_return() {
        let hash = |n: u64| n.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut ghosts = Ghosts::default();
        assert_eq!(ghosts.take(hash(1)), None);
        for n in 1..=10_000 {
            ghosts.add(hash(n), if n % 2 == 0 { Queue::Small } else { Queue::Main }, 1_000);
        }
        let known = (9_001..=10_000).filter(|n| ghosts.take(hash(*n)).is_some()).count();
        assert!(known > 950, "{known} of the last 1,000");
        assert_eq!(ghosts.take(hash(10_000)), None, "it has returned");
        let collisions = (1..=5_000).filter(|n| ghosts.take(hash(*n)).is_some()).count();
        assert!(collisions <= 5, "{collisions} of 5,000 forgotten keys");
        ghosts.add(hash(1), Queue::Main, 1_000);
        ghosts.add(hash(2), Queue::Small, 1_000);
        assert_eq!((ghosts.take(hash(1)), ghosts.take(hash(2))), (Some(Queue::Main), Some(Queue::Small)));
    }
}
