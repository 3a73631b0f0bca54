//! Memory accounting for calls in progress, and for small responses that the client has not read.
//!
//! Each takes little memory, but hundreds of clients can each have more than a hundred. An HTTP/1.1 call waits for its
//! memory. An HTTP/2 call would take as much while it waits, so it is rejected before any work is done, and the client
//! can safely retry it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio::time::Instant;

use crate::outgoing::{SendProgress, UnsentResponses};
use groupcache_memory::byte_counter::CountedBytes;
use groupcache_memory::working_memory::{Charge, Purpose};

/// The memory of a call in the router: its stream, task, request and a small response.
pub(crate) const ROUTED_CALL_BYTES: usize = 16 << 10;

/// A call in progress. Its memory counts until this is dropped.
#[derive(Debug)]
pub(crate) struct RunningCall {
    unsent: UnsentResponses,
    /// Set if its connection has other calls, beside its open streams.
    extra: Option<CountedBytes>,
    is_open_stream: bool,
    charge: Charge,
}

impl RunningCall {
    /// Starts a call if there is memory for it. Only the first of a connection may take the last memory, so that a few
    /// busy clients cannot starve the rest.
    pub(crate) fn begin(unsent: &UnsentResponses, purpose: Purpose, bytes: usize) -> Option<RunningCall> {
        let call = Self::with_charge(unsent, unsent.budget().try_charge(purpose, bytes)?);
        let is_admitted =
            call.extra.is_none() || purpose == Purpose::Invalidation || unsent.budget().allows_extra_call();
        is_admitted.then_some(call)
    }

    /// Starts a call when there is memory for it. `None` at the deadline.
    pub(crate) async fn begin_by(
        unsent: &UnsentResponses,
        purpose: Purpose,
        bytes: usize,
        deadline: Instant,
    ) -> Option<RunningCall> {
        Some(Self::with_charge(unsent, unsent.budget().wait_for(purpose, bytes, deadline).await?))
    }

    /// Starts a call that has its memory.
    pub(crate) fn with_charge(unsent: &UnsentResponses, charge: Charge) -> RunningCall {
        let others = unsent.shared.running.fetch_add(1, Ordering::Relaxed);
        let is_extra = others > unsent.shared.open_streams.load(Ordering::Relaxed);
        let extra = is_extra.then(|| unsent.budget().count_extra_call(charge.bytes()));
        RunningCall { unsent: unsent.clone(), extra, is_open_stream: false, charge }
    }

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

impl HeldAnswer {
    /// Records that a response must wait for the client to read. A client that stalls for too long is disconnected.
    pub(crate) fn new(unsent: &UnsentResponses, call: Option<RunningCall>) -> HeldAnswer {
        unsent.shared.held.fetch_add(1, Ordering::Relaxed);
        HeldAnswer { unsent: unsent.clone(), progress: unsent.small_progress(), _call: call }
    }
}

impl Drop for HeldAnswer {
    fn drop(&mut self) {
        self.progress.hold.advance(0);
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

/// The data of a small response to a client that is behind. Its call counts until the data is sent.
pub(crate) fn hold_data(unsent: &UnsentResponses, data: Bytes, call: RunningCall) -> Bytes {
    Bytes::from_owner(HeldData { data, _answer: HeldAnswer::new(unsent, Some(call)) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outgoing::Outgoing;

    fn begin_all(unsent: &UnsentResponses, purpose: Purpose) -> Vec<RunningCall> {
        std::iter::from_fn(|| RunningCall::begin(unsent, purpose, 1)).collect()
    }

    /// Catches: calls that leave no memory for new clients, a client library that cannot write beside its stream, and a
    /// Remove that is refused because of reads.
    #[test]
    fn beside_a_flood_of_calls_a_connection_runs_one_beside_its_stream_and_its_removals() {
        let outgoing = Outgoing::new(1 << 20);
        outgoing.working_memory().set_limit(160);
        let flood = begin_all(&UnsentResponses::new(&outgoing), Purpose::Call);
        assert_eq!(flood.len(), 112);
        assert!(!outgoing.working_memory().is_low());

        let unsent = UnsentResponses::new(&outgoing);
        let mut stream = RunningCall::begin(&unsent, Purpose::Call, 1).unwrap();
        assert_eq!(begin_all(&unsent, Purpose::Call).len(), 0);
        stream.stays_open();
        stream.stays_open();
        assert_eq!(begin_all(&unsent, Purpose::Call).len(), 1);
        assert_eq!(begin_all(&unsent, Purpose::Invalidation).len(), 47);
        drop(stream);
        assert_eq!(begin_all(&unsent, Purpose::Call).len(), 1);
    }
}
