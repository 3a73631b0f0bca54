//! The payloads of peer requests and responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::answer::Answer;
use crate::caller::{CallerLoader, is_no_getter};
use crate::direct::{PlacementId, RestrictionReport};
use crate::loader::SourceError;
use crate::named::GroupName;
use crate::peer::clients::KeyPositions;
use crate::selector::Selector;

/// See [`crate::peer::Request::Fetch`].
#[derive(Clone, Debug)]
pub struct FetchRequest {
    /// The key.
    pub key: Key,
    /// What else the receiver does.
    pub options: FetchOptions,
}

/// The options of a fetch from a read-through group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchOptions {
    /// The receiver marks the keys before it reads them, so that their writes reach the sender for a while (D2).
    pub mark: bool,
    /// The receiver is asked as a zone replica: it fetches a missing key from the owner instead of loading it.
    pub forward: bool,
}

/// The outcome of a fetch. The sender tries the second owner only after `UnknownGroup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// An entry: a value, or "no such key". The sender must keep no copy if [`Answer::keep`] is false, because the
    /// value is too large or the owner did not keep it.
    Found(Answer),
    /// The loader has returned an error, or was not called because it is overloaded.
    LoadError(SourceError),
    /// The receiver does not know the group, or does not act as the key's zone replica: one of the two nodes has an
    /// older snapshot.
    UnknownGroup,
}

impl FetchOutcome {
    /// True if the owner would load or refresh the key if it were offered a getter.
    #[must_use]
    pub fn needs_getter(&self, early_refresh_percent: u32, now: Instant) -> bool {
        match self {
            FetchOutcome::Found(Answer { entry, keep: true, .. }) => {
                entry.remaining(now).is_some_and(|left| {
                    let ttl = left + now.saturating_duration_since(entry.loaded);
                    left <= ttl / 100 * early_refresh_percent
                })
            }
            FetchOutcome::LoadError(failed) => is_no_getter(&failed.error),
            FetchOutcome::Found(_) | FetchOutcome::UnknownGroup => false,
        }
    }

    pub(super) fn entry_mut(&mut self) -> Option<&mut Entry> {
        if let FetchOutcome::Found(answer) = self { Some(&mut answer.entry) } else { None }
    }
}

/// See [`crate::peer::Request::FetchMany`].
#[derive(Clone, Debug)]
pub struct FetchManyRequest {
    /// The keys, without duplicates.
    pub keys: Vec<Key>,
    /// What else the receiver does.
    pub options: FetchOptions,
}

/// See [`crate::peer::Request::FetchCached`].
#[derive(Clone, Debug)]
pub struct FetchCachedRequest {
    /// The keys.
    pub keys: Vec<Key>,
    /// Those of them that the receiver marks first: see [`FetchOptions::mark`].
    pub marked: Vec<Key>,
    /// The limit for all values together. A transport may lower it.
    pub max_bytes: usize,
}

/// See [`crate::peer::Peers::relay`].
#[derive(Clone, Debug)]
pub struct RelayRequest {
    /// The keys.
    pub fetch: FetchManyRequest,
    /// The getters of this node's clients.
    pub loader: CallerLoader,
    /// The group's setting.
    pub early_refresh_percent: u32,
}

impl RelayRequest {
    /// True if an owner that has answered a plain fetch in this way would load or refresh the key with a getter.
    #[must_use]
    pub fn needs_getter(&self, outcome: &FetchOutcome, now: Instant) -> bool {
        outcome.needs_getter(self.early_refresh_percent, now)
    }
}

/// What a purge drops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PurgeTarget {
    /// These keys.
    Keys(Arc<[Key]>),
    /// Every key of the group.
    Group,
    /// The entries with these tags or key prefixes. Only for read-through groups.
    Matching(Selector),
}

impl PurgeTarget {
    /// A copy that shares no buffer with a message, so that it can be kept for long.
    #[must_use]
    pub fn compact(&self) -> Self {
        match self {
            PurgeTarget::Keys(keys) => PurgeTarget::Keys(keys.iter().map(Key::compact).collect()),
            PurgeTarget::Group => PurgeTarget::Group,
            PurgeTarget::Matching(selector) => {
                let prefixes = selector.prefixes().iter().map(|prefix| Bytes::copy_from_slice(prefix));
                let copy = Selector::new(selector.tags().to_vec(), prefixes.collect());
                copy.map_or_else(|_| self.clone(), PurgeTarget::Matching)
            }
        }
    }

