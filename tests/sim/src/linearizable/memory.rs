//! The limits of a full group, and the checks of its memory.

use groupcache_cluster::settings::Eviction;

use crate::linearizable::cluster::Cluster;
use crate::plan::FullGroup;

/// The number of keys that keep the group full. Even the largest cluster has no room for all.
pub(super) const PAGES: usize = 256;

/// The size of the largest page.
pub(super) const PAGE_BYTES: usize = 24 << 10;

/// This many of the largest pages fit into any one node.
pub(super) const PAGES_THAT_FIT: usize = 8;

const OVERDRAFT_BYTES: u64 = 1 << 20;
const OVERDRAFT_KEYS: u64 = 1024;

/// A node holds about 30 pages. The seed selects the limit that it reaches first.
pub(super) fn limits(seed: u64, eviction: Eviction) -> FullGroup {
    if seed % 16 < 8 {
        FullGroup { max_bytes: 512 << 10, max_keys: None, eviction }
    } else {
        FullGroup { max_bytes: 4 << 20, max_keys: Some(48), eviction }
    }
}

/// The limits with what a migration may add to them. That also covers the writes that are pending in a round.
pub(super) fn with_overdraft(limits: FullGroup) -> FullGroup {
    let max_keys = limits.max_keys.map(|max_keys| max_keys + OVERDRAFT_KEYS);
    FullGroup { max_bytes: limits.max_bytes + OVERDRAFT_BYTES, max_keys, ..limits }
}

/// Describes a node that holds more than its limits allow.
pub(super) fn excess(cluster: &Cluster, limits: FullGroup) -> Option<String> {
    cluster.open_nodes().into_iter().find_map(|index| {
        let sizes = cluster.inspect(index, |node| Some(node.group()?.sizes()))??;
        let exceeds = sizes.main_bytes + sizes.hot_bytes > limits.max_bytes
            || limits.max_keys.is_some_and(|max_keys| sizes.main_entries + sizes.hot_entries > max_keys);
        exceeds.then(|| format!("n{index} exceeds {limits:?}: {sizes:?}"))
    })
}

/// The evictions that the running processes have counted.
pub(super) fn evictions(cluster: &Cluster) -> u64 {
    let of_node = |index| cluster.inspect(index, |node| Some(node.group()?.stats().evictions))?;
    cluster.open_nodes().into_iter().filter_map(of_node).sum()
}
