//! A client's input. It stays in the socket until earlier commands have run, unless their replies are blocked.

use std::future::{pending, poll_fn};
use std::io;
use std::task::Poll;
use std::time::Duration;

use groupcache_memory::retry::retry_until;
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_ports::client_queue::mark_current_late;
use groupcache_ports::outgoing::{SMALL_BYTES, UnsentResponses};
use groupcache_ports::spare_buffers::SpareBuffers;
use tokio::io::{AsyncRead, ReadHalf};
use tokio::time::Instant;

use crate::calls::incoming::{ReceiveError, Reservation};
use crate::redis::kept_input::KeptInput;
use crate::redis::read_ahead::{BLOCK_BYTES, ReadAhead};
use crate::redis::request::{MAX_COMMAND_BYTES, Part, ProtocolError, ReceiveBuffer, Words};

/// A client that closes its input after being idle this long has given up waiting. One that closes it right after its
/// last command, as `printf … | nc` does, still expects its commands to run.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_millis(100);

/// Whether the client takes its replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replies {
    Flowing,
    /// It may be sending its whole pipeline before it reads, and then waits until the node has taken all of it.
    Blocked,
    /// It has begun a transaction, and nothing runs until it sends more.
    AfterExec,
}

/// Whether the received input has its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InputMemory {
    Reserved,
    /// Reading pauses until a command has been consumed or has ended.
    Lacking,
    /// No command runs that could free any, so the connection has queued for this much since then.
    Awaited(usize, Instant),
}

/// The input of one connection.
pub(super) struct Input<I> {
    io: ReadHalf<I>,
    received: ReceiveBuffer,
    /// The memory of that buffer while input waits in it.
    charge: Charge,
    /// What follows that input.
    ahead: ReadAhead,
    spare: SpareBuffers,
    reservation: Reservation,
    memory: InputMemory,
    /// Set while that memory waits for the client.
    kept: Option<KeptInput>,
    unsent: UnsentResponses,
    /// True once the client sends no more.
    pub(super) has_ended: bool,
    /// True if the client has closed its input after it has waited for replies.
    pub(super) has_given_up: bool,
    /// When the input became idle.
    idle_since: Option<Instant>,
    /// The known length of the command for whose rest the session waits; 0 if there is none.
    incomplete_bytes: usize,
    /// Why the session stopped waiting for it.
    error: Option<String>,
}

impl<I: AsyncRead> Input<I> {
    pub(super) fn new(io: ReadHalf<I>, reservation: Reservation, unsent: UnsentResponses) -> Self {
        let budget = unsent.budget();
        Input {
            io,
            received: ReceiveBuffer::default(),
            charge: budget.charge(Purpose::Call),
            ahead: ReadAhead::default(),
            spare: SpareBuffers::new(budget),
            reservation,
            memory: InputMemory::Reserved,
            kept: None,
            unsent,
            has_ended: false,
            has_given_up: false,
            idle_since: None,
            incomplete_bytes: 0,
            error: None,
        }
    }

    /// Reads more input if it is needed, and there is memory for it beside the `in_use` bytes; otherwise never
    /// completes.
    pub(super) async fn read(&mut self, in_use: usize, replies: Replies) -> io::Result<()> {
        if let InputMemory::Awaited(bytes, since) = self.memory {
            let grown = self.reservation.grow_to(bytes).await;
            if since.elapsed() > IDLE_TIMEOUT {
                mark_current_late();
            }
            self.memory = if grown.is_ok() { InputMemory::Reserved } else { InputMemory::Lacking };
            self.error = grown.err().map(|exhausted| format!("ERR {exhausted}"));
            return Ok(());
        }
        // The rest of a large command has its own hold, and an upload may be slow.
        let is_uploading = replies == Replies::AfterExec && self.incomplete_bytes >= SMALL_BYTES;
        if replies != Replies::Flowing && self.reservation.bytes() > 0 && !is_uploading {
            // Boxed, because every connection would otherwise have space for this wait.
            return Box::pin(self.read_unless_cut_off(in_use, replies)).await;
        }
        if is_uploading {
            self.kept = None;
        } else if let Some(kept) = &mut self.kept {
            kept.note_own_wait();
        }
        self.read_more(in_use, replies).await
    }

    /// Records that the client has taken so many bytes of replies.
    pub(super) fn note_replies(&self, bytes: usize) {
        if let Some(kept) = &self.kept {
            kept.note_replies(bytes);
        }
    }

    async fn read_more(&mut self, in_use: usize, replies: Replies) -> io::Result<()> {
        if self.wants_input() {
            return self.read_commands(in_use).await;
        }
        if replies == Replies::Blocked && self.may_read_ahead() {
            // Boxed for the same reason.
            return Box::pin(self.read_ahead(in_use)).await;
        }
        pending().await
    }

    /// Reads while the client holds memory, and gives up if another call asks for that.
    async fn read_unless_cut_off(&mut self, in_use: usize, replies: Replies) -> io::Result<()> {
        let bytes = self.reservation.bytes();
        let hold = self.kept.get_or_insert_with(|| KeptInput::new(bytes)).hold(bytes);
        let holders = self.unsent.budget().holders().clone();
        tokio::select! {
            biased;
            read = self.read_more(in_use, replies) => return read,
            () = poll_fn(|cx| hold.poll_cut_off(&holders, cx)) => {}
        }
        if replies == Replies::Blocked {
            self.unsent.cut_off();
            return pending().await;
        }
        self.reservation.report_slow_sender();
        self.error = Some(format!("ERR Protocol error: the transaction {}", ReceiveError::Slow));
        Ok(())
    }