    /// An estimate of the memory that [`PurgeTarget::compact`] allocates.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        // A handle, the count of its references, and the allocator's rounding.
        const OVERHEAD: usize = 72;
        match self {
            PurgeTarget::Keys(keys) => keys.iter().map(|key| key.as_bytes().len() + OVERHEAD).sum(),
            PurgeTarget::Group => 0,
            PurgeTarget::Matching(selector) => {
                let tags = selector.tags().iter().map(String::len);
                tags.chain(selector.prefixes().iter().map(Bytes::len)).map(|bytes| bytes + OVERHEAD).sum()
            }
        }
    }
}

/// See [`crate::peer::Request::Purge`].
#[derive(Clone, Debug)]
pub struct PurgeRequest {
    /// What is dropped.
    pub what: PurgeTarget,
    /// How long the keys' windows stay open at the receiver.
    pub window: Duration,
    /// Results with a lower version of the source are not cached.
    pub source_version: Option<u64>,
    /// The Remove that this purge belongs to.
    pub id: RemoveId,
    /// The round of the Remove.
    pub round: PurgeRound,
    /// True if the purge belongs to a Set, so that a [`StoreRequest`] may follow.
    pub store_follows: bool,
    /// Set for a direct write: the placement in which the receiver is a replica of the keys.
    pub placement: Option<PlacementId>,
    /// To a voter in the first round: the members that the Remove would like to skip.
    pub absent: Option<Absent>,
}

/// Members whose leases have probably expired already (R8).
#[derive(Clone, Debug)]
pub struct Absent {
    /// Their names.
    pub nodes: Arc<[String]>,
    /// For how long a voter fences them. The round must end within this time.
    pub fence_time: Duration,
}

/// The round of a Remove that a purge belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurgeRound {
    /// The only round if all members acknowledge it (R1).
    First,
    /// The round after the leases of the unreachable members have expired. Voters confirm their fences in it (R3).
    Second,
}

/// Identifies a Remove. It is random, so that nodes need not agree on a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RemoveId(pub u64);

/// The answer to a purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeAck {
    /// The boot id of the process that answers, which the transport fills in; 0 if it is unknown.
    pub boot: u64,
    /// What the process has done.
    pub outcome: PurgeOutcome,
}

impl From<PurgeOutcome> for PurgeAck {
    fn from(outcome: PurgeOutcome) -> Self {
        PurgeAck { boot: 0, outcome }
    }
}

/// What a node has done with a purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PurgeOutcome {
    /// It has dropped its own copies.
    Purged(PurgeReport),
    /// It has dropped nothing, because it knows the group by other names.
    UnknownGroup,
}

/// What a node reports after it has purged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeReport {
    /// The key's new generation, if a single key was purged; see [`StoreRequest::generation`].
    pub generation: u64,
    /// Whether its clients still have copies.
    pub clients: ClientCopies,
    /// For a direct write: the keys that other nodes may have. `None` if it cannot tell (D3).
    pub marked: Option<KeyPositions>,
    /// As a voter: the [`Absent`] nodes that it fences, or in the second round those still fenced for this Remove.
    pub fenced: Vec<String>,
}

/// See [`crate::peer::Request::ClientCopies`].
#[derive(Clone, Copy, Debug)]
pub struct ClientCopiesRequest {
    /// The Remove whose purge was answered with [`ClientCopies::Held`].
    pub id: RemoveId,
}

/// Whether the clients of a node may still serve leased copies of what it has purged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCopies {
    /// None does.
    #[default]
    Dropped,
    /// Some may serve these keys, for at most this long.
    Held(Duration, KeyPositions),
    /// If the group lends, those of the node's previous process may, for this long. The node cannot tell before it has
    /// the configuration (N8).
    OfPredecessor(Duration),
}

