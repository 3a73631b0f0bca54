//! The metrics of change feeds.

use groupcache_process::metrics::Label;

/// The label with the name of the database.
const DATABASE: Label = ("database", &[]);

groupcache_process::metrics! {
    /// Change feeds, by database.
    pub struct FeedMetrics {
        whole: Gauge(
            "groupcache_feed_whole",
            &[DATABASE],
            "1 if the feed is caught up (all changes committed more than 5 s ago are invalidated), else 0",
        ),
        keys: Counter(
            "groupcache_feed_keys_total",
            &[DATABASE],
            "Keys and tags that this node invalidated cluster-wide because their rows changed",
        ),
        flushes: Counter(
            "groupcache_feed_flushes_total",
            &[DATABASE],
            "Cluster-wide group flushes by this node, caused by database changes or by missed changes",
        ),
    }
}
