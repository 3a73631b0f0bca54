//! The `fill` command: a Get that computes a missing value by running a subprocess.

use std::io::{Write, stderr, stdout};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;

use crate::cli::args::SharedArgs;
use crate::cli::call::{connect, print_bytes};
use crate::cli::output::{Outcome, Output, bytes_field, source_name};
use crate::cli::screen::without_controls;
use crate::client::Expiring;

pub(crate) async fn fill(
    shared: &SharedArgs,
    group: &str,
    key: &str,
    ttl: Option<Duration>,
    command: &[String],
) -> anyhow::Result<Outcome> {
    let client = connect(shared).await?;
    let command = command.to_vec();
    let compute = || async move {
        // Use a blocking thread, so that the client can keep driving its connections.
        tokio::task::spawn_blocking(move || run_command(&command))
            .await?
            .map(|value| Some(Expiring { value, ttl }))
    };
    let value = client.get_or_fill_expiring(group, key.to_owned(), compute).await;
    let value = value.with_context(|| format!("key {key:?} of group {group}"))?;
    match (shared.output, &value) {
        (Output::Json, value) => {
            let mut map = serde_json::Map::from_iter([
                ("group".to_owned(), group.into()),
                ("key".to_owned(), key.into()),
                ("found".to_owned(), value.is_some().into()),
            ]);
            if let Some(value) = value {
                map.insert("source".to_owned(), source_name(value.source).into());
                map.extend([bytes_field("value", &value.bytes)]);
            }
            writeln!(stdout(), "{}", serde_json::Value::Object(map))?;
        }
        (Output::Text, Some(value)) => print_bytes(&value.bytes)?,
        (Output::Text, None) => {
            writeln!(stderr(), "no such key: {} in group {group}", without_controls(key))?;
        }
    }
    Ok(if value.is_some() { Outcome::Done } else { Outcome::NoSuchKey })
}

/// Runs a command and returns its standard output.
fn run_command(command: &[String]) -> anyhow::Result<Bytes> {
    let [program, arguments @ ..] = command else { bail!("the command is missing") };
    let mut process = Command::new(program);
    let output = process.args(arguments).stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    // Flatten the error, because the client reports only the outermost one.
    let output = output.map_err(|error| anyhow!("running {program}: {error}"))?;
    if !output.status.success() {
        bail!("{program} failed ({}); the key stays missing", output.status);
    }
    Ok(output.stdout.into())
}
