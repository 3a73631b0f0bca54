//! Messages between nodes about a group without a loader.
//!
//! The values of such a group exist nowhere else. So a node must not miss a change, and changes must have the same
//! result everywhere: each change has a number, and the one with the highest number wins at every node (W1).
//! `crate::rules` lists all rules.

use std::time::Duration;

use bytes::Bytes;
use groupcache_store::value::{Entry, Key, Outcome};

/// A change, as it is sent with the purges of a Set, Remove or Flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The change's number.
    pub number: u64,
    /// The highest number that the coordinator knew while this was its latest change of the key; 0 if it does not say.
    /// A node that has forgotten earlier changes can then tell that it missed no later one.
    pub as_of: u64,
    /// What to do with the keys that the purge names.
    pub step: Step,
    /// Only of an atomic change: what it was computed from (W8).
    pub basis: Option<Basis>,
    /// True if another node has made the change, so that atomic changes which are only announced do not hinder it (W9).
    pub prevails: bool,
}

impl Change {
    /// A step of a change that is not atomic, and that says nothing more.
    #[must_use]
    pub fn new(number: u64, step: Step) -> Self {
        Change { number, as_of: 0, step, basis: None, prevails: false }
    }
}

/// What an atomic change was computed from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Basis {
    /// The number of the key's latest change at that time.
    pub change: u64,
    /// Changes with numbers between this one and the atomic change are not contained in the result, except `change`.
    pub since: u64,
    /// True if the key was read as missing in an Owned group. A node that has a value then refuses the change (S5).
    pub is_missing: bool,
    /// True if the new value expires when the one that was read does. A node that has that one keeps its own time:
    /// times are rounded on their way, and a number that changes often would expire early.
    pub keeps_expiry: bool,
}

/// A step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Only announces the change: the node learns its number, and answers with the highest number that it knows (W2).
    Announce,
    /// Stores the entry in place of the present one.
    Store(Entry),
    /// In an Owned group: the key's holders have stored the entry. Removes older ones (S1).
    Stored,
    /// Removes the present entries.
    Remove,
}

/// A question about a group without a loader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaQuestion {
    /// Whether the node holds the whole group, and when it last barred the sender.
    Standing,
    /// A part of the group's entries.
    Part {
        /// A number that identifies the copy; the same for all its parts.
        copy: u64,
        /// The index of the part, from 0 on.
        part: u32,
        /// In an Owned group: the entries that the sender lacks.
        share: Option<WantedShare>,
    },
    /// The receiver's own entry of a key, in an Owned group.
    Read(Key),
    /// The receiver's keys, in an Owned group.
    List(KeyRange),
    /// The changes that were made at the receiver within this time, in an Owned group.
    ChangesWithin(Duration),
    /// The value of a missing key, or the turn to fill it in.
    Turn(Key),
    /// The turn to update a key.
    UpdateTurn(Key),
    /// The value for a turn.
    Fill(Filling),
    /// The caller still computes the value for its turn, which begins anew.
    Extend {
        /// The key.
        key: Key,
        /// The token that came with the turn.
        token: Bytes,
    },
    /// These changes are at every node, so no node has to complete them.
    Finished(Vec<u64>),
}

/// Selects the entries that the sender has to hold, and does not have yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedShare {
    /// A hash of the Active members. A receiver with other ones does not answer.
    pub ring: u64,
    /// The Active members of the ring before, if the sender has all entries that it had to hold there.
    pub former_ring: Vec<String>,
}

/// Selects keys in the order of their hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The lowest hash.
    pub from: u64,
    /// The most keys.
    pub limit: usize,
    /// Only keys that begin with one of these.
    pub prefixes: Vec<Bytes>,
}

/// The latest changes at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentChanges {
    /// For each change, the XXH64 of its key and its number.
    pub keys: Vec<(u64, u64)>,
    /// The number of the last Flush.
    pub flushed: u64,
    /// The highest number that the node knows.
    pub highest: u64,
    /// True if the node has missed no change.
    pub is_whole: bool,
}

/// What one node has of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The key's value, if the node has one. Its version is the number of its change.
    pub entry: Option<Entry>,
    /// For an atomic change that is computed from this.
    pub basis: Basis,
    /// True if no other node needs to be asked for a missing value (S2).
    pub is_certain: bool,
}

/// The value for a turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filling {
    /// The key.
    pub key: Key,
    /// The token that came with the turn.
    pub token: Bytes,
    /// The value, or "no such key"; `None` gives the turn up, also one to update a key.
    pub outcome: Option<Outcome>,
    /// How long the value may be used; the group's ttl applies if it is shorter.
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
    /// The sender has the turn to fill the key in, or to update it.
    Turn(Turn),
    /// The request was carried out.
    Done,
    /// The token does not belong to this key.
    Foreign,
    /// The token has expired; or another caller still has the turn.
    Lapsed,
    /// The value was not stored, for this reason.
    Failed(String),
    /// The node does not hold the whole group now, so it cannot answer.
    NotWhole,
}

/// Whether a node holds a whole group, and what it knows of the sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// True if it holds the whole group and may serve it.
    pub whole: bool,
    /// True if it has held the whole group since its process began.
    pub remembers: bool,
    /// How long its process has been running.
    pub uptime: Duration,
    /// How long ago it last barred the sender; `None`: never.
    pub barred: Option<Duration>,
    /// The highest number of a change that it knows.
    pub highest: u64,
    /// The number of entries in its main cache.
    pub entries: u64,
    /// In an Owned group: the [`WantedShare::ring`] for which it has all entries of its share.
    pub complete_for: Option<u64>,
}

/// A part of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// How many parts the copy has.
    pub parts: u32,
    /// The highest number of a change that the node knows.
    pub highest: u64,
    /// Keys and entries; each entry's version is the number of its change.
    pub entries: Vec<(Key, Entry)>,
}

/// One caller's turn to fill a key in, while all others wait for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The token to send with the value.
    pub token: Bytes,
    /// After this time another caller gets the turn, unless this one extends it.
    pub lapses: Duration,
}
