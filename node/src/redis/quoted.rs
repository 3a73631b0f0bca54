//! Quoted arguments of inline commands: `"a b"` with escapes such as `\\n` and `\\x00`, and `'a b'`.

use bytes::Bytes;

/// The words of a line; `None` if a quote is not closed, or is closed within a word.
pub(super) fn words(line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let mut word = Vec::new();
        while let Some((byte, after)) = rest.split_first()
            && !byte.is_ascii_whitespace()
        {
            rest = after;
            match byte {
                b'"' => rest = in_double_quotes(rest, &mut word)?,
                b'\'' => rest = in_single_quotes(rest, &mut word)?,
                byte => {
                    word.push(*byte);
                    continue;
                }
            }
            if rest.first().is_some_and(|next| !next.is_ascii_whitespace()) {
                return None;
            }
        }
        words.push(word.into());
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Appends the text before the closing quote. Returns the rest after it.
fn in_double_quotes<'a>(mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        text = match text {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'x', high, low, rest @ ..] if from_hex(*high, *low).is_some() => {
                word.extend(from_hex(*high, *low));
                rest
            }
            [b'\\', escaped, rest @ ..] => {
                word.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                });
                rest
            }
            [byte, rest @ ..] => {
                word.push(*byte);
                rest
            }
            [] => return None,
        }
    }
}

fn in_single_quotes<'a>(mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, rest) = match text {
            [b'\'', rest @ ..] => return Some(rest),
            [b'\\', b'\'', rest @ ..] => (b'\'', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return None,
        };
        word.push(byte);
        text = rest;
    }
}

fn from_hex(high: u8, low: u8) -> Option<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_are_read_as_by_redis() {
        let read =
            |line: &[u8]| words(line).map(|words| words.iter().map(|word| word.to_vec()).collect::<Vec<_>>());
        let expected = |words: &[&[u8]]| Some(words.iter().map(|word| word.to_vec()).collect::<Vec<_>>());
        assert_eq!(read(b" SET a \"b c\" \r\n"), expected(&[b"SET", b"a", b"b c"]));
        assert_eq!(read(br#"SET "" "\x00\n\"\\" 'it\'s'"#), expected(&[b"SET", b"", b"\0\n\"\\", b"it's"]));
        assert_eq!(read(br#"a"b c""#), expected(&[b"ab c"]));
        for invalid in [&br#"SET a "b"#[..], b"SET a 'b", br#"SET "a"b"#, b"'a'b"] {
            assert_eq!(read(invalid), None);
        }
    }
}
