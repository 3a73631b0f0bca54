//! Counts the Gets that wait for a key, for people who inspect it.

use std::sync::atomic::Ordering;

use crate::flight::{Flights, SHARDS};
use crate::value::Key;

impl<T> Flights<T> {
    /// The Gets that wait for those flights of the key that others can join; `None` if there is no such flight.
    pub(crate) fn waiting_for(&self, key: &Key, hash: u64) -> Option<usize> {
        let shard = self.shards[(hash >> 16) as usize % SHARDS].0.lock();
        let flights = shard.iter().filter_map(|flights| flights.get(key));
        flights.map(|flight| flight.waiters.load(Ordering::Relaxed)).reduce(|one, other| one + other)
    }
}
