//! The entries that the fast path skips: those that are due for a refresh, and stale ones.
//!
//! A purge also drops stale entries (P1).

use std::time::Duration;

use groupcache_cluster::answer::Source;
use groupcache_cluster::settings::Settings;
use groupcache_store::cache::EntrySummary;
use groupcache_store::timestamp::Timestamp;
use tokio::time::Instant;

/// A cached entry of a key, and the cache in which it was found. It lacks the value, of which each waiting load would
/// otherwise keep a plain copy.
#[derive(Clone)]
pub(crate) struct FoundEntry {
    pub(crate) entry: EntrySummary,
    pub(crate) source: Source,
}

impl FoundEntry {
    pub(crate) fn is_fresh(&self, now: Instant) -> bool {
        !self.entry.freshness.is_expired(now)
    }

    /// True if the entry is fresh and its load started after `older`.
    pub(crate) fn is_fresh_after(&self, older: Option<Instant>, now: Instant) -> bool {
        self.is_fresh(now) && older.is_none_or(|older| self.entry.freshness.loaded() > Timestamp::of(older))
    }

    /// The time until the entry expires; zero if it never does.
    pub(crate) fn time_left(&self, now: Instant) -> Duration {
        let expires = self.entry.freshness.expires().unless_never();
        expires.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    /// True if the entry is stale, and may be served because the source has failed.
    pub(crate) fn may_replace_error(&self, settings: &Settings, now: Instant) -> bool {
        self.entry.freshness.is_stale_within(stale_if_error(settings, self.entry.stale_if_error), now)
    }
}

/// How long an expired entry is served during its refresh. The source can only shorten the group's setting.
pub(crate) fn stale_while_revalidate(settings: &Settings, by_source: Option<Duration>) -> Duration {
    settings.stale_while_revalidate.min(by_source.unwrap_or(Duration::MAX))
}

/// How long an expired entry is served in place of a failure. The source can only shorten the group's setting.
pub(crate) fn stale_if_error(settings: &Settings, by_source: Option<Duration>) -> Duration {
    settings.stale_if_error.min(by_source.unwrap_or(Duration::MAX))
}
