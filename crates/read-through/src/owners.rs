//! Which nodes are asked for a key.

use groupcache_cluster::view::{Place, View};
use groupcache_store::value::Key;

/// True if this node owns the key, or no member does.
pub(crate) fn is_mine(view: &View, key: &Key) -> bool {
    !is_of_peer(view, key.as_bytes())
}

/// True if another member owns the key.
pub(crate) fn is_of_peer(view: &View, key: &[u8]) -> bool {
    matches!(view.owner(key), Some(Place::Peer(_)))
}

/// True if the member of that name owns the key.
pub(crate) fn is_owner(view: &View, name: &str, key: &[u8]) -> bool {
    match view.owner(key) {
        Some(Place::Me) => view.me() == name,
        Some(Place::Peer(member)) => member.name == name,
        None => false,
    }
}

/// Whether a peer's Get may be fetched from the key's owner (K6).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Forwarding {
    Never,
    /// The peer has asked this node as the key's zone replica.
    ToOwner,
}
