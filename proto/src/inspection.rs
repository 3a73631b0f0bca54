//! Formats `groupcache.inspect.v1` responses for display, for both the CLI and a node's status page.

use std::fmt::Write;
use std::time::Duration;

use crate::inspect::{GroupPrediction, LoadTime};

/// The hit ratio for each of a prediction's sizes; `None` without recent Gets.
#[must_use]
pub fn hit_ratios(group: &GroupPrediction) -> Option<[f64; 4]> {
    let loads = group.loads.first_chunk().filter(|_| group.gets > 0.0)?;
    Some(loads.map(|loads: f64| (1.0 - loads / group.gets).max(0.0)))
}

/// The load latency at the given percentile; `None` if there are no loads. The buckets may come from several nodes, in
/// any order.
#[must_use]
pub fn percentile(buckets: &[LoadTime], percent: u64) -> Option<Duration> {
    let mut buckets = buckets.to_vec();
    buckets.sort_unstable_by_key(|bucket| bucket.micros);
    let all: u128 = buckets.iter().map(|bucket| u128::from(bucket.loads)).sum();
    let mut seen = 0;
    let is_reached = |bucket: &&LoadTime| {
        seen += u128::from(bucket.loads);
        seen * 100 >= all * u128::from(percent)
    };
    buckets.iter().find(is_reached).map(|bucket| Duration::from_micros(bucket.micros))
}

/// Bytes as one line of text that cannot control a terminal or reorder other text. Control characters and invisible
/// ones are escaped as in Rust, and bytes that are not UTF-8 as `\xff`. Different bytes give different texts.
#[must_use]
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' => text.push(character),
                _ => text.extend(character.escape_debug()),
            }
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }
    text
}

/// The bytes that [`printable`] shows as this text; `None` if it has an escape that does not occur there.
#[must_use]
pub fn from_printable(mut text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.as_bytes());
        if let Some(rest) = escape.strip_prefix("u{") {
            let digits;
            (digits, text) = rest.split_once('}')?;
            bytes.extend(char::from_u32(u32::from_str_radix(digits, 16).ok()?)?.to_string().as_bytes());
        } else if let Some(rest) = escape.strip_prefix('x') {
            let digits;
            (digits, text) = rest.split_at_checked(2)?;
            bytes.push(u8::from_str_radix(digits, 16).ok()?);
        } else {
            let letter;
            (letter, text) = escape.split_at_checked(1)?;
            bytes.push(b"\0\t\r\n\\"["0trn\\".find(letter)?]);
        }
    }
    bytes.extend(text.as_bytes());
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_all_buckets_together() {
        let buckets =
            [(900, 2), (10, 49), (20, 48), (10, 1)].map(|(micros, loads)| LoadTime { micros, loads });
        let micros = |percent| percentile(&buckets, percent).map(|time| time.as_micros());
        assert_eq!([50, 51, 98, 99].map(micros), [10, 20, 20, 900].map(Some));
        assert_eq!(percentile(&[], 50), None);
    }

    #[test]
    fn control_characters_and_invalid_bytes_are_escaped() {
        assert_eq!(printable("süß \"🦀\" <b>".as_bytes()), "süß \"🦀\" <b>");
        assert_eq!(printable("\x1b[2J\n\u{202e}\u{9b}".as_bytes()), r"\u{1b}[2J\n\u{202e}\u{9b}");
        assert_eq!(printable(b"\xff\\xff"), r"\xff\\xff");
    }

    #[test]
    fn what_is_shown_leads_back_to_its_bytes() {
        let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
        for bytes in [&all_bytes[..], b"\xff\\xff\\", "süß\u{202e}🦀".as_bytes()] {
            assert_eq!(from_printable(&printable(bytes)).as_deref(), Some(bytes));
        }
        for invalid in [r"a\", r"\q", r"\xf", r"\u{d800}", r"\u{1", r"\ü"] {
            assert_eq!(from_printable(invalid), None, "{invalid}");
        }
    }
}
