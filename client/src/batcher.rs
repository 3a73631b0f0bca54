//! Multiplexes concurrent Gets to one node over a single stream, many per message.
//!
//! [`connection`] opens and replaces the streams, and [`stream`] writes and reads one. If a node accepts no stream,
//! each Get falls back to a unary call.

use std::sync::Arc;

use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_call::Wanted;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

pub(crate) use crate::batcher::body_limit::BodyLimit;
use crate::batcher::calls::Calls;
pub(crate) use crate::batcher::calls::MESSAGE_BYTES;
use crate::batcher::liveness::Liveness;
use crate::batcher::pending::PendingCall;
pub(crate) use crate::batcher::pending::{CallAnswer, CallError, CallOptions, Loans};
use crate::dial::Goaways;
use crate::error::Failure;
use crate::getter::MAX_DEPTH;
use crate::leased::Lease;
use crate::node_clocks::NodeClocks;

mod body_limit;
mod calls;
mod codec;
pub(crate) mod connection;
mod heartbeats;
pub(crate) mod liveness;
mod loads;
mod pending;
mod stream;
mod stream_state;

/// The maximum response size in bytes: eight times the largest value that a group can allow.
pub(crate) const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The maximum number of open calls of each depth. Further calls wait in the client.
const MAX_OPEN_CALLS: usize = 8192;

/// Batches the calls to one node.
#[derive(Debug)]
pub(crate) struct Batcher {
    calls: Mutex<Calls>,
    /// By depth, so that the calls of getters never wait for the slots of the calls that wait for them.
    slots: [Semaphore; MAX_DEPTH as usize + 1],
    lease: Option<Lease>,
    body_limit: Arc<BodyLimit>,
    pub(crate) liveness: Liveness,
    /// Signals that the server has begun to close the connection.
    pub(crate) goaway: Arc<Goaways>,
    /// Signals that a stream has ended.
    ended: Notify,
    /// The key owners that the node last reported, or `None` until its first response.
    owners: watch::Sender<Option<Arc<wire::Owners>>>,
    /// The first reading comes with the owners, and later ones with the results of writes.
    pub(crate) clocks: NodeClocks,
}

impl Batcher {
    /// The arguments are shared with earlier connections to the same address.
    pub(crate) fn new(lease: Option<Lease>, body_limit: Arc<BodyLimit>) -> Self {
        Batcher {
            calls: Mutex::default(),
            slots: std::array::from_fn(|_| Semaphore::new(MAX_OPEN_CALLS)),
            lease,
            body_limit,
            liveness: Liveness::default(),
            goaway: Arc::default(),
            ended: Notify::new(),
            owners: watch::Sender::default(),
            clocks: NodeClocks::default(),
        }
    }

    /// Sends a call and waits for its response until the deadline.
    pub(crate) async fn call(
        &self,
        options: CallOptions<'_>,
        wanted: Wanted,
        deadline: Instant,
    ) -> Result<(CallAnswer, Option<Loans>), CallError> {
        let slots = &self.slots[options.depth as usize];
        let _slot = match slots.try_acquire() {
            Ok(slot) => Ok(slot),
            Err(_) => Box::pin(timeout_at(deadline, slots.acquire()))
                .await
                .map_err(|_| CallError::Failed(Failure::Deadline))?,
        };
        let left = deadline.saturating_duration_since(Instant::now());
        // A deadline of 0 would mean the longest time that the node allows.
        let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1);
        let (id, answer) = self.calls.lock().enqueue(options, wanted, left)?;
        self.liveness.expect_response();
        let mut guard = WithdrawOnDrop { batcher: self, id, is_answered: false };
        let Ok(answer) = timeout_at(deadline, answer).await else {
            return Err(CallError::Failed(Failure::Deadline));
        };
        guard.is_answered = true;
        answer.unwrap_or_else(|_| Err(CallError::Failed(Failure::StreamLost("stream closed".to_owned()))))
    }

    /// Has the next message report these hits of a near cache without leases.
    pub(crate) fn report_near_hits(&self, group: &str, hits: u32) {
        let mut calls = self.calls.lock();
        let unreported = calls.near_hits.entry(group.to_owned()).or_default();
        *unreported = unreported.saturating_add(hits);
    }

    /// True if a stream takes calls.
    pub(crate) fn is_open(&self) -> bool {
        self.calls.lock().is_open()
    }

    /// True once the node has accepted or rejected a stream.
    pub(crate) fn has_responded(&self) -> bool {
        self.owners.borrow().is_some()
    }

    /// True if writes have the same results on the node's `Stream` as in unary calls.
    pub(crate) fn streams_writes(&self) -> bool {
        self.owners.borrow().as_ref().is_some_and(|owners| owners.streams_writes)
    }

    /// True if it will never take a call again.
    pub(crate) fn is_retired(&self) -> bool {
        self.calls.lock().is_retired()
    }

    /// Subscribes to the owners that the node reports.
    pub(crate) fn watch_owners(&self) -> watch::Receiver<Option<Arc<wire::Owners>>> {
        self.owners.subscribe()
    }

    /// Waits until the node has ended all streams, which it does after the connection is retired.
    pub(crate) async fn wait_until_closed(&self) {
        loop {
            let ended = self.ended.notified();
            if self.calls.lock().streams.is_empty() {
                return;
            }
            ended.await;
        }
    }

    /// Fails the calls sent on `stream`, or the unsent calls if it is `None`.
    fn fail_calls(&self, stream: Option<u64>, reason: &str) {
        let mut calls = self.calls.lock();
        if stream.is_none() {
            calls.retire();
        }
        let lost = calls.remove_lost(stream);
        drop(calls);
        self.fail(lost, reason);
    }

    fn fail(&self, lost: Vec<PendingCall>, reason: &str) {
        for call in lost {
            call.finish(Err(CallError::Failed(Failure::StreamLost(reason.to_owned()))));
        }
        self.ended.notify_waiters();
    }

    /// Ends the wait for the owners, which a node without a stream does not report.
    fn give_up_on_owners(&self) {
        self.owners.send_if_modified(|owners| {
            let is_first = owners.is_none();
            owners.get_or_insert_default();
            is_first
        });
    }
}

/// Cancels a call if its caller stops waiting before the response arrives.
struct WithdrawOnDrop<'a> {
    batcher: &'a Batcher,
    id: u64,
    is_answered: bool,
}

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.batcher.calls.lock().withdraw(self.id);
        }
    }
}

#[cfg(test)]
mod tests;
