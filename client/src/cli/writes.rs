//! The `remove`, `set` and `flush` commands, which report the nodes that did not acknowledge.

use std::io::{BufRead, IsTerminal, Read, Write, stderr, stdout};

use anyhow::{Context, bail};
use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::cli::args::SharedArgs;
use crate::cli::call::connect;
use crate::cli::inspect::args::key_bytes;
use crate::cli::inspect::explain::keys_hint;
use crate::cli::inspect::preflight::absent_keys;
use crate::cli::output::{Outcome, Output};
use crate::cli::screen::without_controls;
use crate::client::SetOptions;
use crate::error::RemoveError;

/// The largest value that any group can allow.
const MAX_VALUE_BYTES: u64 = 8 << 20;

pub(crate) async fn remove(
    shared: &SharedArgs,
    group: &str,
    keys: &[String],
    is_escaped: bool,
    source_version: Option<u64>,
) -> anyhow::Result<Outcome> {
    let bytes = bytes_of(keys, is_escaped)?;
    let client = connect(shared).await?;
    // They are removed all the same: a load may be on its way.
    let absent: Vec<&str> =
        absent_keys(shared, group, &bytes).await.into_iter().map(|at| &*keys[at]).collect();
    let result = match &bytes[..] {
        [key] => client.remove_versioned(group, key.clone(), source_version).await,
        _ if source_version.is_some() => {
            bail!("--source-version needs a single key: remove the keys one by one")
        }
        keys => client.remove_many(group, keys.to_vec()).await,
    };
    let key_list = keys.join(", ");
    let success = Success { field: "removed", text: format!("removed from every node: {key_list}") };
    let mut report = Map::from_iter([("group".to_owned(), json!(group)), ("keys".to_owned(), json!(keys))]);
    if !absent.is_empty() {
        report.insert("not_cached".to_owned(), json!(absent));
    }
    let action = format!("remove of {key_list} from group {group}");
    let outcome = print_result(shared, &result, report, &success, &action)?;
    if shared.output == Output::Text && !absent.is_empty() {
        writeln!(
            stderr(),
            "warning: no node had {} cached: {}",
            without_controls(&absent.join(", ")),
            keys_hint(group)
        )?;
    }
    Ok(outcome)
}

pub(crate) async fn remove_matching(
    shared: &SharedArgs,
    group: &str,
    tags: &[String],
    prefixes: &[String],
    is_escaped: bool,
) -> anyhow::Result<Outcome> {
    let prefix_bytes = bytes_of(prefixes, is_escaped)?;
    let client = connect(shared).await?;
    let result = client.remove_matching(group, tags.to_vec(), prefix_bytes).await;
    let named = tags.iter().map(|tag| format!("tag {tag:?}"));
    let list = named
        .chain(prefixes.iter().map(|prefix| format!("prefix {prefix:?}")))
        .collect::<Vec<_>>()
        .join(", ");
    let success = Success { field: "removed", text: format!("removed from every node: {list}") };
    let report = [("group", json!(group)), ("tags", json!(tags)), ("prefixes", json!(prefixes))];
    let report = report.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    print_result(shared, &result, report, &success, &format!("remove of {list} from group {group}"))
}

pub(crate) async fn set(
    shared: &SharedArgs,
    group: &str,
    key: &str,
    value: Option<&str>,
    content_type: Option<&str>,
    tags: &[String],
    options: SetOptions,
) -> anyhow::Result<Outcome> {
    let value = read_value(value)?;
    let client = connect(shared).await?;
    let bytes = value.len();
    let result = client
        .set_tagged(group, key.to_owned(), value, content_type.unwrap_or_default(), tags.to_vec(), options)
        .await;
    let success = Success { field: "set", text: format!("set in group {group}: {key}, {bytes} bytes") };
    let report = Map::from_iter([
        ("group".to_owned(), json!(group)),
        ("key".to_owned(), json!(key)),
        ("bytes".to_owned(), json!(bytes)),
    ]);
    print_result(shared, &result, report, &success, &format!("set of {key} in group {group}"))
}

pub(crate) async fn flush(shared: &SharedArgs, group: &str, yes: bool) -> anyhow::Result<Outcome> {
    if !yes && std::io::stdin().is_terminal() && !confirm_flush(group)? {
        bail!("flush canceled");
    }
    let client = connect(shared).await?;
    let result = client.flush(group).await;
    let success = Success { field: "flushed", text: format!("flushed at every node: group {group}") };
    let report = Map::from_iter([("group".to_owned(), json!(group))]);
    print_result(shared, &result, report, &success, &format!("flush of group {group}"))
}

fn bytes_of(arguments: &[String], is_escaped: bool) -> anyhow::Result<Vec<Bytes>> {
    arguments.iter().map(|argument| Ok(key_bytes(argument, is_escaped)?.into())).collect()
}

/// The result of a successful command: a field for JSON, a sentence for text.
struct Success {
    field: &'static str,
    text: String,
}

fn print_result(
    shared: &SharedArgs,
    result: &Result<(), RemoveError>,
    mut report: Map<String, Value>,
    success: &Success,
    action: &str,
) -> anyhow::Result<Outcome> {
    if shared.output == Output::Text {
        result.clone().with_context(|| action.to_owned())?;
        writeln!(stdout(), "{}", without_controls(&success.text))?;
        return Ok(Outcome::Done);
    }
    report.insert(success.field.to_owned(), json!(result.is_ok()));
    if let Err(error) = result {
        report.insert("error".to_owned(), json!(error.to_string()));
    }
    if let Err(RemoveError::Partial(nodes)) = result {
        let nodes: Vec<_> =
            nodes.iter().map(|node| json!({ "node": node.node, "reason": node.reason })).collect();
        report.insert("missing".to_owned(), json!(nodes));
    }
    writeln!(stdout(), "{}", Value::Object(report))?;
    Ok(if result.is_ok() { Outcome::Done } else { Outcome::Failed })
}

/// Reads the value from the argument, or else from standard input.
pub(crate) fn read_value(argument: Option<&str>) -> anyhow::Result<Bytes> {
    if let Some(value) = argument.filter(|value| *value != "-") {
        return Ok(Bytes::from(value.to_owned()));
    }
    let mut value = Vec::new();
    // Reads one byte more than allowed, to detect a value that is too long.
    std::io::stdin().lock().take(MAX_VALUE_BYTES + 1).read_to_end(&mut value).context("standard input")?;
    if value.len() as u64 > MAX_VALUE_BYTES {
        bail!("standard input is longer than {MAX_VALUE_BYTES} bytes, the maximum value size");
    }
    Ok(Bytes::from(value))
}

fn confirm_flush(group: &str) -> anyhow::Result<bool> {
    let mut stderr = std::io::stderr().lock();
    write!(
        stderr,
        "Remove every key of group {group} from every node? Later Gets load them again. [yes/no] "
    )?;
    stderr.flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "yes"))
}
