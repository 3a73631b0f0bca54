//! Divides the memory for lending: 5/8 for the directory, and 1/8 each for three kinds of invalidations in progress.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The budget until a node sets its own.
const DEFAULT_BYTES: usize = 8 << 20;

/// A record in a B-tree whose nodes are half full.
const RECORD_BYTES: usize = 36;

/// A record that awaits an acknowledgement, in a B-tree and in its holder's queue.
const UNACKNOWLEDGED_BYTES: usize = 128;

/// The unsent invalidations that any stream may have. The charge for its connection covers them.
const FREE_QUEUE_BYTES: usize = 2 << 10;

/// The most unsent invalidations of one stream. They are sent in one message.
const MAX_QUEUE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Budget {
    limit: AtomicUsize,
    /// The unsent invalidations of all streams, beyond what is free.
    queued: AtomicUsize,
}

impl Budget {
    pub(super) fn new() -> Self {
        Budget { limit: AtomicUsize::new(DEFAULT_BYTES), queued: AtomicUsize::new(0) }
    }

    pub(super) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn max_records(&self) -> usize {
        self.eighth() * 5 / RECORD_BYTES
    }

    pub(super) fn max_unacknowledged(&self) -> usize {
        self.eighth() / UNACKNOWLEDGED_BYTES
    }

    /// The memory for what the Removes of other nodes wait for.
    pub(super) fn max_tracked_bytes(&self) -> usize {
        self.eighth()
    }

    /// Charges for a queue that has grown. Returns false if it is too long now, and must be released.
    pub(super) fn grow_queue(&self, from: usize, to: usize) -> bool {
        let more = charged(to) - charged(from);
        let total = self.queued.fetch_add(more, Ordering::Relaxed) + more;
        more == 0 || (to <= MAX_QUEUE_BYTES && total <= self.eighth())
    }

    pub(super) fn release_queue(&self, bytes: usize) {
        if charged(bytes) > 0 {
            self.queued.fetch_sub(charged(bytes), Ordering::Relaxed);
        }
    }

    fn eighth(&self) -> usize {
        self.limit.load(Ordering::Relaxed) / 8
    }
}

fn charged(queue_bytes: usize) -> usize {
    queue_bytes.saturating_sub(FREE_QUEUE_BYTES)
}
