//! What a node tells a client about its lease and its copies. `lending.proto` has the rules for clients.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PurgeTarget;

/// The longest lease that a node of 0.8 grants, and so what a process assumes for its predecessor (N8).
pub const MAX_LEASE: Duration = Duration::from_secs(4);

/// The length of a lease, which is what a dead client can cost a write. Its expiry costs no copies.
pub const RESUMABLE_LEASE: Duration = Duration::from_millis(900);

/// The memory of a key, tag or prefix in an invalidation, beside its bytes.
const ITEM_BYTES: usize = 48;

/// The permission to keep a copy of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loan {
    /// Invalidations with a higher sequence apply to the copy.
    pub sequence: u64,
    /// How long the copy may be served, at least a millisecond; `None`: it does not expire.
    pub ttl: Option<Duration>,
}

/// The answer to a heartbeat. Both times count from when the client sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// How long the lease is valid; zero if it is refused.
    pub lease: Duration,
    /// When to send the next heartbeat.
    pub next_heartbeat: Duration,
}

/// Tells a client to drop copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalidation {
    /// Its place among the node's invalidations and loans.
    pub sequence: u64,
    /// The copies to drop.
    pub copies: Copies,
}

/// The copies that an invalidation covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Copies {
    /// Those that a purge has dropped on the node.
    Purged {
        /// The name or alias that the client uses for the group.
        group: Arc<str>,
        /// The entries of that group.
        what: PurgeTarget,
    },
    /// A recall: those of all groups whose loans have a lower sequence than this.
    Below(u64),
}

impl Invalidation {
    /// A recall of all earlier loans.
    pub(super) fn of_everything(sequence: u64) -> Self {
        Invalidation { sequence, copies: Copies::Below(sequence) }
    }

    /// Its memory, if it shared none with others.
    pub(super) fn bytes(&self) -> usize {
        let items: usize = match &self.copies {
            Copies::Purged { what: PurgeTarget::Keys(keys), .. } => {
                keys.iter().map(|key| ITEM_BYTES + key.as_bytes().len()).sum()
            }
            Copies::Purged { what: PurgeTarget::Matching(selector), .. } => {
                let tags = selector.tags().iter().map(|tag| ITEM_BYTES + tag.len());
                tags.chain(selector.prefixes().iter().map(|prefix| ITEM_BYTES + prefix.len())).sum()
            }
            Copies::Purged { what: PurgeTarget::Group, .. } | Copies::Below(_) => 0,
        };
        size_of::<Self>() + items
    }
}

/// The next message to a client, which handles the invalidations first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notices {
    /// In the order of their sequences.
    pub invalidations: Vec<Invalidation>,
    /// The answer to the last heartbeat.
    pub renewal: Option<Renewal>,
}