/// See [`crate::peer::Request::Store`].
#[derive(Clone, Debug)]
pub struct StoreRequest {
    /// The key.
    pub key: Key,
    /// The entry to store.
    pub entry: Item,
    /// The generation that the preceding purge returned. If the key was purged since, the value is not stored.
    pub generation: u64,
    /// True after a direct purge: the receiver refuses the request if the key has been marked since (D3).
    pub is_direct: bool,
}

/// See [`crate::peer::Request::Peek`].
#[derive(Clone, Debug)]
pub struct PeekRequest {
    /// The key.
    pub key: Key,
    /// True if it is for an application's read. The receiver then counts it like a fetch, and as a use of the entry.
    pub is_read: bool,
}

/// See [`crate::peer::Request::PeekMany`].
#[derive(Clone, Debug)]
pub struct PeekManyRequest {
    /// The keys.
    pub keys: Vec<Key>,
}

/// See [`crate::peer::Request::Heartbeat`].
#[derive(Clone, Copy, Debug, Default)]
pub struct HeartbeatRequest {
    /// How far the sender has read the voter's log; `None` if its release reads no logs.
    pub cursor: Option<LogCursor>,
    /// Which keys the sender may have.
    pub report: RestrictionReport,
}

/// A position in the log that a voter keeps of the purges that a node may have missed. The default is in no log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCursor {
    /// The random id of the log. A log never loses a record that was not read, so the same id means no gap.
    pub log: u64,
    /// The number of the last record that was read.
    pub position: u64,
}

/// The next records of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPage {
    /// The records, oldest first.
    pub purges: Vec<LoggedPurge>,
    /// The cursor after them.
    pub end: LogCursor,
    /// The position at the end of the log.
    pub latest: u64,
}

/// A purge that a node may have missed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedPurge {
    /// The group.
    pub group: GroupName,
    /// What is dropped.
    pub what: PurgeTarget,
    /// See [`PurgeRequest::window`].
    pub window: Duration,
    /// See [`PurgeRequest::source_version`].
    pub source_version: Option<u64>,
}

/// A voter's answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// Whether the lease is renewed.
    pub outcome: HeartbeatOutcome,
    /// The voter's uptime by its own clock; `None` if it does not report one.
    pub uptime: Option<Duration>,
    /// With a renewal: the records after the sender's cursor; `None` if the voter keeps no log for the sender.
    pub log: Option<LogPage>,
    /// True if no renewal by this voter to another process of the sender's node can still be valid (N8).
    pub rules_out_predecessor: bool,
    /// With a renewal: it allows direct writes under an active restriction, or the end of one that is being lifted.
    pub confirms_restriction: bool,
}

/// A voter's decision on a lease renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatOutcome {
    /// Renewed for this long, the voter's staleness bound, counted from when the heartbeat was *sent*.
    Granted(Duration),
    /// The sender is fenced by a Remove that could not reach it. The voter's earlier renewal no longer counts.
    Fenced,
    /// The sender's view is older than the voter's: it must adopt the newer one first.
    Behind,
    /// The voter grants no renewal for at least this long: it has just started, or could not adopt the sender's newer
    /// view.
    NotYet(Duration),
}

/// A request to fence or unfence nodes; see [`crate::peer::Request::Fence`].
#[derive(Clone, Debug)]
pub struct FenceRequest {
    /// The Remove that fences the nodes.
    pub id: RemoveId,
    /// The nodes' names.
    pub nodes: Arc<[String]>,
    /// True to unfence the nodes, for this Remove only.
    pub unfence: bool,
}

/// See [`crate::peer::Request::KeyValue`].
#[derive(Clone, Debug)]
pub struct KeyValueRequest {
    /// The message, which only `groupcache-key-value` decodes.
    pub body: Bytes,
    /// True if other calls wait for this one, so that it must not queue behind them.
    pub is_urgent: bool,
}

/// The answer to a [`KeyValueRequest`]. Such a request that is [refused](crate::peer::PeerError::Refused) has had no
/// effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyValueAnswer {
    /// The response.
    Body(Bytes),
    /// The peer has no such group.
    UnknownGroup,
    /// The request was not sent, because no connection could be opened.
    NotConnected,
    /// The same, because the peer's host has refused the connection: no process of the peer is running.
    NotRunning,
}
