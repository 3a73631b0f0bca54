//! Works around a proxy that limits request bodies, and with them all that a stream can send.

use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// What a stream has sent when it is reset by nginx's default limit of 1 MiB, allowing for buffers.
const SUSPECT_STREAM_BYTES: Range<usize> = (1 << 20)..(3 << 20);

/// Streams are then replaced at this size, so that their calls and getters can finish.
const REPLACE_AT_BYTES: usize = 768 << 10;
const REPLACE_FOR: Duration = Duration::from_secs(600);

/// A value of this size does not fit even into a new stream. It is tried again after a while, because the limit may
/// have been raised.
const SUSPECT_VALUE_BYTES: usize = 1023 << 10;
const DECLINE_FOR: Duration = Duration::from_secs(60);

/// What the resets of streams to one address suggest. It outlasts a connection.
#[derive(Debug, Default)]
pub(crate) struct BodyLimit {
    replaces_until: Mutex<Option<Instant>>,
    oversized: Mutex<Option<OversizedValue>>,
}

#[derive(Clone, Copy, Debug)]
struct OversizedValue {
    bytes: usize,
    until: Instant,
}

impl BodyLimit {
    /// Notes that a stream was reset. `value_bytes` is the size of the largest getter result that was on its way.
    pub(super) fn record_reset(&self, sent_bytes: usize, value_bytes: usize) {
        let now = Instant::now();
        if SUSPECT_STREAM_BYTES.contains(&sent_bytes) {
            *self.replaces_until.lock() = Some(now + REPLACE_FOR);
        }
        if value_bytes >= SUSPECT_VALUE_BYTES && self.allows(value_bytes) {
            *self.oversized.lock() = Some(OversizedValue { bytes: value_bytes, until: now + DECLINE_FOR });
            tracing::warn!(
                value_bytes,
                "a stream was cut while it carried a getter's result, so results of this size are not cached for a \
                 minute; remove your proxy's request body limit (nginx: client_max_body_size 0)"
            );
        }
    }

    /// Whether a stream should be replaced before it is cut.
    pub(super) fn is_near(&self, sent_bytes: usize) -> bool {
        sent_bytes >= REPLACE_AT_BYTES
            && self.replaces_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Whether a getter's value should be sent.
    pub(super) fn allows(&self, value_bytes: usize) -> bool {
        self.oversized.lock().is_none_or(|value| value_bytes < value.bytes || Instant::now() >= value.until)
    }
}
