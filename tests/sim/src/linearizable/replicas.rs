//! What the replicas hold beyond what callers see.

use std::time::Duration;

use bytes::Bytes;
use groupcache_group::value::Key;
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
            let _ = group.set(key, value, None, None, deadline).await;
        });
    }
}

/// Describes a key of which the nodes of an idle, healthy cluster hold different values. Callers would see that only
/// after further failures.
pub(super) fn disagreement(cluster: &Cluster, mut keys: impl Iterator<Item = Key>) -> Option<String> {
    keys.find_map(|key| {
        let held_by = |index: usize| {
            let entry = cluster.inspect(index, |node| node.group()?.explain(&key).copy)??;
            Some((index, entry.outcome))
        };
        let values: Vec<_> = cluster.open_nodes().into_iter().filter_map(held_by).collect();
        let differ = values.iter().any(|(_, value)| *value != values[0].1);
        differ.then(|| format!("the replicas of {key:?} differ after recovery: {values:?}"))
    })
}
