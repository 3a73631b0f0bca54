//! The memory for the values of a session's getters. Announced values wait at the client until there is enough.

use std::collections::BTreeMap;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use groupcache_cluster::loader::LoadError;
use groupcache_memory::budget::{GroupId, Reservation};
use groupcache_memory::refusals::{Reason, Refusals};

use crate::calls::getter_results::check_length;
use crate::calls::incoming::Incoming;
use crate::calls::responses::EXHAUSTED_RETRY_AFTER;

/// No further value is requested from a client that owes this much, so that one that freezes holds little memory.
const MAX_REQUESTED_BYTES: usize = 512 << 10;

/// Values that were not announced cannot wait, so they do not queue behind those that were.
const ANNOUNCED: GroupId = GroupId(1);
const UNANNOUNCED: GroupId = GroupId(2);

/// A copy of the parts so far. Slices would keep their messages in memory.
pub(super) struct IncomingValue {
    pub(super) bytes: Vec<u8>,
    pub(super) reservation: Reservation,
    /// The length for which memory was reserved in advance.
    announced: Option<usize>,
    refusals: Refusals,
}

impl IncomingValue {
    /// `metadata_bytes` are reserved together with a value that was not announced.
    pub(super) fn append(&mut self, part: &[u8], metadata_bytes: usize) -> Result<(), LoadError> {
        let length = check_length((self.bytes.len() + part.len()) as u64)?;
        let is_reserved = self.announced.is_some_and(|announced| length <= announced);
        // Even small values count: a batch brings a thousand of them.
        if !is_reserved && !self.reservation.try_grow((length + metadata_bytes) as u64) {
            self.refusals.count(Reason::Memory);
            return Err(LoadError::Overloaded {
                message: "getter: the node's memory budget for incoming values is exhausted".into(),
                retry_after: EXHAUSTED_RETRY_AFTER,
            });
        }
        self.bytes.extend_from_slice(part);
        Ok(())
    }
}

/// The announced value that is in the node's queue for memory. A session has one, so sessions take turns.
struct QueuedValue {
    attempt: u64,
    length: usize,
    reservation: BoxFuture<'static, Reservation>,
}

/// Values that were announced or have arrived in part, by the ids of their attempts.
pub(super) struct IncomingValues {
    incoming: Incoming,
    announced: BTreeMap<u64, usize>,
    queued: Option<QueuedValue>,
    incomplete: BTreeMap<u64, IncomingValue>,
    /// The sum of the announced lengths in `incomplete`.
    requested_bytes: usize,
}

impl IncomingValues {
    pub(super) fn new(incoming: Incoming) -> Self {
        IncomingValues {
            incoming,
            announced: BTreeMap::new(),
            queued: None,
            incomplete: BTreeMap::new(),
            requested_bytes: 0,
        }
    }

    pub(super) fn announce(&mut self, attempt: u64, length: usize) {
        self.announced.insert(attempt, length);
    }

    /// Forgets an attempt, and returns what has arrived of its value.
    pub(super) fn take(&mut self, attempt: u64) -> IncomingValue {
        self.announced.remove(&attempt);
        self.queued.take_if(|queued| queued.attempt == attempt);
        let Some(value) = self.incomplete.remove(&attempt) else {
            return IncomingValue {
                bytes: Vec::new(),
                reservation: self.incoming.budget().empty_reservation(UNANNOUNCED),
                announced: None,
                refusals: self.incoming.refusals().clone(),
            };
        };
        self.requested_bytes -= value.announced.unwrap_or(0);
        value
    }

    /// Keeps a value until its next part arrives.
    pub(super) fn keep(&mut self, attempt: u64, value: IncomingValue) {
        self.requested_bytes += value.announced.unwrap_or(0);
        self.incomplete.insert(attempt, value);
    }

    /// The next attempt whose announced value has got its memory. Otherwise the task is woken when one has.
    pub(super) fn next_ready(&mut self, cx: &mut Context<'_>) -> Option<u64> {
        if self.queued.is_none() && self.requested_bytes < MAX_REQUESTED_BYTES {
            let (attempt, length) = self.announced.pop_first()?;
            let reservation = self.incoming.budget().empty_reservation(ANNOUNCED).grow(length as u64).boxed();
            self.queued = Some(QueuedValue { attempt, length, reservation });
        }
        let Poll::Ready(reservation) = self.queued.as_mut()?.reservation.poll_unpin(cx) else { return None };
        let QueuedValue { attempt, length, .. } = self.queued.take()?;
        let bytes = Vec::with_capacity(length);
        let refusals = self.incoming.refusals().clone();
        self.keep(attempt, IncomingValue { bytes, reservation, announced: Some(length), refusals });
        Some(attempt)
    }

    pub(super) fn clear(&mut self) {
        *self = IncomingValues::new(self.incoming.clone());
    }
}
