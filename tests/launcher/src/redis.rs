//! Encodes commands and decodes replies of the Redis protocol.

use std::io::{self, BufRead};

/// A command as an array of strings.
#[must_use]
pub fn command(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut encoded = format!("*{}\r\n", words.len()).into_bytes();
    for word in words.iter().map(AsRef::as_ref) {
        encoded.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    encoded
}

/// What follows the first line of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// The line is the whole reply.
    Nothing,
    /// A string of this many bytes, including the line break at its end.
    Bytes(usize),
    /// This many further replies.
    Elements(usize),
}

impl Rest {
    /// Decodes a line that was read with its line break.
    ///
    /// # Errors
    /// When it has none, because the connection has ended.
    pub fn after(line: &str) -> io::Result<Self> {
        let line = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let (kind, count) = line.split_at_checked(1).unwrap_or_default();
        Ok(match (kind, count.parse::<usize>()) {
            ("$", Ok(bytes)) => Rest::Bytes(bytes + 2),
            ("*", Ok(elements)) => Rest::Elements(elements),
            ("%", Ok(pairs)) => Rest::Elements(2 * pairs),
            _ => Rest::Nothing,
        })
    }
}

/// The first line of the next reply, such as `+OK`, `:1`, `$-1` or `*2`. A string is returned as `=` and its text.
///
/// # Errors
/// When the input fails or ends, or is not UTF-8.
pub fn read_reply(input: &mut impl BufRead) -> io::Result<String> {
    let mut reply = String::new();
    input.read_line(&mut reply)?;
    if let Rest::Bytes(length) = Rest::after(&reply)? {
        let mut bytes = vec![b'='; 1 + length];
        input.read_exact(&mut bytes[1..])?;
        reply = String::from_utf8(bytes).map_err(io::Error::other)?;
    }
    Ok(reply.strip_suffix("\r\n").ok_or(io::ErrorKind::InvalidData)?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_read_one_by_one_and_a_truncated_one_is_an_error() {
        let bytes = [&command(&["two\r\nlines", ""])[..], b"$-1\r\n-ERR no\r\n"].concat();
        let mut input = bytes.as_slice();
        for expected in ["*2", "=two\r\nlines", "=", "$-1", "-ERR no"] {
            assert_eq!(read_reply(&mut input).unwrap(), expected);
        }
        for truncated in ["", "+OK", "$2\r\nab"] {
            let error = read_reply(&mut truncated.as_bytes()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
        assert_eq!(Rest::after("%7\r\n").unwrap(), Rest::Elements(14));
    }
}
