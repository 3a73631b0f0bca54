//! A client's input. It is read ahead while earlier commands run, as far as the memory budget allows.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use groupcache_memory::connection_budget::{Charge, ConnectionBudget, Purpose};
use groupcache_ports::outgoing::SMALL_BYTES;
use groupcache_ports::spare_buffers::SpareBuffers;
use tokio::io::{AsyncRead, ReadHalf};
use tokio::time::Instant;

use crate::calls::incoming::{BudgetExhausted, ReceiveError, Reservation};
use crate::redis::request::{MAX_COMMAND_BYTES, Part, ProtocolError, ReceiveBuffer, Words};

/// A client that closes its input after being idle this long has given up waiting. One that closes it right after its
/// last command, as `printf … | nc` does, still expects its commands to run.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_millis(100);

/// The input of one connection.
pub(super) struct Input<I> {
    io: ReadHalf<I>,
    received: ReceiveBuffer,
    /// The memory of that buffer while input waits in it.
    charge: Charge,
    spare: SpareBuffers,
    reservation: Reservation,
    reserved: usize,
    /// True if the received input exceeds the memory budget. Reading pauses until a command has been consumed.
    is_full: bool,
    /// True once the client sends no more.
    pub(super) has_ended: bool,
    /// True if the client has probably given up. Skipping its writes only saves work.
    pub(super) has_given_up: bool,
    /// When the input became idle.
    idle_since: Option<Instant>,
    /// True if the session waits for the rest of a command.
    is_incomplete: bool,
    /// Why the session stopped waiting for it.
    receive_error: Option<ReceiveError>,
}

impl<I: AsyncRead> Input<I> {
    pub(super) fn new(io: ReadHalf<I>, reservation: Reservation, budget: &ConnectionBudget) -> Self {
        Input {
            io,
            received: ReceiveBuffer::default(),
            charge: budget.charge(Purpose::Call),
            spare: SpareBuffers::new(budget),
            reservation,
            reserved: 0,
            is_full: false,
            has_ended: false,
            has_given_up: false,
            idle_since: None,
            is_incomplete: false,
            receive_error: None,
        }
    }

    /// Reads more input if the budget allows it in addition to the `in_use` bytes; otherwise never completes.
    pub(super) async fn read(&mut self, in_use: usize) -> io::Result<()> {
        if self.has_ended || self.is_full {
            std::future::pending::<()>().await;
        }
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
            if self.is_incomplete {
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
            Ok(Ok(has_more)) => self.has_ended = !has_more,
            Ok(Err(error)) => {
                self.has_ended = true;
                return Err(error);
            }
            Err(receive_error) => {
                self.receive_error = Some(receive_error);
                return Ok(());
            }
        }
        let idle_since = self.idle_since.take();
        self.has_given_up = self.has_ended && idle_since.is_some_and(|since| since.elapsed() > IDLE_TIMEOUT);
        self.is_full = self.received.len() > MAX_COMMAND_BYTES || self.reserve(in_use).is_err();
        Ok(())
    }

    /// Reads what is left of the input of a broken connection.
    pub(super) async fn read_rest(&mut self, in_use: usize) -> io::Result<()> {
        while !self.has_ended && !self.is_full && self.receive_error.is_none() {
            self.read(in_use).await?;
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
    /// Why the connection must end: the command is invalid or late, or there is no memory for it although no earlier
    /// one is running.
    pub(super) fn next(&mut self, in_use: usize, is_idle: bool) -> Result<Option<Words>, String> {
        let words = self.received.next().map_err(|ProtocolError(message)| message)?;
        if words.is_some() {
            self.is_full = false;
            self.is_incomplete = false;
            self.receive_error = None;
            self.reservation.stop_waiting();
            return Ok(words);
        }
        if let Some(receive_error) = self.receive_error {
            return Err(format!("ERR Protocol error: the command {receive_error}"));
        }
        self.received.shrink();
        let fits = self.reserve(in_use);
        self.is_full = fits.is_err();
        if is_idle {
            fits.map_err(|exhausted| format!("ERR {exhausted}"))?;
        }
        self.is_incomplete = self.received.len() > 0 && !self.is_full;
        if !self.is_incomplete {
            self.reservation.stop_waiting();
        }
        Ok(None)
    }

    /// Reserves memory for what was received, and for the commands in use.
    fn reserve(&mut self, in_use: usize) -> Result<(), BudgetExhausted> {
        let bytes = self.received.memory() + in_use;
        if bytes < self.reserved / 2 {
            self.reservation.release();
        }
        self.reserved = bytes;
        self.reservation.grow_to(bytes as u64)
    }
}
