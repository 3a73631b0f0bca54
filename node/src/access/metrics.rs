//! The metrics of access control.

groupcache_process::metrics! {
    /// Calls without a suitable token.
    pub struct AccessMetrics {
        refused: Counter(
            "groupcache_access_refused_total",
            &[("reason", &["missing", "malformed", "unknown", "not_allowed", "not_ready"])],
            "Calls to the data port that were rejected because of their token: missing, malformed, unknown, not_allowed, or not_ready while this node has no rules yet",
        ),
        anonymous: Counter(
            "groupcache_access_anonymous_total",
            &[],
            "Calls without a valid token that were served because anonymous clients are allowed. A closed cluster would reject them. A call can count more than once",
        ),
    }
}
