//! What belongs to one stream: its calls in flight, its getters and the heartbeats of its lease.

use std::sync::Arc;

use groupcache_proto::cache as wire;
use tokio::sync::Notify;

use crate::batcher::heartbeats::Heartbeats;
use crate::batcher::loads::Loads;

#[derive(Debug)]
pub(super) struct StreamState {
    /// True if it takes no more calls, and ends when those in flight are done.
    pub(super) is_draining: bool,
    pub(super) in_flight: usize,
    /// Calls that were withdrawn after being sent. The next message reports them to the node.
    pub(super) withdrawn: Vec<u64>,
    pub(super) loads: Loads,
    /// From the node's first response until the next stream has taken over the lease.
    pub(super) heartbeats: Option<Heartbeats>,
    pub(super) writer: Arc<Notify>,
    /// True if the writer has been woken and has not taken a message since.
    is_writer_awake: bool,
}

impl StreamState {
    pub(super) fn new(writer: Arc<Notify>) -> Self {
        StreamState {
            is_draining: false,
            in_flight: 0,
            withdrawn: Vec::new(),
            loads: Loads::default(),
            heartbeats: None,
            writer,
            is_writer_awake: false,
        }
    }

    /// Takes no more calls.
    pub(super) fn drain(&mut self) {
        if !self.is_draining {
            self.is_draining = true;
            self.wake_writer();
        }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.heartbeats.as_ref().is_some_and(|heartbeats| !heartbeats.is_released())
    }

    /// Releases the lease, so that no write waits for it.
    pub(super) fn release_lease(&mut self) {
        if let Some(heartbeats) = &mut self.heartbeats {
            heartbeats.release();
        }
        self.wake_writer();
    }

    /// True if there is something to send other than calls.
    pub(super) fn has_message(&self) -> bool {
        let lease = self.heartbeats.as_ref().and_then(|heartbeats| heartbeats.request(self.in_flight > 0));
        lease.is_some() || !self.withdrawn.is_empty() || self.loads.has_results()
    }

    /// True if nothing will be sent any more.
    pub(super) fn is_finished(&self) -> bool {
        self.is_draining
            && self.in_flight == 0
            && !self.loads.is_running()
            && !self.has_lease()
            && !self.has_message()
    }

    /// The next message, with these calls, unless it would be empty.
    pub(super) fn take_message(&mut self, groups: Vec<wire::SessionCalls>) -> Option<wire::SessionRequest> {
        self.is_writer_awake = false;
        (!groups.is_empty() || self.has_message()).then(|| wire::SessionRequest {
            groups,
            canceled: std::mem::take(&mut self.withdrawn),
            results: self.loads.take_results(),
            lease: self
                .heartbeats
                .as_mut()
                .and_then(|heartbeats| heartbeats.take_request(self.in_flight > 0)),
        })
    }

    /// Wakes the writer, at most once per message.
    pub(super) fn wake_writer(&mut self) {
        if !self.is_writer_awake {
            self.is_writer_awake = true;
            self.writer.notify_one();
        }
    }
}

impl Drop for StreamState {
    fn drop(&mut self) {
        self.wake_writer();
    }
}
