//! Adapts the batch size to what a loader accepts.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum number of keys per call. A database handles that many in one query, and with the largest keys the message
/// stays below the usual limit of gRPC servers (4 MiB).
pub(crate) const MAX_KEYS: usize = 256;

/// The batch size until the loader has served a batch. If it does not support batches, this many keys can still be
/// loaded concurrently, in the time of one call.
pub(crate) const UNTRIED_KEYS: usize = 8;

/// How long a reduced limit applies. Larger batches are then tried again, because the loader may have been upgraded.
const LIMIT_DURATION: Duration = Duration::from_secs(300);

/// The number of keys that a loader accepts in one call.
#[derive(Debug, Default)]
pub(crate) struct BatchLimit(Mutex<BatchSupport>);

#[derive(Debug, Default)]
struct BatchSupport {
    /// The loader has served a batch.
    has_answered: bool,
    /// A lower limit, and when it ends.
    limit: Option<(usize, Instant)>,
}

impl BatchLimit {
    /// The number of keys that the next call may have.
    pub(crate) fn keys(&self) -> usize {
        let state = self.0.lock();
        let limit = state.limit.filter(|(_, until)| *until > Instant::now()).map(|(keys, _)| keys);
        limit.unwrap_or(if state.has_answered { MAX_KEYS } else { UNTRIED_KEYS })
    }

    /// Records that the loader has served a batch.
    pub(crate) fn note_support(&self) {
        self.0.lock().has_answered = true;
    }

    /// Records that the loader does not support batches.
    pub(crate) fn note_unsupported(&self) {
        *self.0.lock() =
            BatchSupport { has_answered: false, limit: Some((1, Instant::now() + LIMIT_DURATION)) };
    }

    /// The response for this number of keys was too large, or took too long.
    pub(crate) fn note_too_large(&self, keys: usize) {
        self.note_support();
        let fewer = self.keys().min(keys / 2).max(1);
        self.0.lock().limit = Some((fewer, Instant::now() + LIMIT_DURATION));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_limit_is_remembered_and_more_keys_are_tried_later() {
        let limit = BatchLimit::default();
        assert_eq!(limit.keys(), UNTRIED_KEYS);
        limit.note_support();
        assert_eq!(limit.keys(), MAX_KEYS);
        limit.note_too_large(200);
        assert_eq!(limit.keys(), 100);
        limit.note_too_large(200);
        assert_eq!(limit.keys(), 100, "the response to an earlier call changes nothing");
        limit.note_unsupported();
        assert_eq!(limit.keys(), 1);
        tokio::time::advance(LIMIT_DURATION).await;
        assert_eq!(limit.keys(), UNTRIED_KEYS);
        limit.note_support();
        limit.note_too_large(200);
        tokio::time::advance(LIMIT_DURATION).await;
        assert_eq!(limit.keys(), MAX_KEYS);
    }
}
