//! Input that waits for its client: a pipeline whose replies are not read, or an open transaction.
//!
//! A client can read replies and send commands forever while it keeps the same memory. So for a long pipeline, only a
//! change of that memory counts as progress.

use std::sync::Arc;
use std::time::Duration;

use groupcache_memory::holders::{Held, Hold};
use tokio::time::Instant;

/// The change that counts as progress. It is more than a pipeline varies while it is at its limit.
const PROGRESS_BYTES: u64 = 1 << 20;

/// If the node takes longer for the next replies, as with a slow source, the client's time starts again.
const MAX_OWN_WAIT: Duration = Duration::from_millis(100);

pub(super) struct KeptInput {
    hold: Arc<Hold>,
    /// Its size at the last progress.
    bytes: u64,
    /// Set while the client waits for the node.
    own_wait_since: Option<Instant>,
}

impl KeptInput {
    pub(super) fn new(bytes: u64) -> Self {
        KeptInput { hold: Arc::new(Hold::new(Held::Commands, bytes)), bytes, own_wait_since: None }
    }

    /// Its hold, now that it has this size and the node waits for the client.
    pub(super) fn hold(&mut self, bytes: u64) -> Arc<Hold> {
        if self.own_wait_since.take().is_some_and(|since| since.elapsed() > MAX_OWN_WAIT) {
            *self = KeptInput::new(bytes);
        }
        self.hold.resize(bytes);
        let change = bytes.abs_diff(self.bytes);
        if change >= PROGRESS_BYTES {
            self.hold.advance(change as usize);
            self.bytes = bytes;
        }
        Arc::clone(&self.hold)
    }

    /// Records that the client has taken these replies. A short pipeline can show its progress in no other way.
    pub(super) fn note_replies(&self, bytes: usize) {
        if self.bytes < PROGRESS_BYTES {
            self.hold.advance(bytes);
        }
    }

    /// Records that the client waits for the node.
    pub(super) fn note_own_wait(&mut self) {
        self.own_wait_since.get_or_insert_with(Instant::now);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Catches: a client that is cut off although it reads the large values of its pipeline at full speed.
    #[tokio::test(start_paused = true)]
    async fn replies_are_progress_only_for_a_short_pipeline() {
        for (bytes, idle_time) in [(100_000, Duration::ZERO), (8 << 20, SECOND)] {
            let mut kept = KeptInput::new(bytes);
            sleep(SECOND).await;
            kept.note_replies(1 << 20);
            assert_eq!(kept.hold(bytes).idle_time(), idle_time);
        }
    }

    /// Catches: a client that is blamed for a slow source.
    #[tokio::test(start_paused = true)]
    async fn a_long_wait_for_the_node_does_not_count_against_the_client() {
        for (wait, idle_time) in [(SECOND, Duration::ZERO), (MAX_OWN_WAIT, MAX_OWN_WAIT)] {
            let mut kept = KeptInput::new(8 << 20);
            kept.note_own_wait();
            sleep(wait).await;
            assert_eq!(kept.hold(8 << 20).idle_time(), idle_time);
        }
    }
}
