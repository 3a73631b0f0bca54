//! What the replicas hold beyond what callers see.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::explanation::NotCached;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::linearizable::callers::TIMEOUT;
use crate::linearizable::cluster::Cluster;

/// Each of these values takes a message of its own.
const LARGE_VALUES: usize = 200;
const LARGE_BYTES: usize = 25 << 10;

/// Stores values that make a migration take many round trips, so that calls and faults overlap with it.
pub(super) fn store_large_values(cluster: &Cluster) {
    let value = Bytes::from(vec![0; LARGE_BYTES]);
    for (index, node) in cluster.open_nodes().into_iter().cycle().take(LARGE_VALUES).enumerate() {
        let key = Key::new(format!("large-{index}"), usize::MAX).expect("a valid key");
        let value = value.clone();
        cluster.spawn(node, |node| async move {
            let Some(group) = node.group() else { return };
            let deadline = Instant::now() + Duration::from_millis(TIMEOUT);
            // A fault may fail a few, and nothing reads them.
            let _ = group.set(key, value, deadline).await;
        });
    }
}

/// Describes a key on which the nodes of an idle, healthy cluster disagree. Callers would see that only after further
/// failures.
pub(super) fn disagreement(cluster: &Cluster, mut keys: impl Iterator<Item = Key>) -> Option<String> {
    keys.find_map(|key| {
        let mut holders = Vec::new();
        let mut entries = Vec::new();
        let mut lacking = Vec::new();
        for index in cluster.open_nodes() {
            let explanation = cluster.inspect(index, |node| Some(node.group()?.explain(&key)))??;
            if let Some(entry) = explanation.copy {
                holders.push(index);
                entries.push(entry);
            } else if explanation.not_cached == Some(NotCached::NotSet) {
                lacking.push(index);
            }
        }
        let first = entries.first()?;
        if entries.iter().any(|entry| entry.outcome != first.outcome) {
            return Some(format!("the nodes {holders:?} have different values of {key:?} after recovery"));
        }
        // An entry with a TTL does not expire everywhere at once.
        let is_missing = first.expires.is_none() && !lacking.is_empty();
        is_missing.then(|| {
            format!("the nodes {holders:?} have {key:?} after recovery, but its replicas {lacking:?} do not")
        })
    })
}
