//! Parses commands. Invalid ones are rejected with the messages of Redis, which clients and their users know.

use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::redis::quoted;

/// Largest inline command, as in Redis.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// Largest command: the largest value, and space for a list of a thousand long keys.
pub(super) const MAX_COMMAND_BYTES: usize = (8 << 20) + (2 << 20);

/// The range of read sizes. Reads grow only for busy clients.
const READ_BYTES: Range<usize> = 4 << 10..64 << 10;

/// Maximum number of words of a command, each of which takes more memory than its bytes.
const MAX_WORDS: usize = 250_000;

/// A DEL or UNLINK with more words or bytes is consumed in parts of that size, and so may have any length. Frameworks
/// clear a cache with one DEL of all its keys.
const PART_WORDS: usize = 10_000;
const PART_BYTES: usize = 256 << 10;

/// The memory of a word in addition to its bytes: its place in the lists of words, and its framing in the input.
const WORD_OVERHEAD: usize = 64;

/// Longest line with a number.
const MAX_NUMBER_BYTES: usize = 32;

/// A word of this size keeps at most about twice its size in memory, so it can outlive its command without a copy.
const LARGE_WORD_BYTES: usize = 64 << 10;

/// After this many bytes of a command, the buffer grows to the announced length of a word in one step. Before that, a
/// client could hold memory without sending anything.
const TRUSTED_BYTES: usize = 16 << 10;

/// The words of one command, its name first. Cheap to clone.
pub type Words = Arc<[Bytes]>;

/// The memory of a command.
pub(super) fn bytes_of(words: &[Bytes]) -> usize {
    words.iter().map(|word| word.len() + WORD_OVERHEAD).sum()
}

/// Why the input is not a command. The connection ends, because the start of the next command cannot be found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub String);

/// Which part of a command some words are. Each part starts with the command's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Part {
    #[default]
    Whole,
    /// More keys follow.
    NotLast,
    Last,
}

/// A DEL or UNLINK of which a part has been consumed.
#[derive(Debug)]
struct SplitRemoval {
    name: Bytes,
    missing_keys: usize,
}

/// Received input that has not been consumed as a command yet.
#[derive(Debug, Default)]
pub struct ReceiveBuffer {
    /// All of the input.
    bytes: BytesMut,
    /// The complete words of an incomplete command.
    words: Vec<Range<usize>>,
    /// Where the incomplete word of that command ends; 0 if that is not known.
    word_end: usize,
    /// The size of the allocation behind `bytes`, which the words of commands share.
    block_bytes: usize,
    last_read: usize,
    /// True if its memory is larger than that for a read. It is reused while large commands follow each other.
    is_large: bool,
    split_removal: Option<SplitRemoval>,
    /// What [`Self::next`] has last returned.
    pub(super) part: Part,
    /// True between MULTI and EXEC, where no part of a command may run yet.
    pub(super) is_in_transaction: bool,
}

impl ReceiveBuffer {
    /// Reads more input. Returns false at its end.
    pub async fn read(&mut self, io: &mut (impl AsyncRead + Unpin)) -> io::Result<bool> {
        poll_fn(|cx| self.poll_read(io, cx)).await
    }

    /// Frees the memory of an empty buffer. That can happen between two parts of a command, so their state stays.
    pub(super) fn free(&mut self) {
        *self = ReceiveBuffer {
            split_removal: self.split_removal.take(),
            part: self.part,
            is_in_transaction: self.is_in_transaction,
            ..ReceiveBuffer::default()
        };
    }

    pub(super) fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<bool>> {
        let wanted = (2 * self.last_read).clamp(READ_BYTES.start, READ_BYTES.end);
        // Reuse an unshared buffer from its start, which is still in the CPU cache.
        let reclaimed = if self.is_large { self.block_bytes } else { wanted };
        let fits = self.bytes.is_empty() && self.bytes.try_reclaim(reclaimed);
        if !fits && self.bytes.capacity() - self.bytes.len() < READ_BYTES.start / 4 {
            let missing = self.word_end.saturating_sub(self.bytes.len());
            let is_announced = missing > 0 && self.bytes.len() >= TRUSTED_BYTES && self.last_read > 0;
            self.bytes.reserve(if is_announced { missing + READ_BYTES.start } else { wanted });
            self.block_bytes = self.block_bytes.max(self.bytes.capacity());
        }
        self.last_read = ready!(pin!(io.read_buf(&mut self.bytes)).poll(cx))?;
        self.is_large |= self.bytes.len() > READ_BYTES.end;
        Poll::Ready(Ok(self.last_read > 0))
    }

