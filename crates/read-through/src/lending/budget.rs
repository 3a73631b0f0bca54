//! Divides the memory for lending: 5/8 for the directory, and 1/8 each for three kinds of invalidations in progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The budget until a node sets its own.
const DEFAULT_BYTES: usize = 8 << 20;

/// A record of the directory, with its share of the spare capacity.
const RECORD_BYTES: usize = 36;

/// A typical lease without a stream.
const DETACHED_BYTES: usize = 1 << 10;

#[derive(Debug)]
pub(super) struct Budget {
    limit: AtomicUsize,
    /// The bytes of all holders' invalidations that are not sent yet, and of those that are sent but not acknowledged.
    pub(super) unsent: Arc<AtomicUsize>,
    pub(super) unacknowledged: Arc<AtomicUsize>,
}

impl Budget {
    pub(super) fn new() -> Self {
        Budget {
            limit: AtomicUsize::new(DEFAULT_BYTES),
            unsent: Arc::default(),
            unacknowledged: Arc::default(),
        }
    }

    pub(super) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn max_records(&self) -> usize {
        self.eighth() * 5 / RECORD_BYTES
    }

    /// The memory of this many records, and of the invalidations in progress.
    pub(super) fn used(&self, records: usize) -> usize {
        records * RECORD_BYTES
            + self.unsent.load(Ordering::Relaxed)
            + self.unacknowledged.load(Ordering::Relaxed)
    }

    /// Tags only save writes some waiting, so they must not displace many keys.
    pub(super) fn max_tag_records(&self) -> usize {
        self.max_records() / 4
    }

    /// The limit for each of `unsent` and `unacknowledged`.
    pub(super) fn max_queued_bytes(&self) -> usize {
        self.eighth()
    }

    /// The memory for what the Removes of other nodes wait for.
    pub(super) fn max_tracked_bytes(&self) -> usize {
        self.eighth()
    }

    /// How many expired leases without a stream are kept. No charge for a connection covers them.
    pub(super) fn max_detached(&self) -> usize {
        self.eighth() / DETACHED_BYTES
    }

    fn eighth(&self) -> usize {
        self.limit.load(Ordering::Relaxed) / 8
    }
}
