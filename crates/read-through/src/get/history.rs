//! How long a key has not been invalidated, for getters that read from an earlier view of their source.
//!
//! Such a result is as good as that of a load which began with the view, if this node would have cached that load.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::caller::PurgeHistory;
use groupcache_store::metadata::StoredTags;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;

use crate::cache::LocalCache;

/// The TTL starts when a result arrives, so the age of its view adds to how stale it can be without a Remove.
pub(crate) const MAX_VIEW_AGE: Duration = Duration::from_secs(60);

/// Lets the group's current loader ask for this, if its callers load its values.
pub(crate) fn connect_getters(cache: &Arc<LocalCache>) {
    if let Some(loader) = cache.state.load().getters.loader() {
        loader.set_history(Arc::<LocalCache>::downgrade(cache));
    }
}

impl PurgeHistory for LocalCache {
    /// The load has already read its generation, so a purge that is not seen here keeps its result from being cached.
    fn unchanged_for(&self, key: &Key) -> Duration {
        let now = self.leases.clock().now();
        // The lease is checked before the state is read. Otherwise a new lease could begin in between, and be combined
        // with a state from the time in which Removes did not wait for this node.
        if !self.leases.serves(now) {
            return Duration::ZERO;
        }
        let state = self.state.load();
        if !state.may_serve_to(Origin::Peer, now) || !state.may_hold(key.as_bytes()) {
            return Duration::ZERO;
        }
        let by_key = self.generations.lag_end(self.hasher.hash_one(key));
        // The result's tags are not known yet, so the purge of any tag counts.
        let tombstone = self.tombstones.matching(key.as_bytes(), StoredTags::UNKNOWN);
        let lag = state.settings.source_lag;
        let by_state = Timestamp::of(state.since).after(lag);
        let since = by_state.max(Timestamp::of(by_key)).max(tombstone.lag_end(lag));
        let Some(since) = since.unless_never() else { return Duration::ZERO };
        let limit = state.settings.ttl.map_or(MAX_VIEW_AGE, |ttl| ttl.min(MAX_VIEW_AGE));
        now.saturating_duration_since(since).min(limit)
    }
}
