//! The statistics of a client.

use std::sync::atomic::{AtomicU64, Ordering};

/// What a client and its clones have done, returned by [`Client::stats`](crate::client::Client::stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientStats {
    /// The number of addresses that are connected now.
    pub connections: u64,
    /// The number of attempts that were retries.
    pub retries: u64,
    /// The number of calls of getters in this process.
    pub getter_calls: u64,
    /// The number of keys that were read directly from a getter, because the cluster was unreachable.
    pub fallbacks: u64,
    /// The number of reads that failed without being sent, because their node was shedding load.
    pub throttled: u64,
    /// The number of keys, tags, prefixes and flushes that wait for a
    /// [repeat](crate::config::Builder::repeat_failed_removals).
    pub pending_removals: u64,
    /// The number of those that were given up: they did not fit, were rejected, or were left when the client closed.
    pub lost_removals: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, amount: usize) {
        self.0.fetch_add(amount as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) attempts: Counter,
    pub(crate) failed: Counter,
    pub(crate) retries: Counter,
    pub(crate) getter_calls: Counter,
    pub(crate) fallbacks: Counter,
    pub(crate) throttled: Counter,
}
