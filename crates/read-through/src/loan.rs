//! Decides whether a client may keep an answer: only if this node has the same entry cached (N1, N9).

use std::time::Duration;

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::settings::NearCache;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_store::cache::Record;
use groupcache_store::timestamp::Timestamp;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::lending::borrower::Borrower;
use crate::lending::messages::Loan;

/// Lends an answer that the client has requested under the name or alias `group`.
pub(crate) fn lend(
    cache: &LocalCache,
    borrower: &Borrower,
    group: &str,
    key: &[u8],
    answer: &Answer,
) -> Option<Loan> {
    if cache.state.load().settings.near_cache != NearCache::Leased || answer.source == Source::Stale {
        return None;
    }
    // A miss is often not cached, and should not leave a record.
    if matches!(answer.source, Source::Peer | Source::Loader) {
        lendable_until(cache, group, key, answer, cache.leases.clock().now())?;
    }
    borrower.lend(group, key, answer.metadata.tags(), |sequence, now| {
        let end = lendable_until(cache, group, key, answer, now)?.unless_never();
        let ttl = end.map(|end| end.saturating_duration_since(now));
        ttl.is_none_or(|ttl| ttl >= Duration::from_millis(1)).then_some(Loan { sequence, ttl })
    })
}

/// When a copy of the answer must end; `None` if there may be none.
fn lendable_until(
    cache: &LocalCache,
    group: &str,
    key: &[u8],
    answer: &Answer,
    now: Instant,
) -> Option<Timestamp> {
    if is_off(Rule::LendOnlyCached) {
        return Some(answer.entry.expires.map_or(Timestamp::NEVER, Timestamp::of));
    }
    // A Set is about to replace the entry, and its purge has already passed.
    if !cache.leases.serves(now) || cache.generations.awaits_store(cache.hasher.hash_one(key), now) {
        return None;
    }
    let state = cache.state.load();
    let has_name = *cache.name == *group || state.settings.aliases.iter().any(|alias| alias == group);
    // The Removes of Go processes wait for no client.
    let is_covered = !state.cut_off && state.view().is_some_and(|view| view.go_processes().is_empty());
    if !has_name
        || !is_covered
        || state.settings.near_cache != NearCache::Leased
        || answer.metadata.has_unknown_tags()
    {
        return None;
    }
    let if_same = |entry: &Record<'_>| {
        let is_same = entry.source_version() == answer.entry.source_version
            && entry.tags().iter().eq(answer.metadata.stored_tags().iter());
        // Local hits start no early refresh, so the client has to come back for it.
        is_same.then(|| entry.freshness().plain_hits_end())
    };
    state.caches.both().find_map(|cache| cache.read_if_value(key, answer.entry.value(), if_same))
}

#[cfg(test)]
mod tests;
