//! Encodes replies in the protocol version of the client.

use bytes::{BufMut, Bytes};
use groupcache_cluster::operation::AddError;

use crate::access::Denied;
use crate::calls::CallError;
use crate::redis::output::Output;

/// Maximum number of bytes of a command that an error message echoes.
pub(super) const SHOWN_BYTES: usize = 128;

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// A short text, such as `OK`.
    Simple(&'static str),
    /// A short text that a script has chosen.
    Status(String),
    /// A failure; its first word is its kind.
    Error(String),
    /// A number.
    Integer(i64),
    /// Bytes.
    Bulk(Bytes),
    /// No value.
    Nil,
    /// A null array: the watched key of a transaction was modified.
    NilArray,
    /// Several replies.
    Array(Vec<Reply>),
    /// The beginning of an array. Its items are the next replies.
    ArrayOf(usize),
    /// The parts of a long reply in the client's protocol version. As an array, it would take several times the memory.
    Encoded(Vec<Bytes>),
    /// Names with their values.
    Map(Vec<(Reply, Reply)>),
    /// An out-of-band message (RESP3 only).
    Push(Vec<Reply>),
}

/// The message of an error. A denial does not name the group, because a command can use groups that its client has not
/// named and must not learn of.
pub(super) fn message_of(error: &CallError) -> String {
    match error {
        CallError::Denied(Denied::NotAllowed { token, verb, allowed, .. }) => {
            format!(
                "the token {token:?} does not allow {verb} in a group that this command uses; \
                 it allows {verb} in {allowed}"
            )
        }
        error => error.to_string(),
    }
}

impl Reply {
    pub(super) const OK: Reply = Reply::Simple("OK");

    pub(super) fn text(text: impl Into<String>) -> Self {
        Reply::Bulk(text.into().into())
    }

    pub(super) fn error(text: impl Into<String>) -> Self {
        Reply::Error(text.into())
    }

    /// The reply to a command that failed.
    ///
    /// It never starts with `TRYAGAIN`, `LOADING` or another word after which clients retry by themselves. They would
    /// resend the whole pipeline, including the writes that have succeeded.
    pub(super) fn failure(error: &CallError) -> Self {
        let kind = match error {
            CallError::Denied(Denied::Missing(hint)) => {
                return Reply::error(format!("NOAUTH Authentication required.{hint}"));
            }
            CallError::Denied(_) | CallError::FlushForbidden(_) => "NOPERM",
            CallError::Add(AddError::NotANumber) => {
                return Reply::error("ERR value is not an integer or out of range");
            }
            CallError::Add(AddError::Overflow) => {
                return Reply::error("ERR increment or decrement would overflow");
            }
            // Some client libraries recognize this error by the beginning of its text.
            CallError::GroupFull => "OOM command not allowed when used memory > 'maxmemory':",
            _ => "ERR",
        };
        Reply::Error(format!("{kind} {}", message_of(error)))
    }

    /// Appends the encoded reply. `version`: 2 or 3.
    pub(super) fn write(&self, version: u8, output: &mut Output) {
        let to = &mut output.text;
        let mut head = |kind: u8, number: i64| {
            to.put_u8(kind);
            // Faster than the formatting of the standard library.
            let mut digits = [0; 20];
            let mut at = digits.len();
            let mut left = number.unsigned_abs();
            loop {
                at -= 1;
                digits[at] = b'0' + u8::try_from(left % 10).unwrap_or_default();
                left /= 10;
                if left == 0 {
                    break;
                }
            }
            if number < 0 {
                to.put_u8(b'-');
            }
            to.put_slice(&digits[at..]);
            to.put_slice(b"\r\n");
        };
        let length = |length: usize| i64::try_from(length).unwrap_or(i64::MAX);
        match self {
            Reply::Simple(text) => {
                to.put_u8(b'+');
                to.put_slice(text.as_bytes());
                to.put_slice(b"\r\n");
            }
            Reply::Status(text) | Reply::Error(text) => {
                to.put_u8(if matches!(self, Reply::Error(_)) { b'-' } else { b'+' });
                // A line break would begin another reply.
                to.extend(text.bytes().map(|byte| if byte.is_ascii_control() { b' ' } else { byte }));
                to.put_slice(b"\r\n");
            }
            Reply::Integer(number) => head(b':', *number),
            Reply::Bulk(bytes) => {
                head(b'$', length(bytes.len()));
                output.put_value(bytes);
                output.text.put_slice(b"\r\n");
            }
            Reply::Nil | Reply::NilArray if version == 3 => to.put_slice(b"_\r\n"),
            Reply::Nil => to.put_slice(b"$-1\r\n"),
            Reply::NilArray => head(b'*', -1),
            Reply::Array(items) => {
                head(b'*', length(items.len()));
                items.iter().for_each(|item| item.write(version, output));
            }
            Reply::ArrayOf(items) => head(b'*', length(*items)),
            Reply::Encoded(parts) => parts.iter().for_each(|part| output.put_value(part)),
            Reply::Push(items) => {
                head(if version == 3 { b'>' } else { b'*' }, length(items.len()));
                items.iter().for_each(|item| item.write(version, output));
            }
            Reply::Map(pairs) => {
                let (kind, count) = if version == 3 { (b'%', pairs.len()) } else { (b'*', pairs.len() * 2) };
                head(kind, length(count));
                for (name, value) in pairs {
                    name.write(version, output);
                    value.write(version, output);
                }
            }
        }
    }
}

/// The beginning of a word, for a message.
pub(super) fn excerpt(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_BYTES)]).into_owned()
}

#[cfg(test)]
mod tests {
    use resp_rs::resp3::{Frame, parse_frame};

    use super::*;

    #[test]
    fn a_client_can_parse_replies() {
        let all = Reply::Array(vec![
            Reply::OK,
            Reply::Error("ERR a\r\n+line".into()),
            Reply::Integer(i64::MIN),
            Reply::Integer(10),
            Reply::text("ä\r\n"),
            Reply::Nil,
            Reply::Map(vec![(Reply::text("proto"), Reply::Integer(3))]),
            Reply::Push(vec![Reply::text("invalidate"), Reply::Nil]),
        ]);
        let mut written = Output::default();
        all.write(3, &mut written);
        let (frame, rest) = parse_frame(written.text.freeze()).unwrap();
        let bulk = |text: &'static str| Frame::BulkString(Some(text.into()));
        assert!(rest.is_empty());
        assert_eq!(
            frame,
            Frame::Array(Some(vec![
                Frame::SimpleString("OK".into()),
                Frame::Error("ERR a  +line".into()),
                Frame::Integer(i64::MIN),
                Frame::Integer(10),
                bulk("ä\r\n"),
                Frame::Null,
                Frame::Map(vec![(bulk("proto"), Frame::Integer(3))]),
                Frame::Push(vec![bulk("invalidate"), Frame::Null]),
            ]))
        );
        let mut old = Output::default();
        Reply::Array(vec![Reply::Nil, Reply::Map(vec![(Reply::Integer(1), Reply::Integer(-2))])])
            .write(2, &mut old);
        assert_eq!(&old.text[..], b"*2\r\n$-1\r\n*2\r\n:1\r\n:-2\r\n");
    }
}
