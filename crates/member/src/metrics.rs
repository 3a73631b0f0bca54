//! The metrics that a member counts: calls to other members, offered snapshots, connections.

pub use groupcache_ports::metrics::ConnectionMetrics;
use groupcache_process::metrics::counted::MetricSet;

groupcache_process::metrics! {
    /// Calls to other nodes.
    pub struct PeerMetrics {
        requests: Counter(
            "groupcache_peer_requests_total",
            &[
                (
                    "call",
                    &[
                        "fetch", "fetch_many", "fetch_cached", "purge", "store", "peek", "peek_many", "key_value", "ask", "keys_of",
                        "beat", "bar", "snapshot", "announce", "follow", "describe", "list_page", "relay",
                    ],
                ),
                ("code", &["ok", "unreachable", "refused", "deadline"]),
            ],
            "Calls to other nodes by result: ok, unreachable, refused or deadline",
        ),
        breakers_opened: Counter(
            "groupcache_peer_breakers_opened_total",
            &[],
            "Times that the circuit breaker for an unresponsive peer opened",
        ),
        breakers_open: Gauge(
            "groupcache_peer_breakers_open",
            &[],
            "Peers whose circuit breaker is open because they did not respond",
        ),
    }

    /// Snapshots that were offered to this node.
    pub struct SnapshotMetrics {
        outcomes: Counter(
            "groupcache_snapshots_total",
            &[("outcome", &["adopted", "unchanged", "older", "refused"])],
            "Snapshots offered to this node: adopted, unchanged, older or refused",
        ),
    }
}

impl SnapshotMetrics {
    /// Counts an offered snapshot.
    pub fn count_outcome(&self, outcome: &'static str) {
        self.outcomes.with([outcome]).inc();
    }
}

/// All metrics that a member counts. Cheap to clone; clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct MemberMetrics {
    /// Calls to other nodes.
    pub peers: PeerMetrics,
    /// Offered snapshots.
    pub snapshots: SnapshotMetrics,
    /// Connections of all ports.
    pub connections: ConnectionMetrics,
}

impl MemberMetrics {
    /// The sets, for registration.
    #[must_use]
    pub fn sets(self) -> [Box<dyn MetricSet>; 3] {
        [Box::new(self.peers), Box::new(self.snapshots), Box::new(self.connections)]
    }
}
