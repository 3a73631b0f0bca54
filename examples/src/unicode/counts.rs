//! Counts the loads of each key, to measure a cache in front of this loader.

use std::collections::HashMap;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// The maximum number of keys counted individually, about 20 MB in total. The overall counters have no limit.
const MAX_COUNTED_KEYS: usize = 200_000;

/// The number of loads, in total and per key.
#[derive(Debug)]
pub struct Counts {
    registry: Registry,
    loads: Counter,
    not_found: Counter,
    failed: Counter,
    queries: Counter,
    by_key: Mutex<HashMap<String, u64>>,
}

impl Default for Counts {
    fn default() -> Self {
        let mut registry = Registry::default();
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        Counts {
            loads: counter("loads", "Requested keys, including each key of a LoadMany"),
            not_found: counter("loads_not_found", "Requested keys that have no name"),
            failed: counter("loads_failed", "Requested keys that were answered with an error"),
            queries: counter("queries", "SQL queries made for loads: a LoadMany makes one"),
            by_key: Mutex::default(),
            registry,
        }
    }
}

impl Counts {
    /// Counts a requested key, at the beginning of the load, so that a load that hangs is visible.
    pub fn record_request(&self, key: &str) {
        self.loads.inc();
        let mut by_key = self.by_key.lock();
        if let Some(count) = by_key.get_mut(key) {
            *count += 1;
        } else if by_key.len() < MAX_COUNTED_KEYS {
            by_key.insert(key.to_owned(), 1);
        }
    }

    /// Counts an SQL query for `requested` keys, of which `found` have a name.
    pub fn record_query(&self, requested: usize, found: usize) {
        self.queries.inc();
        self.not_found.inc_by(requested.saturating_sub(found) as u64);
    }

    /// Counts keys that were answered with an error.
    pub fn record_failures(&self, keys: usize) {
        self.failed.inc_by(keys as u64);
    }

    /// The number of all loads.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.loads.get()
    }

    /// The number of loads of one key.
    #[must_use]
    pub fn of_key(&self, key: &str) -> u64 {
        self.by_key.lock().get(key).copied().unwrap_or(0)
    }

    /// The counters in Prometheus' format.
    #[must_use]
    pub fn scrape(&self) -> String {
        let mut text = String::new();
        // Writing into a String cannot fail, and an empty scrape would be noticed.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        text
    }
}
