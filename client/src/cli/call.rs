//! The `get` and `get-many` commands.

use std::io::{Write, stderr, stdout};

use anyhow::Context;
use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::cli::args::SharedArgs;
use crate::cli::inspect::args::key_bytes;
use crate::cli::output::{Outcome, Output, bytes_field, source_name};
use crate::cli::screen::without_controls;
use crate::client::{Client, ETag, Lookup};
use crate::error::LookupError;

const NEEDS_GETTER: &str = "it is not cached, and in a group with loader: Caller only applications load keys";

/// Connects with the shared arguments.
pub(crate) async fn connect(shared: &SharedArgs) -> anyhow::Result<Client> {
    let client = shared.builder()?.connect(&shared.address).await;
    client.with_context(|| match shared.found.nodes {
        Some(_) => "cannot reach the nodes".to_owned(),
        None => format!("cannot reach {} (--address or GROUPCACHE_ADDRESS)", shared.address),
    })
}

pub(crate) async fn get(
    shared: &SharedArgs,
    group: &str,
    key: &str,
    is_escaped: bool,
    only_if_cached: bool,
) -> anyhow::Result<Outcome> {
    let bytes = key_bytes(key, is_escaped)?;
    let shown = without_controls(key);
    let client = connect(shared).await?;
    let result = match only_if_cached {
        true => client.lookup_if_cached(group, bytes).await.map_err(LookupError::from),
        false => client.lookup(group, bytes).await.map(Some),
    };
    if let Err(error) = &result
        && shared.output == Output::Json
    {
        let mut map = row(key, &Err(error.clone()));
        map["group"] = json!(group);
        writeln!(stdout(), "{map}")?;
    }
    let Some(answer) = result.with_context(|| format!("key {key:?} of group {group}"))? else {
        match shared.output {
            Output::Json => writeln!(stdout(), "{}", json!({"group": group, "key": key, "cached": false}))?,
            Output::Text => writeln!(stderr(), "not cached: {shown} in group {group}")?,
        }
        return Ok(Outcome::NotCached);
    };
    match shared.output {
        Output::Json => writeln!(stdout(), "{}", Value::Object(as_json(group, key, &answer)))?,
        Output::Text => match &answer.bytes {
            Some(bytes) => print_bytes(bytes)?,
            None if answer.needs_getter => {
                writeln!(stderr(), "no such key: {shown} in group {group}; {NEEDS_GETTER}")?;
            }
            None => writeln!(stderr(), "no such key: {shown} in group {group}")?,
        },
    }
    Ok(if answer.bytes.is_some() { Outcome::Done } else { Outcome::NoSuchKey })
}

pub(crate) async fn get_many(shared: &SharedArgs, group: &str, keys: &[String]) -> anyhow::Result<Outcome> {
    let client = connect(shared).await?;
    let asked = keys.iter().cloned().map(Bytes::from).collect();
    let results = client.lookup_many(group, asked).await.with_context(|| format!("group {group}"))?;
    let mut outcome = Outcome::Done;
    let mut rows = Vec::new();
    for (key, result) in keys.iter().zip(results) {
        let bytes = result.as_ref().map(|lookup| lookup.bytes.as_ref());
        let shown = without_controls(key);
        outcome = match &bytes {
            Err(_) => Outcome::Failed,
            Ok(None) if outcome == Outcome::Done => Outcome::NoSuchKey,
            Ok(_) => outcome,
        };
        match shared.output {
            Output::Json => rows.push(row(key, &result)),
            Output::Text => match bytes {
                Ok(Some(bytes)) => writeln!(stdout(), "{shown}\t{}", String::from_utf8_lossy(bytes))?,
                Ok(None) => writeln!(stdout(), "{shown}\t(no such key)")?,
                Err(error) => {
                    writeln!(stdout(), "{shown}\t(failed: {})", without_controls(&error.to_string()))?;
                }
            },
        }
    }
    if shared.output == Output::Json {
        writeln!(stdout(), "{}", json!({ "group": group, "results": rows }))?;
    }
    Ok(outcome)
}

fn as_json(group: &str, key: &str, answer: &Lookup) -> Map<String, Value> {
    let mut map = Map::from_iter([
        ("group".to_owned(), json!(group)),
        ("key".to_owned(), json!(key)),
        ("found".to_owned(), json!(answer.bytes.is_some())),
        ("source".to_owned(), json!(source_name(answer.source))),
        ("age_ms".to_owned(), json!(answer.age.as_millis())),
        ("ttl_ms".to_owned(), json!(answer.ttl.map(|ttl| ttl.as_millis()))),
        ("etag".to_owned(), json!(answer.bytes.as_ref().map(|bytes| ETag::of(bytes).to_string()))),
        ("source_version".to_owned(), json!(answer.source_version)),
        ("content_type".to_owned(), json!(answer.content_type)),
        ("http_status".to_owned(), json!(answer.http_status)),
    ]);
    if answer.needs_getter {
        map.insert("needs_getter".to_owned(), json!(true));
    }
    map.extend(answer.bytes.as_ref().map(|bytes| bytes_field("value", bytes)));
    map
}

fn row(key: &str, result: &Result<Lookup, LookupError>) -> Value {
    let mut row = json!({ "key": key });
    // The fields that most results do not have.
    let optional = match result {
        Ok(lookup) => {
            row["found"] = json!(lookup.bytes.is_some());
            if let Some((name, value)) = lookup.bytes.as_ref().map(|bytes| bytes_field("value", bytes)) {
                row[name] = value;
            }
            vec![
                ("content_type", json!(lookup.content_type)),
                ("http_status", json!(lookup.http_status)),
                ("needs_getter", json!(lookup.needs_getter.then_some(true))),
            ]
        }
        Err(error) => {
            row["error"] = json!(error.to_string());
            vec![
                ("about_key", json!(error.is_about_key.then_some(true))),
                ("http_status", json!(error.http_status)),
                ("location", json!(error.location)),
                ("retry_after_ms", json!(error.retry_after.map(|time| time.as_millis()))),
            ]
        }
    };
    optional.into_iter().filter(|(_, value)| !value.is_null()).for_each(|(name, value)| row[name] = value);
    row
}

/// Prints the value unchanged, with a newline after it in a terminal.
pub(crate) fn print_bytes(bytes: &[u8]) -> anyhow::Result<()> {
    let mut stdout = stdout().lock();
    stdout.write_all(bytes)?;
    if std::io::IsTerminal::is_terminal(&stdout) {
        stdout.write_all(b"\n")?;
    }
    stdout.flush()?;
    Ok(())
}
