//! Drives a session's background work while it waits: running commands, reading input and detecting disconnects.

use std::future::poll_fn;
use std::io;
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
        self.closed_without_waiting != Some(false) && !self.disconnect_check.needs_check()
    }

    /// Awaits a future while driving the running commands and the input.
    pub(super) async fn meanwhile<T>(&mut self, waited: impl Future<Output = T>) -> io::Result<T> {
        let mut waited = pin!(waited);
        loop {
            tokio::select! {
                biased;
                result = &mut waited => return Ok(result),
                progress = self.progress() => progress?,
            }
        }
    }

    /// Waits until a command has finished or more input was read.
    ///
    /// # Errors
    /// If writes are in progress and the client has given up, or disconnected while this process was suspended.
    pub(super) async fn progress(&mut self) -> io::Result<()> {
        let in_use = self.in_use();
        let Work { input, queue, disconnect_check, .. } = self;
        let is_writing = queue.writes > 0;
        if is_writing && input.has_given_up {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the client disconnected before its write was applied",
            ));
        }
        let must_check = poll_fn(|_| match is_writing && disconnect_check.needs_check() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        tokio::select! {
            // Check for a disconnect before the client's writes continue.
            biased;
            () = must_check => {
                Box::pin(input.read_all(in_use)).await?;
                disconnect_check.note(input.has_ended)?;
            }
            () = queue.next_result() => {}
            read = input.read(in_use) => read?,
        }
        self.note_progress();
        Ok(())
    }

    /// For a client that no longer accepts replies: true if it never waited for any, so its commands must still run.
    /// Any other client may retry its writes on another node.
    pub(super) async fn wants_no_replies(&mut self) -> io::Result<bool> {
        self.input.read_all(self.in_use()).await?;
        self.note_progress();
        Ok(self.closed_without_waiting == Some(true))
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
