//! What goes on while a session waits: commands run, more of them arrive, and the client may leave.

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
    /// True if something has happened that the session has not looked at yet.
    pub(super) has_news: bool,
    /// Whether the client has ended its input without a wait for replies; `None` before the end.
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

    /// Waits for something, while commands run and more of them arrive.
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

    /// Waits until a command has ended, or more input was read.
    ///
    /// # Errors
    /// If the client has given up, or left during a suspension of this process, and changes are not complete.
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
            // The client is looked for before its changes go on.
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

    /// For a client that takes no more replies: true if it has not waited for any, so that its commands must still run.
    /// Any other one may repeat its changes at another node.
    pub(super) async fn wants_no_replies(&mut self) -> io::Result<bool> {
        self.input.read_all(self.in_use()).await?;
        self.note_news();
        Ok(self.has_ended_at_once == Some(true))
    }

    fn note_news(&mut self) {
        self.has_news = true;
        if self.input.has_ended {
            // Silence alone does not tell: callers that share a connection go on sending until one of them gives up.
            self.has_ended_at_once
                .get_or_insert_with(|| !self.input.has_left && self.queue.longest_wait() <= PATIENCE);
        }
    }
}
