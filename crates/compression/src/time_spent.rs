//! The time that a group's compression has taken.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// What the time was spent on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// New and resident entries.
    Compress,
    /// Hits and other reads.
    Decompress,
    /// Sampling values, and building and comparing dictionaries.
    Train,
}

impl Work {
    /// All kinds.
    pub const ALL: [Work; 3] = [Work::Compress, Work::Decompress, Work::Train];

    /// Its name in metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Work::Compress => "compress",
            Work::Decompress => "decompress",
            Work::Train => "train",
        }
    }
}

/// Nanoseconds by kind of work. The work never waits, so this is its CPU time unless its thread is preempted.
#[derive(Debug, Default)]
pub struct TimeSpent([AtomicU64; Work::ALL.len()]);

impl TimeSpent {
    /// The total so far.
    pub fn on(&self, work: Work) -> Duration {
        Duration::from_nanos(self.0[work as usize].load(Ordering::Relaxed))
    }

    pub(crate) fn measure<T>(&self, work: Work, run: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let result = run();
        self.0[work as usize].fetch_add(started.elapsed().as_nanos() as u64, Ordering::Relaxed);
        result
    }
}
