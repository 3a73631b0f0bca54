//! The `keys` command: the cached keys of a group, most used first, or their sums by prefix.

mod scan;
mod sums;

use std::cmp::Reverse;
use std::io::{self, BufWriter, IsTerminal, Write, stderr, stdout};
use std::time::Instant;

use groupcache_proto::inspection::printable;
use serde_json::json;

use crate::cli::fanout::Fanout;
use crate::cli::inspect::args::{KeysArgs, key_bytes};
use crate::cli::inspect::keys::scan::{Entry, Listing};
use crate::cli::output::{Outcome, Output, bytes_field};
use crate::cli::screen::{size, time, without_controls};

pub(super) async fn keys(fanout: &Fanout<'_>, args: &KeysArgs, output: Output) -> anyhow::Result<Outcome> {
    let prefix = key_bytes(args.prefix.as_deref().unwrap_or_default(), args.escaped)?;
    let Listing { entries, gaps } = scan::list(fanout, &args.group, prefix.into()).await?;
    let mut entries = Vec::from_iter(entries);
    // Standard output has only the result, so that `load` can read it.
    for gap in &gaps {
        writeln!(stderr(), "keys may be missing: {}", without_controls(gap))?;
    }
    let mut out = BufWriter::new(stdout().lock());
    if output == Output::Json {
        // In parts, because one JSON value with all keys would take many times their memory.
        write!(out, r#"{{"group":{},"incomplete":{},"#, json!(args.group), json!(gaps))?;
    } else if entries.is_empty() {
        let scope = if args.prefix.is_some() { "with this prefix " } else { "" };
        writeln!(stderr(), "no key {scope}is cached in group {}", args.group)?;
    }
    if args.sum {
        sums::write(&mut out, &entries, args.separators.as_bytes(), output)?;
    } else {
        entries.sort_unstable_by(|(one, of_one), (other, of_other)| {
            (Reverse(of_one.usage), one).cmp(&(Reverse(of_other.usage), other))
        });
        match output {
            Output::Json => write_json(&mut out, &entries)?,
            Output::Text => write_lines(&mut out, &entries)?,
        }
    }
    if output == Output::Json {
        writeln!(out, "}}")?;
    }
    out.flush()?;
    Ok(if gaps.is_empty() { Outcome::Done } else { Outcome::Failed })
}

/// Tabs separate the columns, because a key may have spaces. Those within a key are escaped.
fn write_lines(out: &mut impl Write, entries: &[(Box<[u8]>, Entry)]) -> io::Result<()> {
    if stdout().is_terminal() && !entries.is_empty() {
        writeln!(stderr(), "KEY\tSIZE\tTTL")?;
    }
    let now = Instant::now();
    for (key, entry) in entries {
        let bytes = entry.value_bytes.map_or_else(|| "no such key".to_owned(), size);
        let ttl = match entry.ttl(now) {
            None => "never".to_owned(),
            Some(ttl) if ttl.is_zero() => "stale".to_owned(),
            Some(ttl) => time(ttl),
        };
        writeln!(out, "{}\t{bytes}\t{ttl}", printable(key))?;
    }
    Ok(())
}

fn write_json(out: &mut impl Write, entries: &[(Box<[u8]>, Entry)]) -> io::Result<()> {
    let now = Instant::now();
    write!(out, r#""keys":["#)?;
    for (at, (key, entry)) in entries.iter().enumerate() {
        let (field, text) = bytes_field("key", key);
        let row = json!({
            field: text,
            "value_bytes": entry.value_bytes,
            "memory_bytes": entry.memory_bytes,
            "ttl_ms": entry.ttl(now).map(|ttl| ttl.as_millis()),
            "usage": entry.usage,
        });
        write!(out, "{}{row}", if at == 0 { "" } else { "," })?;
    }
    write!(out, "]")
}
