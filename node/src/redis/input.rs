//! What a client sends. It is read ahead while earlier commands run, as far as the memory for requests allows.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;

use groupcache_member::ports::deadlines;
use tokio::io::{AsyncRead, ReadHalf};
use tokio::time::{Instant, timeout};

use crate::calls::incoming::{NoRoom, Room};
use crate::redis::request::{MAX_COMMAND_BYTES, ProtocolError, ReceiveBuffer, Words};

/// How long a command may take to arrive completely: as long as a call.
pub(super) const COMMAND_TIMEOUT: Duration = deadlines::MAX_DEADLINE;

/// How long the end of the input may take to be reported after a suspension of the process.
const NOTICE_TIME: Duration = Duration::from_millis(10);

/// A client that ends its input after so long a silence has given up waiting. One that ends it with its last command,
/// as `printf … | nc` does, still wants its commands to be run.
const PATIENCE: Duration = Duration::from_millis(100);

/// The input of one connection.
pub(super) struct Input<I> {
    io: ReadHalf<I>,
    received: ReceiveBuffer,
    room: Room,
    reserved: usize,
    /// True if there was no memory for what was received. Then no more is read until a command was taken.
    is_full: bool,
    /// True once the client sends no more.
    pub(super) has_ended: bool,
    /// True if it has given up: it may repeat its changes at another node, and make newer ones.
    pub(super) has_left: bool,
    /// Since when there was nothing to read.
    silent_since: Option<Instant>,
    /// When the rest of an incomplete command must have arrived.
    pub(super) arrives_by: Option<Instant>,
}

impl<I: AsyncRead> Input<I> {
    pub(super) fn new(io: ReadHalf<I>, room: Room) -> Self {
        Input {
            io,
            received: ReceiveBuffer::default(),
            room,
            reserved: 0,
            is_full: false,
            has_ended: false,
            has_left: false,
            silent_since: None,
            arrives_by: None,
        }
    }

    /// Reads more, if there is memory for it beside the commands `in_use`; else it waits forever.
    pub(super) async fn read(&mut self, in_use: usize) -> io::Result<()> {
        if self.has_ended || self.is_full {
            std::future::pending::<()>().await;
        }
        self.has_ended = {
            let mut read = pin!(self.received.read(&mut self.io));
            let noting_silence = poll_fn(|cx| {
                let read = read.as_mut().poll(cx);
                if read.is_pending() {
                    self.silent_since.get_or_insert_with(Instant::now);
                }
                read
            });
            !noting_silence.await?
        };
        let silent_since = self.silent_since.take();
        self.has_left = self.has_ended && silent_since.is_some_and(|since| since.elapsed() > PATIENCE);
        self.is_full = self.received.len() > MAX_COMMAND_BYTES || self.reserve(in_use).is_err();
        Ok(())
    }

    /// Reads everything that has arrived.
    pub(super) async fn read_all(&mut self, in_use: usize) -> io::Result<()> {
        while !self.has_ended && !self.is_full {
            match timeout(NOTICE_TIME, self.read(in_use)).await {
                Ok(read) => read?,
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// The next command; `None` if it has not arrived completely.
    ///
    /// # Errors
    /// Why the connection must end: the command is invalid, or there is no memory for it although no earlier one is
    /// running.
    pub(super) fn next(&mut self, in_use: usize, is_idle: bool) -> Result<Option<Words>, String> {
        let words = self.received.next().map_err(|ProtocolError(message)| message)?;
        if words.is_some() {
            (self.is_full, self.arrives_by) = (false, None);
            return Ok(words);
        }
        self.received.shrink();
        let has_room = self.reserve(in_use);
        self.is_full = has_room.is_err();
        if is_idle {
            has_room.map_err(|no_room| format!("ERR {no_room}"))?;
        }
        if self.received.len() == 0 || self.is_full {
            self.arrives_by = None;
        } else {
            self.arrives_by.get_or_insert_with(|| Instant::now() + COMMAND_TIMEOUT);
        }
        Ok(None)
    }

    /// Reserves memory for what was received, and for the commands in use.
    fn reserve(&mut self, in_use: usize) -> Result<(), NoRoom> {
        let bytes = self.received.len() + in_use;
        if bytes < self.reserved / 2 {
            self.room.release();
        }
        self.reserved = bytes;
        self.room.grow_to(bytes as u64)
    }
}
