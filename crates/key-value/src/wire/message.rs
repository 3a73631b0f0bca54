//! The messages between the nodes of a key-value group.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::Update;
use groupcache_ring::Version;
use groupcache_store::cache::Size;
use groupcache_store::value::Key;
use serde::{Deserialize, Serialize};

use crate::layout::{Epoch, Instance, Layout, Shortage};

use crate::results::Summary;
use crate::wire::codec::{self, UpdateFields};
use crate::wire::command::{CallId, Command, Hint, Reply, Value};
use crate::wire::memory::MemoryMessage;
use crate::wire::trailer::{self, Extended};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks for the [`Status`]. The sender has the layout of this epoch already.
    Poll(Option<Epoch>),
    /// Asks the coordinator to poll the members.
    Wake,
    /// Starts a round: the receiver stops accepting writes, and answers with its [`Status`].
    Prepare(Epoch, Preparation),
    Install(#[serde(with = "trailer")] Layout),
    /// All participants have installed the layout.
    Activate(Epoch),
    Abort(Epoch),
    Forward(Forward),
    /// Asks whether the caller of a command still waits.
    Confirm(CallId),
    /// Asks the caller of [`Command::Update`] what to do with this entry, which has this version.
    Decide(CallId, Option<Value>, u64),
    Replicate(Batch),
    /// Asks a backup to confirm that it has not received this call from a primary that has failed since.
    Missed {
        id: CallId,
        primary: Instance,
        sent_in: Epoch,
        known: Epoch,
    },
    /// Reads a key, and asks to keep a hot copy.
    Borrow(Epoch, #[serde(with = "codec")] Key),
    List(Epoch, KeyRange),
    ForwardWith(Forward, Hint),
    /// Reads a key without its value.
    Summarize(#[serde(with = "codec")] Key),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Yes,
    No,
    Status(#[serde(with = "trailer")] Box<Status>),
    Forwarded(Forwarded),
    Decision(#[serde(with = "UpdateFields")] Update),
    /// `is_lent`: the primary invalidates the copy before it commits the next write.
    Borrowed {
        value: Borrowed,
        is_lent: bool,
    },
    Listed(KeyPage),
    /// The receiver of a batch cannot apply a [`Record::Amend`].
    LacksPrefix,
    Summary(Option<Summary>),
}

impl Request {
    /// True if other calls wait for this one, so that it must not queue behind them.
    pub(crate) fn is_urgent(&self) -> bool {
        !matches!(
            self,
            Request::Forward(_)
                | Request::ForwardWith(..)
                | Request::Summarize(_)
                | Request::Borrow(..)
                | Request::List(..)
        )
    }
}

/// What a node waits for before it answers [`Request::Prepare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Preparation {
    Nothing,
    /// The commit of its writes, because primaries are about to change.
    Drain,
    /// Unused. It keeps its position in the encoding.
    Switch,
}

/// What a node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) instance: Instance,
    /// How long the instance has been a member that may keep entries.
    pub(crate) member_for: Option<Duration>,
    /// The group's clock in this process, in microseconds.
    pub(crate) clock: u64,
    #[serde(with = "codec")]
    pub(crate) view: Version,
    /// A hash of the members and the staleness bound. It differs at the same version only between static lists.
    pub(crate) roster: u64,
    pub(crate) promised: Epoch,
    pub(crate) is_in_round: bool,
    pub(crate) active: Option<Held>,
    /// True if its lease has not expired since the round of that layout.
    pub(crate) is_confirmed: bool,
    /// A layout that is installed, but not known to be active.
    pub(crate) pending: Option<Held>,
    /// Those two layouts, unless the sender has them.
    pub(crate) layouts: Vec<Layout>,
    /// False once its lease has expired, or before it has one.
    pub(crate) has_lease: bool,
    /// True if it also has the renewals for its current membership, and is not fenced.
    pub(crate) serves: bool,
    /// How long it has been with, or without, a lease.
    pub(crate) lease_age: Duration,
    pub(crate) is_released: bool,
    pub(crate) is_leaving: bool,
    pub(crate) listens: bool,
    /// True if the targets of the migration have all entries of which it is the primary.
    pub(crate) has_transferred: bool,
    pub(crate) is_drained: bool,
    /// The members that have not answered its last polls.
    pub(crate) unreachable: Vec<String>,
    pub(crate) machine: String,
    pub(crate) entries: u64,
    /// Always 0. It keeps its position in the encoding.
    pub(crate) reserved: u32,
    pub(crate) memory: MemoryStatus,
}

/// What planning needs to know about a node's memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemoryStatus {
    #[serde(with = "codec")]
    pub(crate) used: Size,
    #[serde(with = "codec")]
    pub(crate) limit: Size,
    /// The group's number of copies; `None` if it is Replicated.
    pub(crate) copies: Option<usize>,
    pub(crate) may_evict: bool,
    /// True if a target of the migration has had no memory for an entry of this node.
    pub(crate) is_migration_stalled: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LayoutTrailer {
    shortage: Option<Shortage>,
}

impl Extended for Box<Status> {
    /// One for each layout. None is absent, but the option keeps its byte in the encoding.
    type Trailer = Vec<Option<LayoutTrailer>>;

    fn trailer(&self) -> Self::Trailer {
        self.layouts.iter().map(|layout| Some(layout.trailer())).collect()
    }

    fn extend(&mut self, trailers: Self::Trailer) {
        for (layout, trailer) in self.layouts.iter_mut().zip(trailers) {
            layout.shortage = trailer.and_then(|trailer| trailer.shortage);
        }
    }
}

impl Extended for Layout {
    type Trailer = LayoutTrailer;

    fn trailer(&self) -> LayoutTrailer {
        LayoutTrailer { shortage: self.shortage }
    }

    fn extend(&mut self, trailer: LayoutTrailer) {
        self.shortage = trailer.shortage;
    }
}

impl Status {
    /// True if the node's active layout has this epoch.
    pub(crate) fn has_activated(&self, epoch: Epoch) -> bool {
        self.active.is_some_and(|active| active.epoch == epoch)
    }
}

/// A layout that a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) epoch: Epoch,
    /// For how long others could have gone on without the node: zero while its lease is unbroken. `None`: unknown.
    pub(crate) gap: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Forward {
    pub(crate) epoch: Epoch,
    pub(crate) id: CallId,
    /// A time on the primary's clock that is not later than the sending of this message.
    pub(crate) sent: u64,
    #[serde(with = "codec")]
    pub(crate) key: Key,
    pub(crate) command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Forwarded {
    pub(crate) reply: Reply,
    pub(crate) clock: u64,
    /// True if the key was written.
    pub(crate) has_written: bool,
}

/// A part of the stream from a primary to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) epoch: Epoch,
    pub(crate) sender: Instance,
    /// The position of the first record in the stream.
    pub(crate) first: u64,
    /// The sender's writes with lower numbers have reached all their recipients.
    pub(crate) delivered: u64,
    pub(crate) records: Vec<Record>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// Stores a value, or removes the key.
    Write {
        #[serde(with = "codec")]
        key: Key,
        value: Option<Value>,
        call: Option<CallId>,
        /// The write's number, if it has other recipients, which may miss it.
        shared: Option<u64>,
    },
    /// Stores an entry for a migration.
    Copy(#[serde(with = "codec")] Key, Value),
    /// Drops a hot copy.
    Invalidate(#[serde(with = "codec")] Key),
    /// Tells a listener of a committed write. `None`: it has missed some.
    Notice(#[serde(with = "codec")] Option<Key>, Option<CallId>),
    /// A [`Record::Write`] whose value starts with the key's former one (O9).
    Amend {
        #[serde(with = "codec")]
        key: Key,
        prefix: Prefix,
        /// The new value without that part.
        suffix: Value,
        call: Option<CallId>,
        shared: Option<u64>,
    },
    /// [`Record::Copy`] with the ticks since the last use.
    CopyWithUse(#[serde(with = "codec")] Key, Value, u32),
    Memory(MemoryMessage),
}

/// Identifies a value that the receiver should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Prefix {
    pub(crate) bytes: usize,
    pub(crate) hash: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Borrowed {
    Value(Value),
    Missing,
    /// The value is large, and must be fetched.
    TooLarge,
}

/// Selects keys in the order of their hashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRange {
    pub(crate) from: u64,
    pub(crate) limit: usize,
    #[serde(with = "codec")]
    pub(crate) prefixes: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyPage {
    #[serde(with = "codec")]
    pub(crate) keys: Vec<Key>,
    pub(crate) has_more: bool,
}

#[cfg(test)]
mod tests;
