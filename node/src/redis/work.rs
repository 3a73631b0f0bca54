//! Drives a session's background work while it waits: running commands, reading input and detecting disconnects.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::io::AsyncRead;

use crate::redis::input::{IDLE_TIMEOUT, Input};
use crate::redis::queue::Queue;
use crate::redis::suspensions::DisconnectCheck;

/// The input and the running commands of a session.
pub(super) struct Work<I> {
    pub(super) input: Input<I>,
    pub(super) queue: Queue,
    disconnect_check: DisconnectCheck,
    /// The size of the commands in a transaction.
    pub(super) transaction_bytes: usize,
    /// True if there was progress that the session has not handled yet.
    pub(super) has_progress: bool,
    /// Whether the client closed its input without waiting for replies; `None` while the input is open.
    closed_without_waiting: Option<bool>,
}

impl<I: AsyncRead> Work<I> {
    pub(super) fn new(input: Input<I>, queue: Queue, disconnect_check: DisconnectCheck) -> Self {
        Work {
            input,
            queue,
            disconnect_check,
            transaction_bytes: 0,
            has_progress: false,
            closed_without_waiting: None,
        }
    }

    /// Bytes of commands that were received and not ended.
    pub(super) fn in_use(&self) -> usize {
        self.queue.running_bytes + self.transaction_bytes
    }

    /// False if the client may have given up. Its writes must then go through the queue, where they can be dropped.
    pub(super) fn may_write(&self) -> bool {
        self.closed_without_waiting != Some(false)
            && !self.queue.is_abandoned()
            && !self.disconnect_check.needs_check()
    }

    /// Awaits a future while driving the running commands and the input.
    pub(super) async fn meanwhile<T>(&mut self, waited: impl Future<Output = T>) -> T {
        let mut waited = pin!(waited);
        loop {
            tokio::select! {
                biased;
                result = &mut waited => return result,
                () = self.progress() => {}
            }
        }
    }

    /// Waits until a command has finished or more input was read.
    pub(super) async fn progress(&mut self) {
        let in_use = self.in_use();
        let is_writing = self.queue.writes > 0;
        if is_writing && self.input.has_given_up {
            self.queue.abandon();
        }
        let must_check = poll_fn(|_| match is_writing && self.disconnect_check.needs_check() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        tokio::select! {
            // Check for a disconnect before the client's writes continue.
            biased;
            () = must_check => {
                if self.input.read_arrived(in_use).is_err() || self.input.has_ended {
                    self.queue.abandon();
                }
                self.disconnect_check.note_checked();
            }
            () = self.queue.next_result() => {}
            read = self.input.read(in_use) => {
                if read.is_err() {
                    self.queue.abandon();
                }
            }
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
            // Idle time alone is not enough: callers that share a connection keep sending until one of them gives up.
            self.closed_without_waiting
                .get_or_insert_with(|| !self.input.has_given_up && self.queue.longest_wait() <= IDLE_TIMEOUT);
        }
    }
}
