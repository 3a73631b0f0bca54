//! Invalidates stale entries on all nodes.

use std::collections::HashSet;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::selector::{MAX_SELECTED, RemoveMatchingError, Selector};
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::MAX_KEY_BYTES;
use groupcache_postgres::feed::changes::{Name, Outdated};
use groupcache_store::tags::check_tag;
use groupcache_store::value::Key;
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
    let mut calls: Vec<(Arc<Group>, PurgeTarget)> = Vec::new();
    for (name, outdated) in outdated {
        // It is missing only while the configuration is being applied.
        let group =
            groups.get(&*name).ok_or_else(|| Failures(vec![format!("there is no group {name} yet")]))?;
        match outdated {
            Outdated::All => calls.push((group, PurgeTarget::Group)),
            Outdated::Named(names) => {
                calls.extend(batches(names).into_iter().map(|what| (Arc::clone(&group), what)));
            }
        }
    }
    let calls = calls.into_iter().map(async |(group, what)| {
        match remove_from(groups, &group, what).await? {
            PurgeTarget::Keys(keys) => feed.state.keys.inc_by(keys.len() as u64),
            PurgeTarget::Matching(selector) => feed.state.keys.inc_by(selector.tags().len() as u64),
            PurgeTarget::Group => feed.state.flushes.inc(),
        };
        Ok(())
    });
    stream::iter(calls).buffer_unordered(CONCURRENT_REMOVES).try_collect().await
}

/// Splits keys and tags into calls. One that is over the limits is left out, because no cached entry can have it.
fn batches(names: HashSet<Name>) -> Vec<PurgeTarget> {
    let mut keys = Vec::new();
    let mut tags = Vec::new();
    for name in names {
        match name {
            Name::Key(key) => keys.extend(Key::new(key, MAX_KEY_BYTES as usize).ok()),
            Name::Tag(tag) => tags.extend(check_tag(&tag).ok().map(str::to_owned)),
        }
    }
    let tags = tags.chunks(MAX_SELECTED).map(|tags| Selector::new(tags.to_vec(), Vec::new()));
    let tags = tags.map(|selector| selector.map_or(PurgeTarget::Group, PurgeTarget::Matching));
    keys.chunks(MAX_KEYS).map(|keys| PurgeTarget::Keys(keys.into())).chain(tags).collect()
}

/// Removes entries from one group, and returns what it has removed: the whole group instead of tags, if the cluster
/// cannot remove those. Does not update the metrics.
pub(super) async fn remove_from(
    groups: &Groups,
    group: &Arc<Group>,
    what: PurgeTarget,
) -> Result<PurgeTarget, Failures> {
    let settings = group.settings();
    // Allow time for the read lease of an unreachable node to expire.
    let deadline = || Instant::now() + groups.leases().bound() + settings.purge_timeout * 4;
    let removed = match &what {
        PurgeTarget::Keys(keys) => group.remove(keys.to_vec(), None, deadline()).await.map(|_| what),
        PurgeTarget::Group => group.flush(None, deadline()).await.map(|()| what),
        PurgeTarget::Matching(selector) => match group.remove_matching(selector.clone(), deadline()).await {
            Ok(()) => Ok(what),
            Err(RemoveMatchingError::Remove(error)) => Err(error),
            Err(_) => group.flush(None, deadline()).await.map(|()| PurgeTarget::Group),
        },
    };
    removed
        .map_err(|error| Failures(vec![format!("changes cannot be removed from {}: {error}", settings.name)]))
}
