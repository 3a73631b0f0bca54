//! Counts of datagrams, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::join::gossip::cipher::DatagramError;

/// Counts of datagrams since the process started.
#[derive(Debug, Default)]
pub struct Traffic {
    sent: AtomicU64,
    received: AtomicU64,
    foreign: AtomicU64,
    other_key: AtomicU64,
    damaged: AtomicU64,
}

impl Traffic {
    /// The names of [`Traffic::counts`].
    pub const OUTCOMES: &'static [&'static str] = &["sent", "received", "foreign", "other_key", "damaged"];

    /// Each outcome with its count.
    #[must_use]
    pub fn counts(&self) -> [(&'static str, u64); 5] {
        let counts = [&self.sent, &self.received, &self.foreign, &self.other_key, &self.damaged];
        std::array::from_fn(|at| (Self::OUTCOMES[at], counts[at].load(Ordering::Relaxed)))
    }

    pub(crate) fn sent(&self) {
        self.sent.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn received(&self, error: Option<DatagramError>) {
        let count = match error {
            None => &self.received,
            Some(DatagramError::Foreign) => &self.foreign,
            Some(DatagramError::OtherKey) => &self.other_key,
            Some(DatagramError::Damaged) => &self.damaged,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}
