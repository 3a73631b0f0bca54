//! A holder's invalidations in order. If they take too much memory, one recall of all its copies replaces them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::lending::messages::Invalidation;

/// What any queue may hold. The charge for its client's connection covers that.
const FREE_BYTES: usize = 2 << 10;

/// The most in one queue, which is sent in one message.
const MAX_BYTES: usize = 256 << 10;

/// How an invalidation was queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queued {
    Appended,
    /// The queue was too long, and was replaced by a recall of everything.
    Collapsed,
}

#[derive(Debug)]
pub(super) struct InvalidationQueue {
    invalidations: VecDeque<Invalidation>,
    bytes: usize,
    /// The bytes of all queues of this kind, beyond what is free.
    total: Arc<AtomicUsize>,
}

impl InvalidationQueue {
    pub(super) fn new(total: Arc<AtomicUsize>) -> Self {
        InvalidationQueue { invalidations: VecDeque::new(), bytes: 0, total }
    }

    pub(super) fn push(&mut self, invalidation: Invalidation, max_total: usize) -> Queued {
        self.set_bytes(self.bytes + invalidation.bytes());
        if self.bytes <= FREE_BYTES
            || (self.bytes <= MAX_BYTES && self.total.load(Ordering::Relaxed) <= max_total)
        {
            self.invalidations.push_back(invalidation);
            return Queued::Appended;
        }
        let recall = Invalidation::of_everything(invalidation.sequence);
        self.set_bytes(recall.bytes());
        self.invalidations = VecDeque::from([recall]);
        Queued::Collapsed
    }

    /// Removes the invalidations up to this sequence.
    pub(super) fn take_through(&mut self, sequence: u64) -> Vec<Invalidation> {
        let count = self.invalidations.partition_point(|queued| queued.sequence <= sequence);
        let taken: Vec<_> = self.invalidations.drain(..count).collect();
        self.set_bytes(self.bytes - taken.iter().map(Invalidation::bytes).sum::<usize>());
        self.invalidations.shrink_to(self.invalidations.len() * 2);
        taken
    }

    pub(super) fn take_all(&mut self) -> Vec<Invalidation> {
        self.set_bytes(0);
        std::mem::take(&mut self.invalidations).into()
    }

    fn set_bytes(&mut self, bytes: usize) {
        let before = self.bytes.saturating_sub(FREE_BYTES);
        let after = bytes.saturating_sub(FREE_BYTES);
        self.bytes = bytes;
        if after > before {
            self.total.fetch_add(after - before, Ordering::Relaxed);
        } else if after < before {
            self.total.fetch_sub(before - after, Ordering::Relaxed);
        }
    }
}
