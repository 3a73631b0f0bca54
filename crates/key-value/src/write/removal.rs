//! Removes the keys of one call, each by a command of its own.

use futures::{StreamExt, stream};
use groupcache_cluster::explanation::FailedRemove;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::stats::Count;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_store::value::Key;

use crate::node::Node;
use crate::results::Removed;
use crate::wire::command::{Command, Reply};
use crate::write::forward::{self, Failure};

/// Commands of one call with many keys that are in flight at a time.
pub(crate) const CONCURRENT_KEYS: usize = 64;

pub(crate) async fn remove_one(
    node: &Node,
    key: &Key,
    deadlines: WriteDeadlines,
) -> Result<Removed, RemoveError> {
    match forward::run(node, key, &Command::Remove, None, deadlines).await {
        Ok(reply) => Ok(Removed { existed: existed(&reply), skipped: Vec::new() }),
        Err(failure) => Err(failure.into_error(node, key)),
    }
}

pub(crate) async fn remove_many(
    node: &Node,
    keys: &[Key],
    deadlines: WriteDeadlines,
) -> Result<Removed, RemoveError> {
    let commands = stream::iter(0..keys.len()).map(|at| async move {
        (at, forward::run(node, &keys[at], &Command::Remove, None, deadlines).await)
    });
    let mut replies = commands.buffer_unordered(CONCURRENT_KEYS);
    let mut removed = Removed::default();
    while let Some((at, reply)) = replies.next().await {
        match reply {
            Ok(reply) => removed.existed += existed(&reply),
            // An error would say that nothing was changed, and the client would remove the other keys a second time.
            Err(failure @ (Failure::Expired | Failure::NotReady)) if deadlines.attempt.is_some() => {
                removed.skipped.push(at);
                if removed.skipped.len() == keys.len() {
                    return Err(failure.into_error(node, &keys[at]));
                }
            }
            Err(failure) => return Err(failure.into_error(node, &keys[at])),
        }
    }
    Ok(removed)
}

/// 1 if the key had a value, otherwise 0.
pub(crate) fn existed(reply: &Reply) -> usize {
    matches!(reply, Reply::Existed(true)).into()
}

/// Counts a Remove whose first key is `key`, or a Flush. An attempt that has only expired does not count.
pub(crate) fn count<T>(
    node: &Node,
    key: Option<&Key>,
    result: Result<T, RemoveError>,
    deadlines: WriteDeadlines,
) -> Result<T, RemoveError> {
    match &result {
        Ok(_) => node.table.counters.add(Count::Removes),
        Err(error) if deadlines.is_expiry(error, node.now()) => {}
        Err(error) => {
            node.table.counters.add(Count::RemovesPartial);
            let failed = FailedRemove::new(node.now(), key.map(Key::compact), error.to_string());
            node.activity.with_notes(|notes| notes.failed_remove = Some(failed));
        }
    }
    result
}
