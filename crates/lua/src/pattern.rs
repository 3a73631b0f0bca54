//! Matches Lua 5.1 patterns. Lua's own matcher can backtrack for hours without a check of the limits, and overflows the
//! stack on long patterns.

use std::ops::Range;

use mlua::{Error, Result};

use crate::meter::{Abort, Meter};

/// As in Lua.
const MAX_CAPTURES: usize = 32;

/// Maximum nesting of backtracking points, as in later versions of Lua.
const MAX_DEPTH: usize = 200;

/// This many steps of the matcher count as one instruction. They are reported in batches.
const STEPS_PER_INSTRUCTION: usize = 8;
const STEPS_PER_REPORT: usize = 1024;

/// What a pair of parentheses has matched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Capture {
    /// The closing parenthesis has not been reached.
    Open(usize),
    Text(Range<usize>),
    /// An empty pair captures its position.
    Position(usize),
}

/// Matches one pattern against one subject.
pub(crate) struct Matcher<'a> {
    subject: &'a [u8],
    pattern: &'a [u8],
    meter: &'a Meter,
    steps: usize,
    /// Those of the last match.
    pub(crate) captures: Vec<Capture>,
}

impl<'a> Matcher<'a> {
    /// The caller removes a leading `^` from the pattern.
    pub(crate) fn new(subject: &'a [u8], pattern: &'a [u8], meter: &'a Meter) -> Self {
        Matcher { subject, pattern, meter, steps: 0, captures: Vec::new() }
    }

