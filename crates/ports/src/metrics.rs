//! The counters of accepted and rejected connections.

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
    }
}

impl ConnectionMetrics {
    /// Counts a rejected connection.
    pub fn count_refused(&self, port: &'static str) {
        self.refused.with([port]).inc();
    }
}
