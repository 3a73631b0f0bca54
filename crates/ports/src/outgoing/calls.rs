//! Memory accounting for calls in progress, and for small responses that the client has not read.
//!
//! Each takes little memory, but hundreds of clients can each have more than a hundred. All calls count against the
//! budget for connections, and the number of those beyond the first few of a connection is limited. Other calls are
//! rejected before any work is done, so the client can safely retry them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::outgoing::{SendProgress, UnsentResponses};
use groupcache_memory::byte_counter::{ByteCounter, CountedBytes};
use groupcache_memory::connection_budget::{Charge, Purpose};

/// The memory charged per call: its stream, task, request and a small response.
const CALL_BYTES: usize = 16 << 10;

/// Calls that a connection may run even if no extra ones are left, so that a few busy clients cannot starve the rest.
const FREE_CALLS: usize = 2;

/// Counts the calls of all connections beyond their [`FREE_CALLS`].
#[derive(Clone, Debug)]
pub(super) struct ExtraCalls {
    running: ByteCounter,
    limit: usize,
}

impl ExtraCalls {
    /// Allows as many as take this much memory.
    pub(super) fn new(bytes: u64) -> Self {
        let calls = usize::try_from(bytes).unwrap_or(usize::MAX) / CALL_BYTES;
        ExtraCalls { running: ByteCounter::default(), limit: calls.max(1) * CALL_BYTES }
    }

    pub(super) fn bytes(&self) -> u64 {
        // A call counts for a moment before it is rejected.
        self.running.total().min(self.limit) as u64
    }

    /// Whether the next call may have to be rejected.
    pub(super) fn is_exhausted(&self) -> bool {
        self.running.total() >= self.limit
    }

    fn try_start(&self) -> Option<CountedBytes> {
        let mut call = self.running.part();
        call.try_resize(CALL_BYTES, |total| total <= self.limit).then_some(call)
    }
}

/// A call in progress. Its memory counts until this is dropped.
#[derive(Debug)]
pub(crate) struct RunningCall {
    unsent: UnsentResponses,
    extra: Option<CountedBytes>,
    is_open_stream: bool,
    charge: Charge,
}

impl RunningCall {
    /// Counts a stream as a part of its connection. Idle streams are no backlog, and must not slow down the busy ones.
    pub(super) fn stays_open(&mut self) {
        self.charge.set_purpose(Purpose::Client);
        self.extra = None;
        if !std::mem::replace(&mut self.is_open_stream, true) {
            self.unsent.shared.open_streams.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The progress of the small responses, if this call takes a place that others may need.
    pub(super) fn answer(&self) -> Option<Arc<SendProgress>> {
        self.extra.is_some().then(|| self.unsent.small_progress())
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        if self.is_open_stream {
            self.unsent.shared.open_streams.fetch_sub(1, Ordering::Relaxed);
        }
        self.unsent.shared.running.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A small response that waits for the client to read earlier ones. While one exists, the client is behind.
#[derive(Debug)]
pub(crate) struct HeldAnswer {
    unsent: UnsentResponses,
    progress: Arc<SendProgress>,
    _call: Option<RunningCall>,
}

impl Drop for HeldAnswer {
    fn drop(&mut self) {
        self.progress.touch();
        self.unsent.shared.held.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The data of a held response; dropped when it is sent.
struct HeldData {
    data: Bytes,
    _answer: HeldAnswer,
}

impl AsRef<[u8]> for HeldData {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl UnsentResponses {
    /// Starts a call; `None` if the memory budget is exhausted.
    pub(crate) fn begin_call(&self) -> Option<RunningCall> {
        let charge = self.budget().try_charge(Purpose::Call, CALL_BYTES)?;
        let before = self.shared.running.fetch_add(1, Ordering::Relaxed);
        let mut call = RunningCall { unsent: self.clone(), extra: None, is_open_stream: false, charge };
        if self.is_free_after(before) {
            return Some(call);
        }
        if self.budget().is_low() {
            return None;
        }
        call.extra = Some(self.shared.outgoing.extra_calls.try_start()?);
        Some(call)
    }

    /// Whether a call after this many others is one of the [`FREE_CALLS`]. While calls take much of the budget, a
    /// connection has only one beside its stream, which leaves memory for new clients.
    fn is_free_after(&self, calls: usize) -> bool {
        let is_only_call = calls <= self.shared.open_streams.load(Ordering::Relaxed);
        calls < FREE_CALLS && (is_only_call || self.budget().allows_backlog())
    }

    /// The number of calls in progress on the connection.
    pub(crate) fn calls(&self) -> usize {
        self.shared.running.load(Ordering::Relaxed)
    }

    /// True while the client has not read enough to be sent another answer.
    pub(crate) fn is_behind(&self) -> bool {
        self.shared.held.load(Ordering::Relaxed) > 0
    }

    /// Records that a response must wait for the client to read. A client that stalls for too long is disconnected.
    pub(crate) fn hold(&self, call: Option<RunningCall>) -> HeldAnswer {
        self.shared.held.fetch_add(1, Ordering::Relaxed);
        HeldAnswer { unsent: self.clone(), progress: self.small_progress(), _call: call }
    }

    /// The progress shared by all waiting small responses, because later ones queue behind earlier ones.
    fn small_progress(&self) -> Arc<SendProgress> {
        let mut shared = self.shared.small_progress.lock();
        shared.upgrade().unwrap_or_else(|| {
            let progress = self.start_sending(Vec::new());
            *shared = Arc::downgrade(&progress);
            progress
        })
    }

    /// The data of a small response to a client that is behind. Its call counts until the data is sent.
    pub(crate) fn hold_data(&self, data: Bytes, call: RunningCall) -> Bytes {
        Bytes::from_owner(HeldData { data, _answer: self.hold(Some(call)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outgoing::Outgoing;

    fn begin_all(unsent: &UnsentResponses) -> Vec<RunningCall> {
        std::iter::from_fn(|| unsent.begin_call()).collect()
    }

    /// Catches: calls that leave no memory for new clients, and a client library that cannot write beside its stream.
    #[test]
    fn while_calls_take_half_of_the_budget_a_connection_runs_one_beside_its_stream() {
        let outgoing = Outgoing::new(4 * CALL_BYTES as u64);
        outgoing.connections().set_limit(100 * CALL_BYTES as u64);
        let busy = begin_all(&UnsentResponses::new(&outgoing));
        assert_eq!(busy.len(), FREE_CALLS + 4);
        let unsent = UnsentResponses::new(&outgoing);
        assert_eq!(begin_all(&unsent).len(), FREE_CALLS);

        let _backlog = outgoing.connections().try_charge(Purpose::Call, 50 * CALL_BYTES).unwrap();
        let mut stream = unsent.begin_call().unwrap();
        assert_eq!(begin_all(&unsent).len(), 0);
        stream.stays_open();
        stream.stays_open();
        assert_eq!(begin_all(&unsent).len(), 1);
        drop(stream);
        assert_eq!(begin_all(&unsent).len(), 1);
    }
}
