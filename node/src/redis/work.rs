//! Drives a session's background work while it waits: running commands, reading input and detecting disconnects.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;

use tokio::io::AsyncRead;

use crate::redis::input::{Input, PATIENCE};
use crate::redis::queue::Queue;
use crate::redis::suspensions::Presence;

/// The input and the running commands of a session.
pub(super) struct Work<I> {
    pub(super) input: Input<I>,
    pub(super) queue: Queue,
    presence: Presence,
    /// The size of the commands in a transaction.
    pub(super) transaction_bytes: usize,
    /// True if there was progress that the session has not handled yet.
    pub(super) has_news: bool,
    /// Whether the client closed its input without waiting for replies; `None` while the input is open.
    has_ended_at_once: Option<bool>,
}

impl<I: AsyncRead> Work<I> {
    pub(super) fn new(input: Input<I>, presence: Presence) -> Self {
        Work {
            input,
            queue: Queue::default(),
            presence,
            transaction_bytes: 0,
            has_news: false,
            has_ended_at_once: None,
        }
    }

    /// Bytes of commands that were received and not ended.
    pub(super) fn in_use(&self) -> usize {
        self.queue.running_bytes + self.transaction_bytes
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
        let Work { input, queue, presence, .. } = self;
        let is_changing = queue.changes > 0;
        if is_changing && input.has_left {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the client left before its change was made",
            ));
        }
        let must_look = poll_fn(|_| match is_changing && presence.is_doubtful() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        tokio::select! {
            // Check for a disconnect before the client's writes continue.
            biased;
            () = must_look => {
                input.read_all(in_use).await?;
                presence.note(input.has_ended)?;
            }
            () = queue.next_result() => {}
            read = input.read(in_use) => read?,
        }
        self.note_news();
        Ok(())
    }

    /// For a client that no longer accepts replies: true if it never waited for any, so its commands must still run.
    /// Any other client may retry its writes on another node.
    pub(super) async fn wants_no_replies(&mut self) -> io::Result<bool> {
        self.input.read_all(self.in_use()).await?;
        self.note_news();
        Ok(self.has_ended_at_once == Some(true))
    }

    fn note_news(&mut self) {
        self.has_news = true;
        if self.input.has_ended {
            // Idle time alone is not enough: callers that share a connection keep sending until one of them gives up.
            self.has_ended_at_once
                .get_or_insert_with(|| !self.input.has_left && self.queue.longest_wait() <= PATIENCE);
        }
    }
}
