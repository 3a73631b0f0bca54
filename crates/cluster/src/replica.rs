//! The types of fill locks, and the key-value messages of release 0.1.
//!
//! Nodes send none of these messages, and read only the version of a [`Change`]. The types remain because applications
//! can name them.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};

/// A write, as it is sent with the purges of a Set, Remove or Flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The write's version.
    pub number: u64,
    /// The highest version that the coordinator knew while this was its latest write to the key; 0 if omitted. It lets
    /// a node that has forgotten earlier writes tell that it missed no later one.
    pub as_of: u64,
    /// What to do with the keys that the purge names.
    pub step: Step,
    /// For an atomic write, what it was computed from.
    pub basis: Option<Basis>,
    /// True if another node has applied the write, so that atomic writes that are only announced do not block it.
    pub prevails: bool,
}

impl Change {
    /// A step of a non-atomic write, with all optional fields unset.
    #[must_use]
    pub fn new(number: u64, step: Step) -> Self {
        Change { number, as_of: 0, step, basis: None, prevails: false }
    }
}

/// What an atomic write was computed from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Basis {
    /// The version of the key's latest write at that time.
    pub change: u64,
    /// Writes with versions between this one and the atomic write are not reflected in the result, except for `change`.
    pub since: u64,
    /// True if the key was read as missing in an Owned group. A node that has a value then rejects the write.
    pub is_missing: bool,
    /// True if the new value inherits the expiry of the value that was read. A node that has that value keeps its own
    /// expiry time: times are rounded in transit, so a frequently updated counter would expire early.
    pub keeps_expiry: bool,
}

/// A step of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Only announces the write: the node learns its version, and responds with the highest version that it knows.
    Announce,
    /// Stores the entry in place of the current one.
    Store(Item),
    /// In an Owned group: the key's replicas have stored the entry. Removes older entries.
    Stored,
    /// Removes the current entries.
    Remove,
}

/// A request about a key-value group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaQuestion {
    /// Asks whether the node is in sync, and when it last fenced the sender.
    Standing,
    /// A part of the group's entries.
    Part {
        /// A number that identifies the copy; the same for all its parts.
        copy: u64,
        /// The index of the part, from 0 on.
        part: u32,
        /// In an Owned group: the part of its partition that the sender lacks.
        share: Option<WantedShare>,
    },
    /// The receiver's own entry of a key, in an Owned group.
    Read(Key),
    /// The receiver's keys, in an Owned group.
    List(KeyRange),
    /// In an Owned group: the writes that the receiver applied within this time.
    ChangesWithin(Duration),
    /// Requests a missing key's value or its fill lock.
    Turn(Key),
    /// Requests a key's update lock.
    UpdateTurn(Key),
    /// Delivers the value for a fill lock.
    Fill(Filling),
    /// Extends a fill lock, because the caller is still computing the value.
    Extend {
        /// The key.
        key: Key,
        /// The lock's token.
        token: Bytes,
    },
    /// These writes have reached every node, so no node needs to complete them.
    Finished(Vec<u64>),
}

/// Selects the entries of the sender's partition that it does not have yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedShare {
    /// A hash of the Active members. A receiver with other ones does not answer.
    pub ring: u64,
    /// The Active members of the previous ring, if the sender has its complete partition of that ring.
    pub former_ring: Vec<String>,
}

/// Selects keys in the order of their hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The lowest hash.
    pub from: u64,
    /// The maximum number of keys.
    pub limit: usize,
    /// Only keys that begin with one of these.
    pub prefixes: Vec<Bytes>,
}

/// The latest writes on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentChanges {
    /// For each write, the XXH64 of its key and its version.
    pub keys: Vec<(u64, u64)>,
    /// The version of the last Flush.
    pub flushed: u64,
    /// The highest version that the node knows.
    pub highest: u64,
    /// True if the node is in sync: it has missed no write.
    pub is_whole: bool,
}

/// The result of reading a key on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The key's value, if the node has one, with the version of its write.
    pub entry: Option<Item>,
    /// The basis for an atomic write that is computed from this read.
    pub basis: Basis,
    /// True if no other node needs to be asked for a missing value.
    pub is_certain: bool,
}

impl Reading {
    /// True if no other node needs to be asked.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.entry.is_some() || self.is_certain
    }

    /// Of two readings of a key the one with the higher rank counts: any value, and the latest.
    #[must_use]
    pub fn rank(&self) -> (Option<u64>, u64) {
        (self.entry.as_ref().and_then(|entry| entry.source_version), self.basis.change)
    }
}

/// The value for a fill lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filling {
    /// The key.
    pub key: Key,
    /// The lock's token.
    pub token: Bytes,
    /// The value, or "no such key"; `None` releases the fill or update lock.
    pub outcome: Option<Outcome>,
    /// How long the value may be used; the group's TTL applies if it is shorter.
    pub ttl: Option<Duration>,
}

/// The answer to a [`ReplicaQuestion`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaAnswer {
    /// See [`ReplicaQuestion::Standing`].
    Standing(Standing),
    /// See [`ReplicaQuestion::Part`].
    Part(Part),
    /// See [`ReplicaQuestion::Read`].
    Reading(Reading),
    /// See [`ReplicaQuestion::ChangesWithin`].
    Changes(RecentChanges),
    /// See [`ReplicaQuestion::List`].
    Listed {
        /// The first keys.
        keys: Vec<Key>,
        /// True if further keys may follow.
        has_more: bool,
    },
    /// The key's entry, or "no such key".
    Entry(Entry),
    /// The sender has acquired the fill or update lock.
    Turn(Turn),
    /// The request was carried out.
    Done,
    /// The token does not belong to this key.
    Foreign,
    /// The token has expired, or another caller still holds the lock.
    Lapsed,
    /// The value was not stored, for this reason.
    Failed(String),
    /// The node cannot answer because it is not in sync.
    NotWhole,
}

/// A node's sync status, and what it knows about the sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// True if it is in sync and may serve.
    pub whole: bool,
    /// True if it has been in sync at some time since its process started.
    pub remembers: bool,
    /// How long its process has been running.
    pub uptime: Duration,
    /// How long ago it last fenced the sender; `None`: never.
    pub barred: Option<Duration>,
    /// The highest write version that it knows.
    pub highest: u64,
    /// The number of entries in its main cache.
    pub entries: u64,
    /// In an Owned group: the [`WantedShare::ring`] for which its partition is complete.
    pub complete_for: Option<u64>,
}

/// A part of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// How many parts the copy has.
    pub parts: u32,
    /// The highest write version that the node knows.
    pub highest: u64,
    /// Keys and entries. Each entry has the version of its write.
    pub entries: Vec<(Key, Item)>,
}

/// A fill lock: one caller fills a missing key while all others wait for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The token to send with the value.
    pub token: Bytes,
    /// The lock expires after this time, unless it is extended.
    pub lapses: Duration,
}
