//! A replication connection, which the driver does not support. It runs commands and then streams changes.

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Duration, Instant, timeout_at};

use crate::error::{Error, Failure};
use crate::server::{Login, Server, Stream, dial, permit};

/// Longer messages, which contain a large row, are truncated to a prefix that identifies the table.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
const KEPT_BYTES: usize = 64;

/// How much is read at once.
const READ_BYTES: usize = 64 << 10;

/// How often the confirmed position is reported to the server. This also serves as a keepalive.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Without a keepalive for this long, the server releases the slot to another reader. While it waits for other
/// transactions in order to create a slot, it would not notice that the connection has closed.
const OPTIONS: &str = "-c wal_sender_timeout=5s -c client_connection_check_interval=1s";

/// The name by which `synchronous_standby_names` would select this connection.
const APPLICATION: &str = "groupcache-node";

/// The SQLSTATE for insufficient privilege.
const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// A connection in replication mode.
pub(crate) struct Session {
    stream: Box<dyn Stream>,
    input: BytesMut,
    /// The remaining bytes of a truncated message, which are skipped.
    excess: usize,
    /// What was not sent yet.
    output: BytesMut,
    confirmed: u64,
    status_due: Instant,
}

/// A message of the server.
struct Frame {
    tag: u8,
    body: Bytes,
    is_cut: bool,
}

/// A message of the replication stream.
pub(crate) enum Message {
    /// An output plugin message, which is truncated if `is_cut` is set.
    Data { body: Bytes, is_cut: bool },
    /// Everything before this position was sent.
    Progress(u64),
}

impl Session {
    /// Connects and logs in.
    pub(crate) async fn open(server: &dyn Server) -> Result<Self, Error> {
        let login = server.login().map_err(Error::Unavailable)?;
        let mut session = Session {
            stream: dial(server, permit(server).await?).await?.stream,
            input: BytesMut::new(),
            excess: 0,
            output: BytesMut::new(),
            confirmed: 0,
            status_due: Instant::now() + STATUS_INTERVAL,
        };
        let parameters = [
            ("user", login.user.as_str()),
            ("database", login.database.as_str()),
            ("replication", "database"),
            ("client_encoding", "UTF8"),
            ("application_name", APPLICATION),
            ("options", OPTIONS),
        ];
        frontend::startup_message(parameters, &mut session.output).map_err(broken)?;
        session.log_in(&login).await?;
        Ok(session)
    }

