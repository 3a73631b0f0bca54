//! Hashes JSON as a tree, in which the members of an object and the elements of an array have no order.
//!
//! It allocates nothing. Strings and numbers count as they are written, so no digit of a long number is lost.

use ahash::RandomState;

/// Bounds the recursion. Common parsers have a similar limit.
const MAX_DEPTH: usize = 128;

/// `None` if the text is not one JSON value.
pub(super) fn hash_tree(text: &[u8], hasher: &RandomState) -> Option<u64> {
    let mut parser = Parser { rest: text, hasher };
    let hash = parser.value(0)?;
    parser.rest.trim_ascii_start().is_empty().then_some(hash)
}

/// Each method consumes one part of the text, and returns its hash.
struct Parser<'a> {
    rest: &'a [u8],
    hasher: &'a RandomState,
}

impl Parser<'_> {
    fn value(&mut self, depth: usize) -> Option<u64> {
        if depth > MAX_DEPTH {
            None
        } else if self.skip(b'{') {
            self.children(b'}', |parser| parser.member(depth + 1))
        } else if self.skip(b'[') {
            self.children(b']', |parser| parser.value(depth + 1))
        } else {
            self.scalar()
        }
    }

    fn children(&mut self, end: u8, child: impl Fn(&mut Self) -> Option<u64>) -> Option<u64> {
        let mut sum = 0u64;
        let mut is_first = true;
        while !self.skip(end) {
            if !is_first && !self.skip(b',') {
                return None;
            }
            sum = sum.wrapping_add(child(self)?);
            is_first = false;
        }
        Some(self.hasher.hash_one((end, sum)))
    }

    fn member(&mut self, depth: usize) -> Option<u64> {
        let name = self.scalar()?;
        if !self.skip(b':') {
            return None;
        }
        let value = self.value(depth)?;
        Some(self.hasher.hash_one((name, value)))
    }

    /// A string, a number or a word. Any word will do, because some writers have `NaN` and `Infinity`.
    fn scalar(&mut self) -> Option<u64> {
        let text = self.rest.trim_ascii_start();
        let length = if text.starts_with(b"\"") {
            string_length(text)?
        } else {
            text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count()
        };
        let (scalar, rest) = text.split_at(length);
        self.rest = rest;
        (length > 0).then(|| self.hasher.hash_one(scalar))
    }

    /// Consumes this byte if it is the next one after any whitespace.
    fn skip(&mut self, byte: u8) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let Some(rest) = self.rest.strip_prefix(&[byte]) else { return false };
        self.rest = rest;
        true
    }
}

/// The length of the string at the start of the text, with its quotes.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}
