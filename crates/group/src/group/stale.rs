//! Serves entries that the fast path skips: those that are due for a refresh, and stale ones.
//!
//! A purge also drops stale entries (P1).

use std::sync::Arc;
use std::time::Duration;

use groupcache_store::cache::{Cache, StoredEntry};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Metadata;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::group::state::GroupState;
use crate::group::{CacheKind, Group, Origin, Served, Settings, Source, is_asked_by_peers, is_mine};

/// A cached entry of a key, and the cache in which it was found.
#[derive(Clone)]
pub(super) struct FoundEntry {
    pub(super) entry: StoredEntry,
    source: Source,
}

impl FoundEntry {
    fn is_fresh(&self, now: Instant) -> bool {
        !self.entry.freshness.is_expired(now)
    }

    /// True if the entry is stale, and may be served because the source has failed.
    pub(super) fn may_replace_error(&self, settings: &Settings, now: Instant) -> bool {
        self.entry.freshness.is_stale_within(stale_if_error(settings, &self.entry.metadata()), now)
    }

    /// The answer for this entry. A peer that gets a stale one may answer with it, but keeps no copy, because it has
    /// expired.
    pub(super) fn answer(&self, now: Instant) -> Served {
        let source = if self.is_fresh(now) { self.source } else { Source::Stale };
        Served::new(self.entry.item(), source, true)
    }

    /// The answer if the entry is fresh and its load started after `older`.
    pub(super) fn fresh_answer(&self, older: Option<Instant>, now: Instant) -> Option<Served> {
        let newer = older.is_none_or(|older| self.entry.freshness.loaded() > Timestamp::of(older));
        (newer && self.is_fresh(now)).then(|| self.answer(now))
    }
}

impl GroupState {
    /// The key's entry if it is of any use: fresh ones before stale ones, and hot copies only for clients (K6).
    pub(super) fn find(&self, key: &[u8], origin: Origin, now: Instant) -> Option<FoundEntry> {
        if !self.may_serve_to(origin, now) {
            return None;
        }
        let main = self.caches.main.find(key, now).map(|entry| FoundEntry { entry, source: Source::Main });
        if main.as_ref().is_some_and(|found| found.is_fresh(now)) {
            return main;
        }
        let hot = self.caches.hot.as_ref().filter(|_| origin == Origin::Client);
        let hot =
            hot.and_then(|hot| hot.find(key, now)).map(|entry| FoundEntry { entry, source: Source::Hot });
        match (main, hot) {
            (Some(main), Some(hot)) if main.entry.freshness.loaded() >= hot.entry.freshness.loaded() => {
                Some(main)
            }
            (main, hot) => hot.or(main),
        }
    }

    /// The cache in which the entry was found.
    pub(super) fn cache_of(&self, found: &FoundEntry) -> Option<&Cache> {
        if found.source == Source::Hot { self.caches.hot.as_ref() } else { Some(&self.caches.main) }
    }

    /// The policy for an entry that is cached now. A node that is not asked for the key by others keeps what it loads
    /// only for a short time, and never uses it as stale.
    pub(super) fn aging_policy(&self, kind: CacheKind, key: &Key, metadata: &Metadata) -> AgingPolicy {
        let policy = AgingPolicy {
            stale: stale_while_revalidate(&self.settings, metadata)
                .max(stale_if_error(&self.settings, metadata)),
            early_percent: self.settings.early_refresh_percent,
        };
        if policy == AgingPolicy::default() {
            return policy;
        }
        match kind {
            // Only the owner refreshes early.
            CacheKind::Hot => AgingPolicy { early_percent: 0, ..policy },
            CacheKind::Main if self.view().is_some_and(|view| is_asked_by_peers(view, key)) => policy,
            CacheKind::Main => AgingPolicy::default(),
        }
    }
}

/// How long an expired entry is served during its refresh. The source can only shorten the group's setting.
fn stale_while_revalidate(settings: &Settings, metadata: &Metadata) -> Duration {
    settings.stale_while_revalidate.min(metadata.stale_while_revalidate().unwrap_or(Duration::MAX))
}

/// How long an expired entry is served in place of a failure. The source can only shorten the group's setting.
fn stale_if_error(settings: &Settings, metadata: &Metadata) -> Duration {
    settings.stale_if_error.min(metadata.stale_if_error().unwrap_or(Duration::MAX))
}

impl Group {
    /// Answers with an entry that is due for a refresh, or is stale but still usable, and starts its refresh.
    pub(super) fn answer_and_refresh(
        self: &Arc<Self>,
        key: &Key,
        origin: Origin,
        now: Instant,
    ) -> Option<Served> {
        let state = self.state.load_full();
        let found = state.find(key.as_bytes(), origin, now)?;
        let is_mine = state.view().is_some_and(|view| is_mine(view, key));
        let main = found.source == Source::Main;
        if found.is_fresh(now) {
            if main && is_mine {
                self.refresh(key, &found, now);
            } else if let Some(cache) = state.cache_of(&found) {
                // Another node refreshes this entry. Until it expires, its hits are answered on the fast path.
                let time_left = found
                    .entry
                    .freshness
                    .expires()
                    .unless_never()
                    .map(|at| at.saturating_duration_since(now));
                cache.claim_refresh(&found.entry, time_left.unwrap_or_default(), now);
            }
            return Some(found.answer(now));
        }
        // A stale entry in main is not used if another node owns the key now: that node refreshes it.
        let usable = is_mine || !main;
        let limit = stale_while_revalidate(&state.settings, &found.entry.metadata());
        if usable && found.entry.freshness.is_stale_within(limit, now) {
            self.refresh(key, &found, now);
            return Some(found.answer(now));
        }
        None
    }
}
