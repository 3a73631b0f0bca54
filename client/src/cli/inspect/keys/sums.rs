//! `keys --sum`: the entries and their memory by prefix.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io::{self, Write};

use groupcache_proto::inspection::printable;
use serde_json::{Value, json};

use crate::cli::inspect::keys::scan::Entry;
use crate::cli::output::{Output, bytes_field};
use crate::cli::screen::{Screen, size};

/// The rows of the table. One more has the sum of the other prefixes.
const SHOWN_PREFIXES: usize = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    entries: u64,
    memory_bytes: u64,
}

pub(super) fn write(
    out: &mut impl Write,
    entries: &[(Box<[u8]>, Entry)],
    separators: &[u8],
    output: Output,
) -> io::Result<()> {
    let sums = by_prefix(entries, separators);
    if output == Output::Json {
        return write!(out, r#""prefixes":{}"#, sums.iter().map(as_json).collect::<Value>());
    }
    if sums.is_empty() {
        return Ok(());
    }
    let all = total(&sums);
    let row = |name: String, sum: Sum| {
        let share = format!("{:.0}%", 100.0 * sum.memory_bytes as f64 / all.memory_bytes as f64);
        [name, sum.entries.to_string(), size(sum.memory_bytes), share]
    };
    let (shown, others) = sums.split_at(sums.len().min(SHOWN_PREFIXES));
    let mut rows: Vec<_> = shown.iter().map(|(prefix, sum)| row(printable(prefix) + "*", *sum)).collect();
    if !others.is_empty() {
        rows.push(row(format!("({} more)", others.len()), total(others)));
    }
    let mut screen = Screen::new();
    screen.table(["PREFIX", ">ENTRIES", ">MEMORY", ">SHARE"], rows);
    writeln!(out, "{}", screen.lines.join("\n"))
}

/// The largest first. A prefix ends with the first separator after the bytes that all keys share, because libraries
/// give every key the same beginning. A key without one there counts for its last separator.
fn by_prefix<'a>(entries: &'a [(Box<[u8]>, Entry)], separators: &[u8]) -> Vec<(&'a [u8], Sum)> {
    let is_separator = |byte: &u8| separators.contains(byte);
    let shared = entries.iter().map(|(key, _)| &key[..]).reduce(shared_beginning).map_or(0, <[u8]>::len);
    let mut sums = HashMap::<&[u8], Sum>::new();
    for (key, entry) in entries {
        let end = match key[shared..].iter().position(is_separator) {
            // With all of `::`.
            Some(at) => shared + at + key[shared + at..].iter().take_while(|byte| is_separator(byte)).count(),
            None => key.iter().rposition(is_separator).map_or(0, |at| at + 1),
        };
        let sum = sums.entry(&key[..end]).or_default();
        sum.entries += 1;
        sum.memory_bytes += entry.memory_bytes;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_unstable_by_key(|(prefix, sum)| (Reverse(sum.memory_bytes), *prefix));
    sums
}

fn shared_beginning<'a>(one: &'a [u8], other: &'a [u8]) -> &'a [u8] {
    &one[..one.iter().zip(other).take_while(|(one, other)| one == other).count()]
}

fn total(sums: &[(&[u8], Sum)]) -> Sum {
    Sum {
        entries: sums.iter().map(|(_, sum)| sum.entries).sum(),
        memory_bytes: sums.iter().map(|(_, sum)| sum.memory_bytes).sum(),
    }
}

fn as_json((prefix, sum): &(&[u8], Sum)) -> Value {
    let (field, text) = bytes_field("prefix", prefix);
    json!({ field: text, "entries": sum.entries, "memory_bytes": sum.memory_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(keys: &str) -> String {
        let entry = Entry { value_bytes: None, memory_bytes: 1, expires: None, usage: 0 };
        let entries: Vec<_> = keys.split(' ').map(|key| (key.as_bytes().into(), entry)).collect();
        let sums = by_prefix(&entries, b":/");
        Vec::from_iter(sums.iter().map(|(prefix, sum)| format!("{}*={}", printable(prefix), sum.entries)))
            .join(" ")
    }

    #[test]
    fn a_prefix_ends_at_the_first_separator_after_what_all_keys_share() {
        assert_eq!(counts("cache:user:1 cache:user:2 cache:url:/a/b"), "cache:user:*=2 cache:url:/*=1");
        assert_eq!(counts("books::1 books::2 authors::a:b home"), "books::*=2 *=1 authors::*=1");
        assert_eq!(counts("user:10 user:11"), "user:*=2");
        assert_eq!(counts("user:10"), "user:*=1");
        assert_eq!(counts("10 11"), "*=2");
    }
}
