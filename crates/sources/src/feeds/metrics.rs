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
            "1 while every change that committed more than 5 s ago is removed from the groups, else 0",
        ),
        keys: Counter(
            "groupcache_feed_keys_total",
            &[DATABASE],
            "Keys that this node has removed from all nodes because their rows were changed",
        ),
        flushes: Counter(
            "groupcache_feed_flushes_total",
            &[DATABASE],
            "Groups that this node has emptied at all nodes because of changes in the database, or because some were missed",
        ),
    }
}
