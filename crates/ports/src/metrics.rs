//! The counters of accepted, rejected and closed connections.

use groupcache_process::metrics::Label;

const PORT: Label = ("port", &["data", "cluster", "redis"]);

groupcache_process::metrics! {
    /// Connections of all ports.
    pub struct ConnectionMetrics {
        opened: Counter("groupcache_connections_total", &[PORT], "Connections accepted on a port"),
        refused: Counter(
            "groupcache_connections_refused_total",
            &[PORT],
            "Connections rejected: over the limit, idle before the first request, or without the required TLS or certificate",
        ),
        slow_readers: Counter(
            "groupcache_slow_readers_total",
            &[PORT],
            "Connections closed because their client did not read its responses",
        ),
    }
}

impl ConnectionMetrics {
    pub(crate) fn count_slow_reader(&self, port: &'static str) {
        self.slow_readers.with([port]).inc();
    }

    /// Counts a rejected connection.
    pub fn count_refused(&self, port: &'static str) {
        self.refused.with([port]).inc();
    }
}
