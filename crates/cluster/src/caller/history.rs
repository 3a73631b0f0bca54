//! How old a getter's view of its source may be. See "Earlier views" in `docs/design/caller-loads.md`.

use std::time::Duration;

use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::clock::DRIFT_SHARE;

/// What a group knows about the invalidations of its keys.
pub trait PurgeHistory: Send + Sync {
    /// For how long the source has certainly had everything that an invalidation of the key has announced.
    fn unchanged_for(&self, key: &Key) -> Duration;
}

/// A key that getters are asked to load.
#[derive(Clone, Debug)]
pub struct WantedKey {
    /// The key.
    pub key: Key,
    /// A result that was read at this time or later is as good as a new one. `None` if the owner does not say.
    pub earliest_read: Option<Instant>,
}

impl WantedKey {
    pub(super) fn new(key: Key, history: Option<&dyn PurgeHistory>) -> Self {
        let age = history.map(|history| history.unchanged_for(&key));
        WantedKey::with_max_view_age(key, age)
    }

    /// A key for which a view may be this old now. Time in transit thus only shortens what is allowed.
    #[must_use]
    pub fn with_max_view_age(key: Key, age: Option<Duration>) -> Self {
        let now = Instant::now();
        WantedKey { key, earliest_read: age.map(|age| now.checked_sub(age).unwrap_or(now)) }
    }

    /// How old a view may be now, by another process's clock.
    #[must_use]
    pub fn max_view_age(&self) -> Option<Duration> {
        let age = self.earliest_read?.elapsed();
        Some(age.saturating_sub(age / DRIFT_SHARE))
    }
}
