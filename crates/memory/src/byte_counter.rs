//! How every budget counts its bytes: a total that needs no lock, and parts of it that end when they are dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A total of bytes. Cheap to clone; clones share it.
#[derive(Clone, Debug, Default)]
pub struct ByteCounter(Arc<AtomicUsize>);

/// A part of a total, which counts until it is dropped.
#[derive(Debug, Default)]
pub struct CountedBytes {
    counter: ByteCounter,
    bytes: usize,
}

impl ByteCounter {
    /// The sum of all parts.
    #[must_use]
    pub fn total(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// A part of no bytes yet.
    #[must_use]
    pub fn part(&self) -> CountedBytes {
        CountedBytes { counter: self.clone(), bytes: 0 }
    }
}

impl CountedBytes {
    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the size.
    pub fn resize(&mut self, bytes: usize) {
        let _ = self.try_resize(bytes, |_| true);
    }

    /// Changes the size. It grows only if `fits` accepts the new total; otherwise this returns false.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize, fits: impl FnOnce(usize) -> bool) -> bool {
        let total = &self.counter.0;
        if bytes > self.bytes {
            let more = bytes - self.bytes;
            // Counted before the check, so that two threads cannot both take the last bytes.
            if !fits(total.fetch_add(more, Ordering::Relaxed) + more) {
                total.fetch_sub(more, Ordering::Relaxed);
                return false;
            }
        } else if bytes < self.bytes {
            total.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
        true
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.resize(0);
    }
}