    /// Whether the buffer may take more: the rest of its command, and a little beyond, to see if the client has left.
    fn wants_input(&self) -> bool {
        !self.has_ended
            && self.memory == InputMemory::Reserved
            && self.ahead.is_empty()
            && self.received.len() < self.incomplete_bytes + BLOCK_BYTES
    }

    fn may_read_ahead(&self) -> bool {
        !self.has_ended && self.received.len() + self.ahead.memory() <= MAX_COMMAND_BYTES
    }

    async fn read_ahead(&mut self, in_use: usize) -> io::Result<()> {
        retry_until(|| self.reserve(in_use + BLOCK_BYTES)).await;
        let has_more = self.ahead.read(&mut self.io).await;
        self.note_read(has_more)
    }

    async fn read_commands(&mut self, in_use: usize) -> io::Result<()> {
        let received = self.received.len();
        let has_more = poll_fn(|cx| {
            if let Poll::Ready(has_more) = self.received.poll_read(&mut self.io, cx) {
                return Poll::Ready(Ok(has_more));
            }
            self.idle_since.get_or_insert_with(Instant::now);
            self.charge.resize(if received == 0 { 0 } else { self.received.buffer_bytes() });
            if received == 0 && self.spare.poll_expired(self.received.buffer_bytes(), cx).is_ready() {
                self.received.free();
            }
            if self.incomplete_bytes > 0 {
                self.reservation.poll_timeout(received, cx).map(Err)
            } else {
                Poll::Pending
            }
        })
        .await;
        if self.received.len() >= SMALL_BYTES {
            self.charge.resize(self.received.buffer_bytes());
            if !self.charge.budget().allows_backlog() {
                self.received.read_less();
            }
        }
        match has_more {
            Ok(has_more) => self.note_read(has_more)?,
            Err(late) => self.error = Some(format!("ERR Protocol error: the command {late}")),
        }
        if !self.reserve(in_use) {
            self.memory = InputMemory::Lacking;
        }
        Ok(())
    }

    fn note_read(&mut self, has_more: io::Result<bool>) -> io::Result<()> {
        self.has_ended = !matches!(has_more, Ok(true));
        has_more?;
        let idle_since = self.idle_since.take();
        self.has_given_up = self.has_ended && idle_since.is_some_and(|since| since.elapsed() > IDLE_TIMEOUT);
        Ok(())
    }

    /// Reads what is left of the input of a broken connection.
    pub(super) async fn read_rest(&mut self, in_use: usize) -> io::Result<()> {
        while self.may_read_ahead() && self.reserve(in_use + BLOCK_BYTES) {
            self.read_ahead(in_use).await?;
        }
        Ok(())
    }

    /// Tells whether the next command follows a MULTI.
    pub(super) fn set_in_transaction(&mut self, is_in_transaction: bool) {
        self.received.is_in_transaction = is_in_transaction;
    }

    /// Which part of a command [`Self::next`] has last returned.
    pub(super) fn part(&self) -> Part {
        self.received.part
    }

    /// The next command; `None` if it has not arrived completely.
    ///
    /// # Errors
    /// Why the connection must end: the command is invalid or late, or there was no memory for it in time.
    pub(super) fn next(&mut self, in_use: usize, is_idle: bool) -> Result<Option<Words>, String> {
        if let Some(words) = self.parse().map_err(|ProtocolError(message)| message)? {
            if self.memory == InputMemory::Lacking {
                self.memory = InputMemory::Reserved;
            }
            self.incomplete_bytes = 0;
            self.error = None;
            self.reservation.stop_waiting();
            return Ok(Some(words));
        }
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if !self.received.is_in_transaction {
            self.kept = None;
        }
        self.received.shrink();
        self.incomplete_bytes = self.received.command_bytes();
        if !matches!(self.memory, InputMemory::Awaited(..)) {
            self.memory = if self.reserve(in_use) {
                InputMemory::Reserved
            } else if is_idle {
                InputMemory::Awaited(self.memory_bytes(in_use), Instant::now())
            } else {
                InputMemory::Lacking
            };
        }
        if self.incomplete_bytes == 0 || self.memory != InputMemory::Reserved {
            self.reservation.stop_waiting();
        }
        Ok(None)
    }

    fn parse(&mut self) -> Result<Option<Words>, ProtocolError> {
        loop {
            let words = self.received.next()?;
            if words.is_some() || !self.ahead.move_to(&mut self.received) {
                return Ok(words);
            }
        }
    }

    /// Reserves memory for what was received, and for the commands in use. False if there is not enough.
    fn reserve(&mut self, in_use: usize) -> bool {
        let bytes = self.memory_bytes(in_use);
        self.reservation.shrink_to(bytes);
        self.reservation.try_grow_to(bytes)
    }

    fn memory_bytes(&self, in_use: usize) -> usize {
        self.received.memory() + self.ahead.memory() + in_use
    }
}