    /// The memory for reading, without a large command, which has a reservation.
    pub(super) fn buffer_bytes(&self) -> usize {
        let unfilled = self.block_bytes.saturating_sub(self.command_bytes());
        self.block_bytes.min(READ_BYTES.end).max(unfilled) + self.words.capacity() * size_of::<Range<usize>>()
    }

    /// Makes the next buffer a small one, which grows only as input arrives.
    pub(super) fn read_less(&mut self) {
        self.last_read = 0;
    }

    /// Frees a large buffer if only small commands wait in it. An empty one is kept as a spare buffer.
    pub(super) fn shrink(&mut self) {
        if self.is_large && !self.bytes.is_empty() && self.bytes.len().max(self.word_end) < READ_BYTES.end {
            self.bytes = BytesMut::from(&self.bytes[..]);
            self.is_large = false;
            self.block_bytes = self.bytes.capacity();
            self.words.shrink_to(0);
        }
    }

    /// Removes a command from the input. A small one must not keep the buffer of a large one in memory.
    fn take(&mut self, bytes: usize) -> Bytes {
        self.shrink();
        self.bytes.split_to(bytes).freeze()
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The length of an incomplete command, as far as it is known and believed.
    pub(super) fn command_bytes(&self) -> usize {
        let received = self.bytes.len();
        if received < TRUSTED_BYTES { received } else { received.max(self.word_end) }
    }

    /// The memory for the input, with the rest of a large word and the words that were found so far.
    pub(super) fn memory(&self) -> usize {
        self.command_bytes() + self.words.len() * WORD_OVERHEAD
    }

    /// The next command, or the next part of a long DEL or UNLINK. `None` if it is incomplete.
    #[expect(clippy::should_implement_trait, reason = "more commands follow `None` after the next read")]
    pub fn next(&mut self) -> Result<Option<Words>, ProtocolError> {
        self.part = Part::Whole;
        loop {
            let words = match self.bytes.first() {
                None => return Ok(None),
                Some(b'*') => self.parse_array()?,
                Some(_) if self.split_removal.is_some() => self.parse_array()?,
                Some(_) => self.parse_line()?,
            };
            match words {
                // Empty lines and lists are ignored.
                Some(words) if words.is_empty() => {}
                words => return Ok(words),
            }
        }
    }

    /// Parses a command in RESP array form. Lengths are validated as they arrive, so an oversized command is rejected
    /// before it is fully received. Parsing resumes where it stopped when more input arrives.
    fn parse_array(&mut self) -> Result<Option<Words>, ProtocolError> {
        let Some((count, first)) = self.parse_count()? else { return Ok(None) };
        let mut at = self.words.last().map_or(first, |last| last.end + LINE_END.len());
        while self.words.len() < count {
            if (self.words.len() >= PART_WORDS || at >= PART_BYTES) && self.may_split() {
                break;
            }
            if count > MAX_WORDS && !self.words.is_empty() && !self.may_split() {
                return Err(protocol_error(&format!("{INVALID_COUNT}: at most {MAX_WORDS} arguments")));
            }
            let Some(word) = word(&self.bytes, at)? else { return Ok(None) };
            at = word.end + LINE_END.len();
            match self.bytes.get(word.end..at) {
                Some(LINE_END) => self.words.push(word),
                Some(_) => return Err(protocol_error(INVALID_LENGTH)),
                None => {
                    self.word_end = at;
                    return Ok(None);
                }
            }
        }
        self.word_end = 0;
        let command = self.take(at);
        let block_bytes = self.block_bytes;
        let word = |word: Range<usize>| {
            if (LARGE_WORD_BYTES..block_bytes / 2).contains(&word.len()) {
                Bytes::copy_from_slice(&command[word])
            } else {
                command.slice(word)
            }
        };
        let words: Words = self.words.drain(..).map(word).collect();
        self.words.shrink_to(PART_WORDS);
        if words.len() == count && self.split_removal.is_none() {
            return Ok(Some(words));
        }
        let missing_keys = count - words.len();
        Ok(Some(self.finish_part(words, missing_keys)))
    }

    /// The number of words that the input should have, and where the first begins. `None` if that is not known yet.
    fn parse_count(&self) -> Result<Option<(usize, usize)>, ProtocolError> {
        if let Some(removal) = &self.split_removal {
            return Ok(Some((removal.missing_keys, 0)));
        }
        let Some((count, first)) = number(&self.bytes, 0, INVALID_COUNT)? else { return Ok(None) };
        if count > i32::MAX.into() {
            return Err(protocol_error(INVALID_COUNT));
        }
        // A negative count means a null list, which is ignored, too.
        Ok(Some((usize::try_from(count).unwrap_or_default(), first)))
    }

    /// True if the incomplete command may run in parts.
    fn may_split(&self) -> bool {
        if self.split_removal.is_some() {
            return true;
        }
        let Some(name) = self.words.first() else { return false };
        let name = &self.bytes[name.clone()];
        !self.is_in_transaction && (name.eq_ignore_ascii_case(b"del") || name.eq_ignore_ascii_case(b"unlink"))
    }

    /// Makes these words of a removal a command of their own.
    fn finish_part(&mut self, mut words: Words, missing_keys: usize) -> Words {
        if let Some(removal) = self.split_removal.take() {
            words = [removal.name].into_iter().chain(words.iter().cloned()).collect();
        }
        if missing_keys == 0 {
            self.part = Part::Last;
        } else {
            self.part = Part::NotLast;
            self.split_removal = Some(SplitRemoval { name: detach(&words[0]), missing_keys });
        }
        words
    }

    /// Parses an inline command, which may have quoted arguments.
    fn parse_line(&mut self) -> Result<Option<Words>, ProtocolError> {
        let Some(end) = self.bytes.iter().position(|byte| *byte == b'\n') else {
            let too_long = self.bytes.len() > MAX_INLINE_BYTES;
            return if too_long { Err(protocol_error("too big inline request")) } else { Ok(None) };
        };
        let line = self.take(end + 1);
        if is_http(&line) {
            let reason = "ERR this port speaks the Redis protocol; HTTP is served on the data port";
            return Err(ProtocolError(reason.to_owned()));
        }
        if !line.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
            let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            return Ok(Some(words.map(|word| line.slice_ref(word)).collect()));
        }
        quoted::words(&line)
            .map(|words| Some(words.into()))
            .ok_or_else(|| protocol_error("unbalanced quotes in request"))
    }
}

