//! Invalidates stale entries on all nodes.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::value::Key;
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::MAX_KEY_BYTES;
use groupcache_postgres::feed::changes::Outdated;
use tokio::time::Instant;

use crate::feeds::Feed;
use crate::feeds::state::Failures;

/// The maximum number of concurrent Removes.
const CONCURRENT_REMOVES: usize = 16;

/// Flushes all groups of a feed on all nodes.
pub(super) async fn flush_groups(feed: &Feed, groups: &Arc<Groups>) -> Result<(), Failures> {
    let all = feed.settings.groups().into_iter().map(|group| (Arc::from(group), Outdated::All)).collect();
    remove(feed, groups, all).await
}

/// Removes entries from all nodes.
pub(super) async fn remove(
    feed: &Feed,
    groups: &Arc<Groups>,
    outdated: Vec<(Arc<str>, Outdated)>,
) -> Result<(), Failures> {
    // The keys per call, or `None` for a Flush.
    let mut calls: Vec<(Arc<Group>, Option<Vec<Key>>)> = Vec::new();
    for (name, outdated) in outdated {
        // It is missing only while the configuration is being applied.
        let group =
            groups.get(&*name).ok_or_else(|| Failures(vec![format!("there is no group {name} yet")]))?;
        match outdated {
            Outdated::All => calls.push((group, None)),
            Outdated::Keys(keys) => {
                // A key that exceeds every group's limit cannot be cached.
                let keys = keys.into_iter().filter_map(|key| Key::new(key, MAX_KEY_BYTES as usize).ok());
                let keys: Vec<Key> = keys.collect();
                calls.extend(keys.chunks(MAX_KEYS).map(|keys| (Arc::clone(&group), Some(keys.to_vec()))));
            }
        }
    }
    let calls = calls.into_iter().map(async |(group, keys)| {
        let count = keys.as_ref().map(Vec::len);
        remove_from(groups, &group, keys).await?;
        match count {
            Some(count) => feed.state.keys.inc_by(count as u64),
            None => feed.state.flushes.inc(),
        };
        Ok(())
    });
    stream::iter(calls).buffer_unordered(CONCURRENT_REMOVES).try_collect().await
}

/// Removes keys from one group, or flushes it if `keys` is `None`. Does not update the metrics.
pub(super) async fn remove_from(
    groups: &Groups,
    group: &Arc<Group>,
    keys: Option<Vec<Key>>,
) -> Result<(), Failures> {
    let settings = group.settings();
    // Allow time for the read lease of an unreachable node to expire.
    let deadline = Instant::now() + groups.leases().bound() + settings.purge_timeout * 4;
    let removed = match keys {
        Some(keys) => group.remove(keys, None, deadline).await,
        None => group.flush(deadline).await,
    };
    removed
        .map_err(|error| Failures(vec![format!("changes cannot be removed from {}: {error}", settings.name)]))
}
