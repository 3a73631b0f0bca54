//! A minimal `Session` client that holds a lease and counts its loans. It never blocks, so one thread runs thousands.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::http2::{
    ACK, DATA, END_HEADERS, HEADERS, PING, PREFACE, SETTINGS, field, frame, headers, varint, with_prefix,
};

const RESET: u8 = 3;
const GO_AWAY: u8 = 7;
const FRAME_HEADER_BYTES: usize = 9;
const MESSAGE_HEADER_BYTES: usize = 5;

/// How soon it looks for the answer to a heartbeat.
const READ_DELAY: Duration = Duration::from_millis(200);

/// How often an idle client looks for invalidations.
const IDLE_READ_DELAY: Duration = Duration::from_secs(2);

/// One stream on its own connection. It can receive 64 KiB in all, the initial flow-control window.
#[derive(Debug)]
pub struct LeaseStream {
    socket: TcpStream,
    frames: Vec<u8>,
    messages: Vec<u8>,
    /// When the heartbeat without an answer was sent.
    heartbeat: Option<Instant>,
    /// The calls for the next heartbeat's message.
    calls: Vec<u8>,
    /// True if it lets its first lease expire, like a client that reads no more.
    pub is_idle: bool,
    /// When [`LeaseStream::step`] has something to do.
    pub due: Instant,
    /// The end of its lease.
    pub lease_end: Instant,
    /// The number of loans so far.
    pub loans: usize,
    /// The number of invalidations of prefixes so far.
    pub removed_prefixes: usize,
}

impl LeaseStream {
    /// Opens a stream. Its first heartbeat will also borrow these keys.
    ///
    /// # Errors
    /// When the node does not accept the connection.
    pub fn open(node: SocketAddr, group: &str, keys: &[String]) -> Result<Self> {
        let mut socket = TcpStream::connect(node)?;
        socket.set_nodelay(true)?;
        let call = frame(HEADERS, END_HEADERS, 1, &headers("SessionService/Session"));
        socket.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &[]), &call].concat())?;
        socket.set_nonblocking(true)?;
        let keys: Vec<u8> = keys.iter().flat_map(|key| field(1, key)).collect();
        let get_many = [number_field(1, 1), field(4, keys)].concat();
        Ok(LeaseStream {
            socket,
            frames: Vec::new(),
            messages: Vec::new(),
            heartbeat: None,
            calls: field(1, [field(1, group), field(2, get_many), number_field(4, 1)].concat()),
            is_idle: false,
            due: Instant::now(),
            lease_end: Instant::now(),
            loans: 0,
            removed_prefixes: 0,
        })
    }

    /// Handles what has arrived, and sends a heartbeat if one is due.
    ///
    /// # Errors
    /// When the node has closed the stream.
    pub fn step(&mut self) -> Result<()> {
        self.read_frames()?;
        while let Some(message) = take_message(&mut self.messages) {
            for lease in fields(&message, 6)? {
                self.handle(lease.bytes)?;
            }
        }
        let now = Instant::now();
        if now < self.due {
            return Ok(());
        }
        self.due = now + READ_DELAY;
        if self.heartbeat.is_some() {
            return Ok(());
        }
        if self.is_idle && self.calls.is_empty() {
            self.due = now + IDLE_READ_DELAY;
        } else {
            self.heartbeat = Some(now);
            let calls = std::mem::take(&mut self.calls);
            let resumable_heartbeat = [number_field(1, 1), number_field(4, 1)].concat();
            self.send(&[calls, field(4, resumable_heartbeat)].concat())?;
        }
        Ok(())
    }

    /// Handles a `LeaseResponse`.
    fn handle(&mut self, lease: &[u8]) -> Result<()> {
        for invalidation in fields(lease, 1)? {
            self.removed_prefixes += fields(invalidation.bytes, 5)?.len();
            self.send(&field(4, number_field(2, number(invalidation.bytes, 1)?)))?;
        }
        for renewal in fields(lease, 2)? {
            let sent = self.heartbeat.take().context("a renewal without a heartbeat")?;
            self.lease_end = self.lease_end.max(sent + Duration::from_millis(number(renewal.bytes, 1)?));
            self.due = sent + Duration::from_millis(number(renewal.bytes, 2)?);
        }
        self.loans += fields(lease, 3)?.len();
        Ok(())
    }

    fn read_frames(&mut self) -> Result<()> {
        match self.socket.read_to_end(&mut self.frames) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            ended => bail!("the node has closed the connection: {ended:?}"),
        }
        while let [high, middle, low, kind, flags, ..] = self.frames[..] {
            let end = FRAME_HEADER_BYTES + u32::from_be_bytes([0, high, middle, low]) as usize;
            let Some(payload) = self.frames.get(FRAME_HEADER_BYTES..end) else { break };
            match kind {
                DATA => self.messages.extend(payload),
                SETTINGS if flags != ACK => self.socket.write_all(&frame(SETTINGS, ACK, 0, &[]))?,
                PING => self.socket.write_all(&frame(PING, ACK, 0, payload))?,
                RESET | GO_AWAY => bail!("the node has ended the stream with a frame of type {kind}"),
                _ => {}
            }
            self.frames.drain(..end);
        }
        Ok(())
    }

    fn send(&mut self, message: &[u8]) -> Result<()> {
        Ok(self.socket.write_all(&frame(DATA, 0, 1, &with_prefix(message)))?)
    }
}

fn take_message(bytes: &mut Vec<u8>) -> Option<Vec<u8>> {
    let [_, length @ ..] = *bytes.first_chunk::<MESSAGE_HEADER_BYTES>()?;
    let end = MESSAGE_HEADER_BYTES + u32::from_be_bytes(length) as usize;
    (bytes.len() >= end).then(|| bytes.drain(..end).skip(MESSAGE_HEADER_BYTES).collect())
}

fn number_field(field: u8, value: u64) -> Vec<u8> {
    [vec![field << 3], varint(value)].concat()
}

/// A protobuf field: a number, or a length and that many bytes.
struct Field<'a> {
    number: u64,
    bytes: &'a [u8],
}

fn fields(mut message: &[u8], wanted: u64) -> Result<Vec<Field<'_>>> {
    let mut found = Vec::new();
    while !message.is_empty() {
        let tag = take_varint(&mut message)?;
        let number = take_varint(&mut message)?;
        let length = if tag & 7 == 2 { number as usize } else { 0 };
        let bytes = message.split_off(..length).context("a truncated field")?;
        found.extend((tag >> 3 == wanted).then_some(Field { number, bytes }));
    }
    Ok(found)
}

fn number(message: &[u8], wanted: u64) -> Result<u64> {
    Ok(fields(message, wanted)?.last().map_or(0, |field| field.number))
}

fn take_varint(bytes: &mut &[u8]) -> Result<u64> {
    let last = bytes.iter().position(|byte| *byte < 0x80);
    let digits = last.and_then(|last| bytes.split_off(..=last)).context("a truncated number")?;
    Ok(digits.iter().rev().fold(0, |value, digit| value << 7 | u64::from(digit & 0x7f)))
}
