//! The entries that the fast path skips: those that are due for a refresh, and stale ones.
//!
//! A purge also drops stale entries (P1).

use std::time::Duration;

use groupcache_cluster::answer::{Served, Source};
use groupcache_cluster::settings::Settings;
use groupcache_store::cache::StoredEntry;
use groupcache_store::metadata::Metadata;
use groupcache_store::timestamp::Timestamp;
use tokio::time::Instant;

/// A cached entry of a key, and the cache in which it was found.
#[derive(Clone)]
pub(crate) struct FoundEntry {
    pub(crate) entry: StoredEntry,
    pub(crate) source: Source,
}

impl FoundEntry {
    pub(crate) fn is_fresh(&self, now: Instant) -> bool {
        !self.entry.freshness.is_expired(now)
    }

    /// The time until the entry expires; zero if it never does.
    pub(crate) fn time_left(&self, now: Instant) -> Duration {
        let expires = self.entry.freshness.expires().unless_never();
        expires.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    /// True if the entry is stale, and may be served because the source has failed.
    pub(crate) fn may_replace_error(&self, settings: &Settings, now: Instant) -> bool {
        self.entry.freshness.is_stale_within(stale_if_error(settings, &self.entry.metadata()), now)
    }

    /// The answer for this entry. A peer that gets a stale one may answer with it, but keeps no copy, because it has
    /// expired.
    pub(crate) fn answer(&self, now: Instant) -> Served {
        let source = if self.is_fresh(now) { self.source } else { Source::Stale };
        Served::new(self.entry.item(), source, true)
    }

    /// The answer if the entry is fresh and its load started after `older`.
    pub(crate) fn fresh_answer(&self, older: Option<Instant>, now: Instant) -> Option<Served> {
        let newer = older.is_none_or(|older| self.entry.freshness.loaded() > Timestamp::of(older));
        (newer && self.is_fresh(now)).then(|| self.answer(now))
    }
}

/// How long an expired entry is served during its refresh. The source can only shorten the group's setting.
pub(crate) fn stale_while_revalidate(settings: &Settings, metadata: &Metadata) -> Duration {
    settings.stale_while_revalidate.min(metadata.stale_while_revalidate().unwrap_or(Duration::MAX))
}

/// How long an expired entry is served in place of a failure. The source can only shorten the group's setting.
pub(crate) fn stale_if_error(settings: &Settings, metadata: &Metadata) -> Duration {
    settings.stale_if_error.min(metadata.stale_if_error().unwrap_or(Duration::MAX))
}
