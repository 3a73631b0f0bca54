//! The streams to a peer: for small calls, for heartbeats, for calls that must not queue behind others, and spare ones.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::TryFutureExt;
use groupcache_cluster::peer::PeerError;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::peers::lane::{Connector, Lane, Traffic};
use crate::peers::stream_error::StreamError;
use crate::peers::{IdleTimeout, MAX_CONCURRENT_CALLS, acquire};
use crate::wire::peer_error;

/// Enough spare streams for the fetches of a full load queue of the default length.
const SPARE_LANES: usize = 4;

/// Which stream a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    Normal,
    Heartbeat,
    Urgent,
    Bulk,
    UrgentBulk,
}

/// The size of the values on a stream for fetches that `small` does not carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueSize {
    Medium,
    Large,
}

/// Calls over streams.
#[derive(Debug)]
pub(super) struct Exchange {
    /// For fetches, peeks and stores. A second stream would reduce batching.
    small: Lane,
    heartbeats: Lane,
    /// For purges and replication.
    urgent: Lane,
    /// For large writes to key-value groups; and for their replication, and large stores.
    bulk: Lane,
    urgent_bulk: Lane,
    /// For fetches of larger values than `small` carries.
    medium: Lane,
    large: Lane,
    /// For fetches while `small` is full of fetches that wait in the peer's load queue. Hits and other groups
    /// would otherwise wait behind them. Each is opened when it is first needed.
    spare: [Lane; SPARE_LANES],
    /// Limits the fetches on `small`, and on each spare stream.
    fetch_permits: [Semaphore; 1 + SPARE_LANES],
    next: AtomicU64,
}

impl Exchange {
    pub(super) fn new(connector: &Connector) -> Self {
        let lane = || Lane::new(connector.clone(), Traffic::Requests);
        let small = lane();
        // Connect eagerly: a thousand calls may arrive together, and a peer that is slow to respond counts as
        // unresponsive.
        small.prepare();
        Exchange {
            small,
            heartbeats: Lane::new(connector.clone(), Traffic::Heartbeats),
            urgent: lane(),
            bulk: lane(),
            urgent_bulk: lane(),
            medium: lane(),
            large: lane(),
            spare: std::array::from_fn(|_| lane()),
            fetch_permits: std::array::from_fn(|_| Semaphore::new(MAX_CONCURRENT_CALLS)),
            next: AtomicU64::new(1),
        }
    }

    /// Makes any call but a fetch over a stream. Only the deadline ends the wait.
    pub(super) fn ask(
        &self,
        call: Call,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, PeerError>> {
        let priority = match call {
            Call::Beat(_) => {
                self.small.prepare();
                self.urgent.prepare();
                Priority::Heartbeat
            }
            Call::Purge(_) => {
                self.small.prepare();
                Priority::Urgent
            }
            _ => Priority::Normal,
        };
        self.ask_with(priority, call, deadline).err_into()
    }

    /// The same over a chosen stream.
    pub(super) fn ask_with(
        &self,
        priority: Priority,
        call: Call,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, StreamError>> {
        let lane = match priority {
            Priority::Normal => &self.small,
            Priority::Heartbeat => &self.heartbeats,
            Priority::Urgent => &self.urgent,
            Priority::Bulk => &self.bulk,
            Priority::UrgentBulk => &self.urgent_bulk,
        };
        lane.call(self.next.fetch_add(1, Ordering::Relaxed), call, None, deadline)
    }

    /// Waits until a stream has room for a fetch. Prefers the first, so that calls are batched.
    pub(super) async fn reserve_fetch(&self, deadline: Instant) -> Result<FetchSlot<'_>, PeerError> {
        let with_room = self.fetch_permits.iter().position(|permits| permits.available_permits() > 0);
        let lane = with_room.unwrap_or_default();
        Ok(FetchSlot { lane, _permit: acquire(&self.fetch_permits[lane], deadline).await? })
    }

    /// Whether the stream for values of medium size is connected.
    pub(super) fn has_medium_stream(&self) -> bool {
        self.medium.is_open()
    }

    /// Makes a fetch over the stream for values of this size.
    pub(super) fn fetch_sized(
        &self,
        size: ValueSize,
        call: Call,
        idle_timeout: IdleTimeout,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, PeerError>> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let lane = match size {
            ValueSize::Medium => &self.medium,
            ValueSize::Large => &self.large,
        };
        lane.call(id, call, Some(idle_timeout), deadline).err_into()
    }

    /// Makes a fetch over the stream of its slot.
    pub(super) fn fetch(
        &self,
        slot: &FetchSlot<'_>,
        call: Call,
        idle_timeout: IdleTimeout,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, PeerError>> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (lane, first) = match slot.lane.checked_sub(1) {
            None => (&self.small, idle_timeout.first),
            // The connection may have to be opened first, so allow the longer timeout.
            Some(spare) => (&self.spare[spare], idle_timeout.next),
        };
        lane.call(id, call, Some(IdleTimeout { first, ..idle_timeout }), deadline).err_into()
    }
}

/// Room for one fetch on a stream, until it is dropped.
pub(super) struct FetchSlot<'a> {
    /// An index of [`Exchange::fetch_permits`].
    lane: usize,
    _permit: SemaphorePermit<'a>,
}

/// The error for a response of an unexpected type: either a failure that the peer reports, or an invalid response.
pub(super) fn unexpected_answer(answer: Answer) -> PeerError {
    match answer {
        Answer::Failure(failure) => peer_error(&Status::new(Code::from(failure.code), failure.message)),
        _ => PeerError::Refused("unexpected type of response".into()),
    }
}
