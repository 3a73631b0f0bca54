//! Measures how fast a group fills, for the task that moves memory between groups.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// The listener is woken when this fraction of the group's budget has been inserted.
const WAKE_SHARE: u64 = 64;

/// Counts the bytes that are inserted into a group's caches.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct InsertMeter {
    bytes: AtomicU64,
    listener: OnceLock<Arc<Notify>>,
}

impl InsertMeter {
    /// Starts counting. Only the first listener is kept.
    pub fn listen(&self, listener: &Arc<Notify>) {
        self.listener.get_or_init(|| listener.clone());
    }

    /// The bytes since the last call.
    pub fn take(&self) -> u64 {
        self.bytes.swap(0, Ordering::Relaxed)
    }

    pub(crate) fn add(&self, bytes: u64, max_bytes: u64) {
        let Some(listener) = self.listener.get() else { return };
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if (before..before + bytes).contains(&(max_bytes / WAKE_SHARE)) {
            listener.notify_one();
        }
    }
}
