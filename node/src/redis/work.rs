//! Drives a session's background work while it waits: running commands, reading input and detecting disconnects.

use std::pin::pin;
use std::time::Duration;

use futures::future::poll_immediate;
use groupcache_ports::client_queue::has_current_left;
use tokio::io::AsyncRead;

use crate::redis::input::{IDLE_TIMEOUT, Input, Replies};
use crate::redis::queue::Queue;

/// A client that closes its connection after it has waited this long has timed out, so its reads are canceled, too.
/// They would otherwise delay those of other clients for up to 30 s.
const TIMED_OUT: Duration = Duration::from_secs(2);

/// The input and the running commands of a session.
pub(super) struct Work<I> {
    pub(super) input: Input<I>,
    pub(super) queue: Queue,
    /// The size of the commands outside the queue: a postponed one, a transaction, or a part of a long removal.
    pub(super) held_bytes: usize,
    /// True if there was progress that the session has not handled yet.
    pub(super) has_progress: bool,
    /// Whether the client closed its input without waiting for replies; `None` while the input is open.
    closed_without_waiting: Option<bool>,
}

impl<I: AsyncRead> Work<I> {
    pub(super) fn new(input: Input<I>, queue: Queue) -> Self {
        Work { input, queue, held_bytes: 0, has_progress: false, closed_without_waiting: None }
    }

    /// Bytes of commands that were received and not ended.
    pub(super) fn in_use(&self) -> usize {
        self.queue.running_bytes + self.held_bytes
    }

    /// Call it before a write starts. Gives up the commands of a client that has left while they waited for the node.
    pub(super) fn check_client(&mut self) {
        if has_current_left() {
            self.queue.abandon();
        }
    }

    /// False if the client may have given up. Its writes must then go through the queue, where they can be dropped.
    pub(super) fn may_write(&self) -> bool {
        self.closed_without_waiting != Some(false) && !self.queue.is_abandoned()
    }

    /// Awaits a future while driving the running commands and the input.
    pub(super) async fn meanwhile<T>(&mut self, waited: impl Future<Output = T>, replies: Replies) -> T {
        let mut waited = pin!(waited);
        loop {
            tokio::select! {
                biased;
                result = &mut waited => return result,
                () = self.progress(replies) => {}
            }
        }
    }

    /// Waits until a command has finished or more input was read.
    pub(super) async fn progress(&mut self, replies: Replies) {
        let in_use = self.in_use();
        if self.queue.writes > 0 && self.input.has_given_up {
            self.queue.abandon();
        }
        let mut read = tokio::select! {
            biased;
            () = self.queue.next_result() => None,
            read = self.input.read(in_use, replies) => Some(read),
        };
        // A postponed write starts next, and its client may have left at the same time.
        if read.is_none() && self.held_bytes > 0 {
            read = poll_immediate(self.input.read(in_use, replies)).await;
        }
        // Hits do not pay for this check: the session makes it before a write starts.
        if matches!(read, Some(Err(_))) || (self.queue.writes > 0 && has_current_left()) {
            self.queue.abandon();
        }
        self.note_progress();
    }

    /// Handles a client that no longer accepts replies. If it never waited for any, all its commands still run.
    pub(super) async fn note_failed_reply(&mut self) {
        let read = self.input.read_rest(self.in_use()).await;
        self.note_progress();
        if read.is_err() || self.closed_without_waiting != Some(true) {
            self.queue.abandon();
        }
    }

    fn note_progress(&mut self) {
        self.has_progress = true;
        if self.input.has_ended {
            if self.closed_without_waiting.is_none()
                && self.input.has_given_up
                && self.queue.longest_wait() > TIMED_OUT
            {
                self.queue.abandon();
            }
            // Idle time alone is not enough: callers that share a connection keep sending until one of them gives up.
            self.closed_without_waiting
                .get_or_insert_with(|| !self.input.has_given_up && self.queue.longest_wait() <= IDLE_TIMEOUT);
        }
    }
}
