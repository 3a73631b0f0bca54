//! The metrics of access control.

groupcache_process::metrics! {
    /// Calls that were rejected because of their token.
    pub struct AccessMetrics {
        refused: Counter(
            "groupcache_access_refused_total",
            &[("reason", &["missing", "malformed", "unknown", "not_allowed", "not_ready"])],
            "Calls to the data port that were rejected because of their token: missing, malformed, unknown, not_allowed, or not_ready while this node has no rules yet",
        ),
    }
}
