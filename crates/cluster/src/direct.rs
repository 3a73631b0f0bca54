//! The terms of direct writes, which go only to a key's replicas. `docs/design/direct-writes.md` has the rules.
//!
//! Skipping a node is safe only if it cannot have the key. So each node promises to cache only the keys of which it is
//! a replica (its *restriction*), and the voters allow direct writes while all nodes have promised that. Two races
//! follow:
//!
//! * **A node ends its promise.** A coordinator starts a direct Remove, the node copies the old value from a replica
//!   that is not purged yet, and the Remove skips it. So the node first reports that it is *lifting* the restriction,
//!   and keeps it until every permission that the voters have given has expired.
//! * **A node wants a hot copy.** It fetches the key, and a direct Remove then skips it. So its fetch first leaves a
//!   *mark* at the replica, which lets it use the value for a limited time (a *grant*). A purge that finds a mark is
//!   broadcast.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::time::Duration;

use crate::view::View;

/// With so few members, each counts as a replica of every key: skipping one would save less than its grants cost.
const MAX_SMALL_CLUSTER: usize = 3;

/// True if every member is a replica of every key, so that a broadcast is a direct write.
#[must_use]
pub fn is_small_cluster(view: &View) -> bool {
    view.snapshot().members().len() <= MAX_SMALL_CLUSTER && view.fleet().is_none()
}

/// A hash of all that decides which nodes are the replicas of a key: the owners, their zones, and the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementId(pub u64);

/// Which keys a node may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Restriction {
    /// Any key.
    #[default]
    None,
    /// Only those for which it is a replica in this placement, or has a grant (D2).
    Active(PlacementId),
    /// The same, but it coordinates no direct writes, and asks that no other node does (D5).
    Lifting(PlacementId),
}

/// A node's restriction, as its heartbeats report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestrictionReport {
    /// The restriction.
    pub restriction: Restriction,
    /// Counts its changes in this process, because heartbeats can overtake each other.
    pub sequence: u64,
}

/// The times of direct writes. All members must have the same, so only tests change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectTiming {
    /// How long a node that is no replica may use the result of a fetch.
    pub grant: Duration,
    /// How long the members and groups must be unchanged before a node restricts itself. It outlasts the marks that
    /// the node's predecessor has lost (D7), and the time in which new owners peek.
    pub stable_after: Duration,
}

impl Default for DirectTiming {
    fn default() -> Self {
        DirectTiming { grant: Duration::from_secs(15), stable_after: Duration::from_secs(60) }
    }
}