/// True for a line of an HTTP request, which a web page can make a browser send. The page chooses its body, and even
/// its method, such as `DEL`. So neither that line nor a later one may run.
fn is_http(line: &[u8]) -> bool {
    let mut words = line.trim_ascii_end().split(|byte| *byte == b' ');
    match [words.next(), words.next(), words.next(), words.next()] {
        [_, Some([b'/', ..]), Some(b"HTTP/1.1"), None] => true,
        [Some(first), ..] => first.eq_ignore_ascii_case(b"post") || first.eq_ignore_ascii_case(b"host:"),
        _ => false,
    }
}

/// The end of each line and each word.
const LINE_END: &[u8] = b"\r\n";

const INVALID_COUNT: &str = "invalid multibulk length";
const INVALID_LENGTH: &str = "invalid bulk length";

/// A word that may be kept after its command. A slice of a small one would keep all received input in memory.
pub(super) fn detach(word: &Bytes) -> Bytes {
    if word.len() < LARGE_WORD_BYTES { Bytes::copy_from_slice(word) } else { word.clone() }
}

fn protocol_error(what: &str) -> ProtocolError {
    ProtocolError(format!("ERR Protocol error: {what}"))
}

/// The range of the word whose length stands at this position. `None` if the length is incomplete.
fn word(bytes: &[u8], at: usize) -> Result<Option<Range<usize>>, ProtocolError> {
    match bytes.get(at) {
        None => return Ok(None),
        Some(b'$') => {}
        Some(other) => return Err(protocol_error(&format!("expected '$', got '{}'", other.escape_ascii()))),
    }
    let Some((length, begin)) = number(bytes, at, INVALID_LENGTH)? else { return Ok(None) };
    let length = usize::try_from(length).ok().filter(|length| begin + length <= MAX_COMMAND_BYTES);
    Ok(Some(begin..begin + length.ok_or_else(|| protocol_error(INVALID_LENGTH))?))
}

