//! The payloads of peer requests and responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::answer::Served;
use crate::caller::{CallerLoader, is_no_getter};
use crate::loader::SourceError;
use crate::replica::Change;
use crate::selector::Selector;

/// See [`crate::peer::Request::Fetch`].
#[derive(Clone, Debug)]
pub struct FetchRequest {
    /// The key.
    pub key: Key,
}

/// The outcome of a fetch. The sender tries the second owner only after `UnknownGroup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// An entry: a value, or "no such key". The sender must keep no copy if [`Served::keep`] is false, because the
    /// value is too large or the owner did not keep it.
    Found(Served),
    /// The loader has returned an error, or was not called because it is overloaded.
    LoadError(SourceError),
    /// The owner does not know the group: one of the two nodes has an older configuration.
    UnknownGroup,
}

impl FetchOutcome {
    pub(super) fn entry_mut(&mut self) -> Option<&mut Entry> {
        if let FetchOutcome::Found(answer) = self { Some(&mut answer.entry) } else { None }
    }
}

/// See [`crate::peer::Request::FetchMany`].
#[derive(Clone, Debug)]
pub struct FetchManyRequest {
    /// The keys, without duplicates.
    pub keys: Vec<Key>,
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
        match outcome {
            FetchOutcome::Found(Served { entry, keep: true, .. }) => {
                entry.remaining(now).is_some_and(|left| {
                    let ttl = left + now.saturating_duration_since(entry.loaded);
                    left <= ttl / 100 * self.early_refresh_percent
                })
            }
            FetchOutcome::LoadError(failed) => is_no_getter(&failed.error),
            FetchOutcome::Found(_) | FetchOutcome::UnknownGroup => false,
        }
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
    /// The round of the Remove, 1 or 2. In round 2 a voter also confirms which nodes it fences for the Remove.
    pub round: u32,
    /// True if the purge belongs to a Set, so that a [`StoreRequest`] may follow.
    pub store_follows: bool,
    /// Set if this is no purge, but a key-value write in the protocol of release 0.1.
    pub change: Option<Change>,
}

impl PurgeRequest {
    /// The round that follows all purges.
    const CLIENTS_ROUND: u32 = 3;

    /// Purges nothing, but asks again about the [`ClientCopies`] of a Remove.
    #[must_use]
    pub fn about_clients(id: RemoveId) -> Self {
        PurgeRequest {
            what: PurgeTarget::Keys(Arc::default()),
            window: Duration::ZERO,
            source_version: None,
            id,
            round: Self::CLIENTS_ROUND,
            store_follows: false,
            change: None,
        }
    }

    /// True for the result of [`PurgeRequest::about_clients`].
    #[must_use]
    pub fn is_about_clients(&self) -> bool {
        self.round == Self::CLIENTS_ROUND && matches!(&self.what, PurgeTarget::Keys(keys) if keys.is_empty())
    }
}

/// Identifies a Remove. It is random, so that nodes need not agree on a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RemoveId(pub u64);

/// The acknowledgement of a purge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeAck {
    /// The boot id of the process that acknowledges, which the transport fills in; 0 if it is unknown.
    pub boot: u64,
    /// In round 2: the nodes that the peer, as a voter, still fences for this Remove.
    pub barred: Vec<String>,
    /// The key's new generation, if a single key was purged; see [`StoreRequest::generation`].
    pub generation: u64,
    /// For a write ([`Change`]): the highest version that the peer knows; 0 if it did not apply the write.
    pub highest: u64,
    /// True if the peer rejected the purge because it knows the group by other names, or if its clients
    /// [still hold copies](PurgeAck::with_client_copies).
    pub refused: bool,
    /// True if the peer's release supports atomic operations.
    pub checks_basis: bool,
    /// True if the peer's release supports [`PurgeTarget::Matching`]. An older one acknowledges it, but drops nothing.
    pub knows_tags: bool,
    /// For a value in an Owned key-value group: true if the peer counts as one of its replicas.
    pub holds: bool,
    /// True if the peer applied the write as the latest one for its keys.
    pub is_latest: bool,
}

/// Whether the clients of a node may still serve leased copies of what it has purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCopies {
    /// None does.
    Dropped,
    /// Some may, for at most this long.
    Held(Duration),
    /// If the group lends, those of the node's previous process may, for this long. The node cannot tell before it has
    /// the configuration (N8).
    OfPredecessor(Duration),
}

impl PurgeAck {
    /// Adds the state of the clients, in fields that otherwise only the writes of release 0.1 use. A release without
    /// lending takes held copies for a refusal, so its Remove tries again or fences the node, which covers the clients.
    #[must_use]
    pub fn with_client_copies(self, copies: ClientCopies) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis() + 1).unwrap_or(u64::MAX);
        match copies {
            ClientCopies::Dropped => self,
            ClientCopies::Held(time) => {
                PurgeAck { refused: true, holds: true, highest: millis(time), ..self }
            }
            ClientCopies::OfPredecessor(time) => PurgeAck { highest: millis(time), ..self },
        }
    }

    /// The inverse of [`PurgeAck::with_client_copies`].
    #[must_use]
    pub fn client_copies(&self) -> ClientCopies {
        match Duration::from_millis(self.highest) {
            Duration::ZERO => ClientCopies::Dropped,
            time if self.holds => ClientCopies::Held(time),
            time => ClientCopies::OfPredecessor(time),
        }
    }

    /// True if the peer has dropped its own copies, whatever its clients do.
    #[must_use]
    pub fn has_purged(&self) -> bool {
        !self.refused || self.holds
    }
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
}

/// See [`crate::peer::Request::Peek`].
#[derive(Clone, Debug)]
pub struct PeekRequest {
    /// The key.
    pub key: Key,
}

/// See [`crate::peer::Request::PeekMany`].
#[derive(Clone, Debug)]
pub struct PeekManyRequest {
    /// The keys.
    pub keys: Vec<Key>,
}

/// See [`crate::peer::Request::Heartbeat`].
#[derive(Clone, Copy, Debug)]
pub struct HeartbeatRequest;

/// A voter's answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// Whether the lease is renewed.
    pub outcome: HeartbeatOutcome,
    /// The voter's uptime by its own clock; `None` if it does not report one.
    pub uptime: Option<Duration>,
}

/// A voter's decision on a lease renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatOutcome {
    /// Renewed for this long, the voter's staleness bound, counted from when the heartbeat was *sent*.
    Granted(Duration),
    /// The sender is fenced by a Remove that could not reach it. The voter's earlier renewal no longer counts.
    Barred,
    /// The sender's view is older than the voter's: it must adopt the newer one first.
    Behind,
    /// The voter grants no renewal for at least this long: it has just started, or could not adopt the sender's newer
    /// view.
    NotYet(Duration),
}

/// A request to fence or unfence nodes; see [`crate::peer::Request::Bar`].
#[derive(Clone, Debug)]
pub struct BarRequest {
    /// The Remove that fences the nodes.
    pub id: RemoveId,
    /// The nodes' names.
    pub nodes: Arc<[String]>,
    /// True to unfence the nodes, for this Remove only.
    pub lift: bool,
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
    /// The peer's release lacks these messages.
    Unsupported,
    /// The request was not sent, because no connection could be opened.
    NotConnected,
    /// The same, because the peer's host has refused the connection: no process of the peer is running.
    NotRunning,
}
