//! Input that waits for its client: a pipeline whose replies are not read, or an open transaction.
//!
//! A client can read replies and send commands forever while it keeps the same memory. So only a change of that memory
//! counts as progress.

use std::sync::Arc;

use groupcache_memory::holders::{Held, Hold};

/// The change that counts as progress. It is more than a pipeline varies while it is at its limit.
const PROGRESS_BYTES: u64 = 1 << 20;

pub(super) struct KeptInput {
    hold: Arc<Hold>,
    /// Its size at the last progress.
    bytes: u64,
}

impl KeptInput {
    pub(super) fn new(bytes: u64) -> Self {
        KeptInput { hold: Arc::new(Hold::new(Held::Commands, bytes)), bytes }
    }

    /// Its hold, now that it has this size.
    pub(super) fn hold(&mut self, bytes: u64) -> Arc<Hold> {
        self.hold.resize(bytes);
        let change = bytes.abs_diff(self.bytes);
        if change >= PROGRESS_BYTES {
            self.hold.advance(change as usize);
            self.bytes = bytes;
        }
        Arc::clone(&self.hold)
    }
}
