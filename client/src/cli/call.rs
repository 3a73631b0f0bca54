//! The `get` and `get-many` commands.

use std::io::{Write, stderr, stdout};

use anyhow::Context;
use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::cli::args::SharedArgs;
use crate::cli::output::{Outcome, Output, bytes_field, source_name};
use crate::cli::screen::without_controls;
use crate::client::{Answer, Client, ETag};
use crate::error::GetError;

/// Connects with the shared arguments.
pub(crate) async fn connect(shared: &SharedArgs) -> anyhow::Result<Client> {
    let client = shared.builder()?.connect(&shared.address).await;
    client.with_context(|| match shared.found.nodes {
        Some(_) => "cannot reach the nodes".to_owned(),
        None => format!("cannot reach {} (--address or GROUPCACHE_ADDRESS)", shared.address),
    })
}

pub(crate) async fn get(shared: &SharedArgs, group: &str, key: &str) -> anyhow::Result<Outcome> {
    let client = connect(shared).await?;
    let answer = client.answer(group, key.to_owned()).await;
    let answer = answer.with_context(|| format!("key {key:?} of group {group}"))?;
    match shared.output {
        Output::Json => writeln!(stdout(), "{}", Value::Object(as_json(group, key, &answer)))?,
        Output::Text => match &answer.bytes {
            Some(bytes) => print_bytes(bytes)?,
            None => writeln!(stderr(), "no such key: {key} in group {group}")?,
        },
    }
    Ok(if answer.bytes.is_some() { Outcome::Done } else { Outcome::NoSuchKey })
}

pub(crate) async fn get_many(shared: &SharedArgs, group: &str, keys: &[String]) -> anyhow::Result<Outcome> {
    let client = connect(shared).await?;
    let key_bytes = keys.iter().cloned().map(Bytes::from).collect();
    let results = client.get_many(group, key_bytes).await.with_context(|| format!("group {group}"))?;
    let mut outcome = Outcome::Done;
    let mut rows = Vec::new();
    for (key, result) in keys.iter().zip(results) {
        let bytes = result.map(|value| value.map(|value| value.bytes));
        outcome = match &bytes {
            Err(_) => Outcome::Failed,
            Ok(None) if outcome == Outcome::Done => Outcome::NoSuchKey,
            Ok(_) => outcome,
        };
        match shared.output {
            Output::Json => rows.push(row(key, &bytes)),
            Output::Text => match bytes {
                Ok(Some(bytes)) => writeln!(stdout(), "{key}\t{}", String::from_utf8_lossy(&bytes))?,
                Ok(None) => writeln!(stdout(), "{key}\t(no such key)")?,
                Err(error) => {
                    writeln!(stdout(), "{key}\t(failed: {})", without_controls(&error.to_string()))?
                }
            },
        }
    }
    if shared.output == Output::Json {
        writeln!(stdout(), "{}", json!({ "group": group, "results": rows }))?;
    }
    Ok(outcome)
}

fn as_json(group: &str, key: &str, answer: &Answer) -> Map<String, Value> {
    let mut map = Map::from_iter([
        ("group".to_owned(), json!(group)),
        ("key".to_owned(), json!(key)),
        ("found".to_owned(), json!(answer.bytes.is_some())),
        ("source".to_owned(), json!(source_name(answer.source))),
        ("age_ms".to_owned(), json!(answer.age.as_millis())),
        ("ttl_ms".to_owned(), json!(answer.ttl.map(|ttl| ttl.as_millis()))),
        ("etag".to_owned(), json!(answer.bytes.as_ref().map(|bytes| ETag::of(bytes).to_string()))),
        ("source_version".to_owned(), json!(answer.source_version)),
    ]);
    map.extend(answer.bytes.as_ref().map(|bytes| bytes_field("value", bytes)));
    map
}

fn row(key: &str, bytes: &Result<Option<Bytes>, GetError>) -> Value {
    let mut map = Map::from_iter([("key".to_owned(), json!(key))]);
    match bytes {
        Ok(bytes) => {
            map.insert("found".to_owned(), json!(bytes.is_some()));
            map.extend(bytes.as_ref().map(|bytes| bytes_field("value", bytes)));
        }
        Err(error) => {
            map.insert("error".to_owned(), json!(error.to_string()));
        }
    }
    Value::Object(map)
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