    async fn log_in(&mut self, login: &Login) -> Result<(), Error> {
        let user = login.user.as_bytes();
        let password = login.password.as_slice();
        let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
        loop {
            let Frame { tag, mut body, .. } = self.answer(&login.user).await?;
            match tag {
                b'Z' => return Ok(()),
                b'R' => {}
                _ => continue,
            }
            let output = &mut self.output;
            match body.try_get_u32().map_err(truncated)? {
                0 => Ok(()),
                3 => frontend::password_message(password, output),
                5 => {
                    let salt = body.try_get_u32().map_err(truncated)?.to_be_bytes();
                    frontend::password_message(md5_hash(user, password, salt).as_bytes(), output)
                }
                10 => frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), output),
                11 => scram.update(&body).and_then(|()| frontend::sasl_response(scram.message(), output)),
                12 => scram.finish(&body),
                other => {
                    let reason = format!("unsupported authentication method {other}");
                    return Err(Error::Unavailable(reason));
                }
            }
            .map_err(broken)?;
        }
    }

    /// Executes a statement, and ignores its rows.
    pub(crate) async fn execute(&mut self, statement: &str) -> Result<(), Error> {
        frontend::query(statement, &mut self.output).map_err(broken)?;
        let mut result = Ok(());
        loop {
            match self.answer("").await {
                Ok(Frame { tag: b'Z', .. }) => return result,
                Ok(_) => {}
                Err(error @ Error::Disconnected(_)) => return Err(error),
                Err(error) => result = Err(error),
            }
        }
    }

    /// Starts the stream of changes from a slot. Then [`Session::next`] returns them.
    pub(crate) async fn start(&mut self, slot: &str, publication: &str) -> Result<(), Error> {
        let name = format!("\"{}\"", publication.replace('"', "\"\"")).replace('\'', "''");
        // Protocol 2 streams large transactions while they are in progress. Protocol 1 spills them to disk, and later
        // commits have to wait behind them.
        let options = format!("proto_version '2', streaming 'on', publication_names '{name}'");
        let command = format!("START_REPLICATION SLOT \"{slot}\" LOGICAL 0/0 ({options})");
        frontend::query(&command, &mut self.output).map_err(broken)?;
        while self.answer("").await?.tag != b'W' {}
        Ok(())
    }

    /// Records that everything before this position has been processed.
    pub(crate) fn confirm(&mut self, position: u64) {
        self.confirmed = self.confirmed.max(position);
    }

    /// Allows the server to discard the confirmed WAL before `limit`.
    pub(crate) fn advance_slot(&mut self, limit: u64) {
        self.add_positions(0, self.confirmed.min(limit));
        self.add_status();
    }

    pub(crate) fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Returns the next message, and periodically reports the confirmed position. If `reads` is false, it only reports.
    /// Cancel safe: all buffered input and output is kept in `self`.
    pub(crate) async fn next(&mut self, reads: bool) -> Result<Message, Error> {
        loop {
            if Instant::now() >= self.status_due {
                self.add_status();
            }
            self.flush().await?;
            let status_due = self.status_due;
            if !reads {
                tokio::time::sleep_until(status_due).await;
                continue;
            }
            let Ok(frame) = timeout_at(status_due, self.answer("")).await else { continue };
            let Frame { tag, mut body, is_cut } = frame?;
            match (tag, body.first()) {
                // The kind of message, two positions and the time.
                (b'd', Some(b'w')) if body.len() >= 25 => {
                    body.advance(25);
                    return Ok(Message::Data { body, is_cut });
                }
                (b'd', Some(b'k')) => {
                    body.advance(1);
                    let position = body.try_get_u64().map_err(truncated)?;
                    if body.last() == Some(&1) {
                        self.status_due = Instant::now();
                    }
                    return Ok(Message::Progress(position));
                }
                (b'c', _) => return Err(Error::Disconnected("the server has ended the stream".to_owned())),
                _ => {}
            }
        }
    }

    fn add_status(&mut self) {
        self.status_due = Instant::now() + STATUS_INTERVAL;
        // Without a flushed position, the server never chooses this connection as a synchronous standby. A server that
        // shuts down waits for the written position instead.
        self.add_positions(self.confirmed, 0);
    }

    fn add_positions(&mut self, written: u64, flushed: u64) {
        self.output.put_u8(b'd');
        self.output.put_u32(4 + 1 + 4 * 8 + 1);
        self.output.put_u8(b'r');
        // No applied position and no time, which the server does not need; no answer is needed.
        for number in [written, flushed, 0, 0] {
            self.output.put_u64(number);
        }
        self.output.put_u8(0);
    }

    async fn flush(&mut self) -> Result<(), Error> {
        while !self.output.is_empty() {
            self.stream.write_buf(&mut self.output).await.map_err(broken)?;
        }
        self.stream.flush().await.map_err(broken)
    }

    /// Flushes pending output and returns the next message, converting a server error to `Err`. `user` is the role to
    /// name in the hint about missing privileges.
    async fn answer(&mut self, user: &str) -> Result<Frame, Error> {
        self.flush().await?;
        let frame = loop {
            let skipped = self.excess.min(self.input.len());
            self.input.advance(skipped);
            self.excess -= skipped;
            if self.excess == 0
                && let Some(frame) = self.split_frame()?
            {
                break frame;
            }
            self.input.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.input).await.map_err(broken)? == 0 {
                return Err(Error::Disconnected("the server has closed the connection".to_owned()));
            }
        };
        if frame.tag == b'E' { Err(server_error(&frame.body, user)) } else { Ok(frame) }
    }

    fn split_frame(&mut self) -> Result<Option<Frame>, Error> {
        let Some(([tag, length @ ..], rest)) = self.input.split_first_chunk::<5>() else { return Ok(None) };
        let tag = *tag;
        let length = u32::from_be_bytes(*length) as usize;
        let length = length.checked_sub(4).ok_or_else(|| broken("invalid message length"))?;
        let is_cut = length > MAX_MESSAGE_BYTES;
        let kept = if is_cut { KEPT_BYTES } else { length };
        if rest.len() < kept {
            return Ok(None);
        }
        self.input.advance(5);
        self.excess = length - kept;
        Ok(Some(Frame { tag, body: self.input.split_to(kept).freeze(), is_cut }))
    }
}

/// True if this value of `synchronous_standby_names` matches a replication connection of a node.
pub(super) fn may_be_standby(names: &str) -> bool {
    let mut names = names.split(|letter: char| letter.is_whitespace() || "(),\"".contains(letter));
    names.any(|name| name == "*" || name.eq_ignore_ascii_case(APPLICATION))
}

/// Parses an ErrorResponse, whose fields each start with a type letter and end with a NUL.
fn server_error(fields: &[u8], user: &str) -> Error {
    let severity = field(fields, b'V');
    let code = field(fields, b'C');
    let error = Error::from(Failure::of(&code, &field(fields, b'M'), severity != "ERROR"));
    if code == INSUFFICIENT_PRIVILEGE && !user.is_empty() {
        let user = user.replace('"', "\"\"");
        return Error::Unavailable(format!(
            "{error}; a managed service has a role such as rds_replication to grant, elsewhere run: alter role \"{user}\" replication"
        ));
    }
    error
}

/// The field of an error message that has this type; empty if there is none.
fn field(fields: &[u8], letter: u8) -> String {
    let found = fields.split(|byte| *byte == 0).find(|field| field.first() == Some(&letter));
    found.map(|field| String::from_utf8_lossy(&field[1..]).into_owned()).unwrap_or_default()
}

fn broken(error: impl std::fmt::Display) -> Error {
    Error::Disconnected(error.to_string())
}

pub(crate) fn truncated(_: TryGetError) -> Error {
    broken("truncated message")
}