    /// The first match that starts at one of these positions.
    pub(crate) fn find(&mut self, starts: impl Iterator<Item = usize>) -> Result<Option<Range<usize>>> {
        for start in starts {
            self.captures.clear();
            if let Some(end) = self.rest(start, 0, 0)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    /// The first occurrence of the pattern as plain text.
    pub(crate) fn find_plain(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.subject.len() {
            if self.has_text(start, self.pattern)? {
                return Ok(Some(start..start + self.pattern.len()));
            }
        }
        Ok(None)
    }

    /// Matches the pattern from `item` against the subject from `at`, and returns the end of the match.
    fn rest(&mut self, mut at: usize, mut item: usize, depth: usize) -> Result<Option<usize>> {
        if depth > MAX_DEPTH {
            return Err(self.meter.stop(Abort::Depth));
        }
        loop {
            self.step(1)?;
            let (end, next) = match self.pattern[item..] {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', ..] => return self.open(Capture::Position(at), at, item + 2, depth),
                [b'(', ..] => return self.open(Capture::Open(at), at, item + 1, depth),
                [b')', ..] => return self.close(at, item + 1, depth),
                [b'%', b'b', open, close, ..] => (self.balanced(at, open, close)?, item + 4),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let set = self.class_at(item + 2)?;
                    let before = at.checked_sub(1).map_or(0, |before| self.subject[before]);
                    let here = self.subject.get(at).copied().unwrap_or(0);
                    ((!is_in(set, before) && is_in(set, here)).then_some(at), item + 2 + set.len())
                }
                [b'%', b'f', ..] => return Err(Error::runtime("missing '[' after '%f' in pattern")),
                [b'%', digit @ b'0'..=b'9', ..] => (self.repeated_capture(at, digit)?, item + 2),
                _ => {
                    let class = self.class_at(item)?;
                    let next = item + class.len();
                    if matches!(self.pattern.get(next), Some(b'?' | b'*' | b'+' | b'-')) {
                        return self.repetition(at, class, next, depth);
                    }
                    (self.has(at, class)?.then_some(at + 1), next)
                }
            };
            let Some(end) = end else { return Ok(None) };
            at = end;
            item = next;
        }
    }

    /// Matches a class with the quantifier at `item`, and what follows.
    fn repetition(&mut self, at: usize, class: &[u8], item: usize, depth: usize) -> Result<Option<usize>> {
        let quantifier = self.pattern[item];
        let mut end = at;
        if quantifier == b'-' {
            loop {
                let matched = self.rest(end, item + 1, depth + 1)?;
                if matched.is_some() || !self.has(end, class)? {
                    return Ok(matched);
                }
                end += 1;
            }
        }
        while (quantifier != b'?' || end == at) && self.has(end, class)? {
            end += 1;
        }
        for end in (at + usize::from(quantifier == b'+')..=end).rev() {
            if let Some(end) = self.rest(end, item + 1, depth + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn open(&mut self, capture: Capture, at: usize, item: usize, depth: usize) -> Result<Option<usize>> {
        if self.captures.len() == MAX_CAPTURES {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let end = self.rest(at, item, depth + 1)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, item: usize, depth: usize) -> Result<Option<usize>> {
        let open = self.captures.iter().enumerate().rev().find_map(|(index, capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            _ => None,
        });
        let (index, start) = open.ok_or_else(|| Error::runtime("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(start..at);
        let end = self.rest(at, item, depth + 1)?;
        if end.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(end)
    }

    /// `%b`.
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>> {
        if self.subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut level = 1;
        for end in at + 1..self.subject.len() {
            self.step(1)?;
            level += if self.subject[end] == close { -1 } else { i32::from(self.subject[end] == open) };
            if level == 0 {
                return Ok(Some(end + 1));
            }
        }
        Ok(None)
    }

    /// `%1` to `%9`.
    fn repeated_capture(&mut self, at: usize, digit: u8) -> Result<Option<usize>> {
        match digit.checked_sub(b'1').and_then(|index| self.captures.get(usize::from(index))).cloned() {
            Some(Capture::Text(range)) => {
                let text = &self.subject[range];
                Ok(self.has_text(at, text)?.then_some(at + text.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => Err(Error::runtime("invalid capture index")),
        }
    }

    /// The class that starts at `item`: a byte, an escape or a set.
    fn class_at(&mut self, item: usize) -> Result<&'a [u8]> {
        let rest = &self.pattern[item..];
        let length = match rest {
            [b'%'] => return Err(Error::runtime("malformed pattern (ends with '%')")),
            [b'%', ..] => 2,
            [b'[', ..] => {
                // The first member may be `]`.
                let mut end = 1 + usize::from(rest.get(1) == Some(&b'^'));
                loop {
                    let member =
                        rest.get(end).ok_or_else(|| Error::runtime("malformed pattern (missing ']')"))?;
                    end += 1 + usize::from(*member == b'%');
                    if rest.get(end) == Some(&b']') {
                        break end + 1;
                    }
                }
            }
            _ => 1,
        };
        self.step(length)?;
        Ok(&rest[..length])
    }

    fn has(&mut self, at: usize, class: &[u8]) -> Result<bool> {
        self.step(class.len())?;
        Ok(self.subject.get(at).is_some_and(|byte| is_in(class, *byte)))
    }

    fn has_text(&mut self, at: usize, text: &[u8]) -> Result<bool> {
        let equal = self.subject[at..].iter().zip(text).take_while(|(left, right)| left == right).count();
        self.step(1 + equal)?;
        Ok(equal == text.len())
    }

    fn step(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps < STEPS_PER_REPORT {
            return Ok(());
        }
        self.meter.charge((std::mem::take(&mut self.steps) / STEPS_PER_INSTRUCTION) as u64)
    }
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => is_in_named(*name, byte),
        [b'[', b'^', members @ .., b']'] => !is_in_set(members, byte),
        [b'[', members @ .., b']'] => is_in_set(members, byte),
        _ => class == [byte],
    }
}

fn is_in_set(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_member, rest) = match members {
            [] => return false,
            [b'%', name, rest @ ..] => (is_in_named(*name, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_member {
            return true;
        }
        members = rest;
    }
}

fn is_in_named(name: u8, byte: u8) -> bool {
    let is_member = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_member != name.is_ascii_uppercase()
}