/// The number in a line such as `$5\r\n` at this position, and where the next line begins. `None` if the line is
/// incomplete.
fn number(bytes: &[u8], at: usize, wrong: &str) -> Result<Option<(i64, usize)>, ProtocolError> {
    let line = &bytes[at + 1..bytes.len().min(at + MAX_NUMBER_BYTES)];
    let Some(end) = line.iter().position(|byte| *byte == b'\n') else {
        return if line.len() + 1 < MAX_NUMBER_BYTES { Ok(None) } else { Err(protocol_error(wrong)) };
    };
    let number = match line[..end] {
        // Most lengths are short, and a command with many keys has many of them.
        [ones @ b'0'..=b'9', b'\r'] => Some(i64::from(ones - b'0')),
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r'] => {
            Some(i64::from((tens - b'0') * 10 + (ones - b'0')))
        }
        ref text => std::str::from_utf8(text.trim_ascii_end()).ok().and_then(|text| text.parse().ok()),
    };
    Ok(Some((number.ok_or_else(|| protocol_error(wrong))?, at + 1 + end + 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_all(bytes: &[u8]) -> Result<Vec<Vec<String>>, ProtocolError> {
        let mut received = ReceiveBuffer::default();
        received.bytes.extend_from_slice(bytes);
        let text =
            |words: Words| words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        let mut commands = Vec::new();
        while let Some(words) = received.next()? {
            commands.push(text(words));
        }
        Ok(commands)
    }

    #[test]
    fn freeing_the_buffer_does_not_end_a_long_removal() {
        const KEYS: usize = 30_000;
        let mut received = ReceiveBuffer::default();
        received.bytes.extend_from_slice(format!("*{}\r\n$3\r\nDEL\r\n", KEYS + 1).as_bytes());
        let mut removed = 0;
        for _ in 0..KEYS {
            received.bytes.extend_from_slice(b"$3\r\nkey\r\n");
            while let Some(words) = received.next().unwrap() {
                assert_eq!(&words[0][..], b"DEL");
                removed += words.len() - 1;
            }
            if received.bytes.is_empty() {
                received.free();
            }
        }
        assert_eq!(removed, KEYS);
    }

    #[test]
    fn commands_are_parsed_however_they_are_split() {
        let sent = b"*2\r\n$3\r\nGET\r\n$3\r\na b\r\nPING\r\n\r\n*0\r\n  get  x \r\n*1\r\n$4\r\nQUIT\r\n";
        let expected = vec![vec!["GET", "a b"], vec!["PING"], vec!["get", "x"], vec!["QUIT"]];
        assert_eq!(parse_all(sent).unwrap(), expected);
        for cut in 0..sent.len() {
            let mut received = ReceiveBuffer::default();
            let mut commands = 0;
            for part in [&sent[..cut], &sent[cut..]] {
                received.bytes.extend_from_slice(part);
                while received.next().unwrap().is_some() {
                    commands += 1;
                }
            }
            assert_eq!((commands, received.len()), (4, 0), "cut at {cut}");
        }
    }

    /// Catches: a command that is parsed from its beginning with each piece of it.
    #[test]
    fn parsed_words_are_not_parsed_again() {
        let mut received = ReceiveBuffer::default();
        received.bytes.extend_from_slice(b"*3\r\n$4\r\nMGET\r\n$1\r\na\r\n$1");
        assert_eq!((received.next(), received.words.len()), (Ok(None), 2));
        received.bytes.extend_from_slice(b"\r\nb\r\nPING\r\n");
        assert_eq!(received.next(), Ok(Some(["MGET".into(), "a".into(), "b".into()].into())));
        assert_eq!(received.next(), Ok(Some(["PING".into()].into())));
    }

    #[tokio::test]
    async fn a_large_word_is_copied_only_if_it_would_keep_a_much_larger_buffer() {
        let command = [b"*1\r\n$100000\r\n", &[b'v'; 100_000][..], b"\r\n"].concat();
        for (commands, is_copied) in [(1, false), (10, true)] {
            let sent = command.repeat(commands);
            let mut received = ReceiveBuffer::default();
            let mut io = &sent[..];
            while received.read(&mut io).await.unwrap() {}
            let buffer = received.bytes.as_ptr_range();
            let words = received.next().unwrap().unwrap();
            assert_eq!(words[0], vec![b'v'; 100_000]);
            assert_eq!(buffer.contains(&detach(&words[0]).as_ptr()), !is_copied, "{commands} commands");
        }
    }

    #[tokio::test]
    async fn a_large_buffer_is_reused_and_counted_until_a_small_command_follows() {
        let large = [b"*1\r\n$500000\r\n", &vec![b'v'; 500_000][..], b"\r\n"].concat();
        let mut received = ReceiveBuffer::default();
        let mut receive = async |mut io: &[u8]| {
            let mut reads = 0;
            while received.next().unwrap().is_none() {
                assert!(received.read(&mut io).await.unwrap());
                reads += 1;
            }
            (reads, received.buffer_bytes() / 500_000)
        };
        receive(&large).await;
        assert_eq!(receive(&large).await, (1, 1));
        assert_eq!(receive(b"PING\r\n").await, (1, 0));
    }

    /// Catches: a key that is lost between two parts, and a part that grows with its command.
    #[test]
    fn a_long_removal_is_consumed_in_bounded_parts_however_it_arrives() {
        for (count, width) in [(2 * PART_WORDS - 1, 1), (2 * PART_WORDS, 1), (1_000, 1_000)] {
            let keys: Vec<_> = (0..count).map(|number| format!("{number:0width$}")).collect();
            let encoded: String = keys.iter().map(|key| format!("${}\r\n{key}\r\n", key.len())).collect();
            let sent = format!("*{}\r\n$6\r\nUnlink\r\n{encoded}PING\r\n", count + 1);
            for packet_bytes in [7, usize::MAX] {
                let mut received = ReceiveBuffer::default();
                let mut parts = Vec::new();
                let mut found = Vec::new();
                for packet in sent.as_bytes().chunks(packet_bytes) {
                    received.bytes.extend_from_slice(packet);
                    while let Some(words) = received.next().unwrap() {
                        assert_eq!(words[0], if received.part == Part::Whole { "PING" } else { "Unlink" });
                        assert!(bytes_of(&words) < 1 << 20);
                        parts.push(received.part);
                        found.extend_from_slice(&words[1..]);
                    }
                }
                parts.dedup_by(|next, earlier| *next == Part::NotLast && *earlier == Part::NotLast);
                assert_eq!(parts, [Part::NotLast, Part::Last, Part::Whole]);
                assert!(found == keys, "{count} keys in packets of {packet_bytes} bytes");
            }
        }
    }

    /// Catches: a length that is not checked before its bytes are waited for.
    #[test]
    fn invalid_commands_are_rejected_immediately_with_the_messages_of_redis() {
        for (sent, message) in [
            ("*1\r\n$536870912\r\n", "invalid bulk length"),
            ("*2\r\n$3\r\nGET\r\n$-5\r\n", "invalid bulk length"),
            ("*1\r\n$x\r\n", "invalid bulk length"),
            ("*99999999999\r\n", "invalid multibulk length"),
            ("*250001\r\n$4\r\nMGET\r\n", "at most 250000 arguments"),
            ("*00000000000000000000000000000001", "invalid multibulk length"),
            ("*1\r\n$1\r\nab\r\n", "invalid bulk length"),
            ("*1\r\n:1\r\n", "expected '$'"),
            ("*2\r\n+GET\r\n", "expected '$', got '+'"),
        ] {
            let refused = parse_all(sent.as_bytes()).unwrap_err().0;
            assert!(
                refused.starts_with("ERR Protocol error: ") && refused.contains(message),
                "{sent:?}: {refused}"
            );
        }
        assert!(parse_all(b"SET a \"b\r\n").unwrap_err().0.contains("unbalanced quotes"));
        assert!(
            parse_all(&vec![b'x'; MAX_INLINE_BYTES + 1]).unwrap_err().0.contains("too big inline request")
        );
    }
}
