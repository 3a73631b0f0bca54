//! Which nodes are asked for a key.

use groupcache_cluster::view::{Place, View};
use groupcache_store::value::Key;

/// How many owners of a key are tried before loading it locally. All nodes share the second owner's load; trying a
/// third would only add latency.
pub(crate) const OWNERS_ASKED: usize = 2;

/// True if this node owns the key, or no member does.
pub(crate) fn is_mine(view: &View, key: &Key) -> bool {
    !matches!(view.owner(key.as_bytes()), Some(Place::Peer(_)))
}

/// True if the member of that name owns the key.
pub(crate) fn is_owner(view: &View, name: &str, key: &[u8]) -> bool {
    match view.owner(key) {
        Some(Place::Me) => view.me() == name,
        Some(Place::Peer(member)) => member.name == name,
        None => false,
    }
}

/// True if peers ask this node for the key: as its owner, or as its second owner while the owner is unreachable. What
/// it loads for them is then the cluster's only copy, and stays useful after the ring changes.
pub(crate) fn is_asked_by_peers(view: &View, key: &Key) -> bool {
    is_mine(view, key) || view.ranked(key.as_bytes(), OWNERS_ASKED).contains(&Place::Me)
}
