//! The metrics of loads.

use groupcache_process::metrics::Label;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// The label with the name of a group.
pub const GROUP: Label = ("group", &[]);

/// A histogram from 1 ms to 16 s, whose buckets double.
fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 15))
}

groupcache_process::metrics! {
    /// Duration and failures of loads, by group.
    pub struct LoadMetrics {
        duration: Histogram(
            "groupcache_load_duration_seconds",
            &[GROUP, ("outcome", &["value", "not_found", "error"])],
            "Latency of loader calls",
            seconds,
        ),
        queue_wait: Histogram("groupcache_load_queue_wait_seconds", &[GROUP], "Time that a load waited in the queue", seconds),
        shed: Counter(
            "groupcache_loads_shed_total",
            &[GROUP],
            "Loads rejected because too many were in flight or queued",
        ),
        retries: Counter("groupcache_load_retries_total", &[GROUP], "Retries of failed loads"),
        refused: Counter(
            "groupcache_loads_refused_total",
            &[GROUP],
            "Loads that were not sent because the loader's circuit breaker was open",
        ),
    }
}

/// The metrics of one group's loads. They are looked up only once, so that a load that outlives its group does not
/// create them again.
#[derive(Debug)]
pub(crate) struct GroupLoadMetrics {
    pub(crate) value: Histogram,
    pub(crate) not_found: Histogram,
    pub(crate) error: Histogram,
    pub(crate) queue_wait: Histogram,
    pub(crate) shed: Counter,
    pub(crate) retries: Counter,
    pub(crate) refused: Counter,
}

impl LoadMetrics {
    /// The metrics of one group.
    pub(crate) fn of(&self, group: &str) -> GroupLoadMetrics {
        let duration = |outcome| self.duration.with([group, outcome]);
        GroupLoadMetrics {
            value: duration("value"),
            not_found: duration("not_found"),
            error: duration("error"),
            queue_wait: self.queue_wait.with([group]),
            shed: self.shed.with([group]),
            retries: self.retries.with([group]),
            refused: self.refused.with([group]),
        }
    }
}
