//! The metrics of calls from and to Go processes.

groupcache_process::metrics! {
    /// Calls from and to Go processes.
    pub struct GoMetrics {
        asked: Counter(
            "groupcache_go_requests_total",
            &[("call", &["get", "set", "remove", "peek"])],
            "Calls from Go processes that use this node as a peer",
        ),
        calls: Counter(
            "groupcache_go_calls_total",
            &[("call", &["get", "set", "remove"]), ("code", &["ok", "unreachable", "refused", "deadline"])],
            "Calls to Go processes by result: ok, unreachable, refused or deadline",
        ),
        problems: Counter(
            "groupcache_go_faults_total",
            &[(
                "fault",
                &[
                    "other_url", "not_the_owner", "unreachable", "no_groupcache", "unknown_group", "expired", "clock",
                    "too_large", "not_turned_on",
                ],
            )],
            "Problems between this node and Go processes; once a minute, the log names the process and the remedy",
        ),
    }
}
