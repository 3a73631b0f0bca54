//! The atomic commands: `swap`, `take`, `add`, `expire`, and conditional `set` and `remove`.

use std::io::{Write, stderr, stdout};
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::cli::args::{ConditionArgs, KeyArgs, SharedArgs, UpdateCommand};
use crate::cli::call::{connect, print_bytes};
use crate::cli::output::{Outcome, Output, bytes_field};
use crate::cli::writes::read_value;
use crate::client::{ETag, UpdateError};

/// What an operation has returned.
enum Returned {
    /// Whether the condition held.
    Changed(bool),
    /// Whether the key existed.
    Found(bool),
    Former(Option<Bytes>),
    Sum(i64),
}

pub(crate) async fn run(shared: &SharedArgs, command: &UpdateCommand) -> anyhow::Result<Outcome> {
    let (UpdateCommand::Swap { of, .. }
    | UpdateCommand::Take { of }
    | UpdateCommand::Add { of, .. }
    | UpdateCommand::Expire { of, .. }) = command;
    let client = connect(shared).await?;
    let group = &of.group;
    let key = of.key.clone();
    let result = match command {
        UpdateCommand::Swap { value, ttl, .. } => {
            let former = client.swap(group, key, read_value(value.as_deref())?, *ttl).await;
            // The value is stored even if the key was missing, so that is not a failure.
            return report(shared, of, former.map(Returned::Former)).map(|_| Outcome::Done);
        }
        UpdateCommand::Take { .. } => client.take(group, key).await.map(Returned::Former),
        UpdateCommand::Add { amount, ttl, .. } => {
            client.add(group, key, *amount, *ttl).await.map(Returned::Sum)
        }
        UpdateCommand::Expire { ttl, .. } => client.expire(group, key, *ttl).await.map(Returned::Found),
    };
    report(shared, of, result)
}

pub(crate) async fn set_if(
    shared: &SharedArgs,
    of: &KeyArgs,
    value: Option<&str>,
    ttl: Option<Duration>,
    condition: &ConditionArgs,
) -> anyhow::Result<Outcome> {
    let value = read_value(value)?;
    let client = connect(shared).await?;
    let group = &of.group;
    let key = of.key.clone();
    let result = match condition.if_match {
        Some(etag) => client.compare_and_set(group, key, etag, value, ttl).await,
        None if condition.if_missing => client.set_if_missing(group, key, value, ttl).await,
        None => client.set_if_present(group, key, value, ttl).await,
    };
    report(shared, of, result.map(Returned::Changed))
}

pub(crate) async fn remove_if(
    shared: &SharedArgs,
    group: &str,
    keys: &[String],
    etag: ETag,
) -> anyhow::Result<Outcome> {
    let [key] = keys else { bail!("--if-match needs a single key: remove the keys one by one") };
    let result = connect(shared).await?.compare_and_remove(group, key.clone(), etag).await;
    report(shared, &KeyArgs { group: group.to_owned(), key: key.clone() }, result.map(Returned::Changed))
}

fn report(
    shared: &SharedArgs,
    of: &KeyArgs,
    result: Result<Returned, UpdateError>,
) -> anyhow::Result<Outcome> {
    let KeyArgs { group, key } = of;
    let returned = result.with_context(|| format!("key {key:?} of group {group}"))?;
    let outcome = match returned {
        Returned::Changed(false) => Outcome::ConditionFailed,
        Returned::Found(false) | Returned::Former(None) => Outcome::NoSuchKey,
        _ => Outcome::Done,
    };
    if shared.output == Output::Json {
        let mut map = Map::from_iter([("group".to_owned(), json!(group)), ("key".to_owned(), json!(key))]);
        let (name, field) = match &returned {
            Returned::Changed(is_changed) => ("changed", json!(is_changed)),
            Returned::Found(_) | Returned::Former(_) => ("found", json!(outcome == Outcome::Done)),
            Returned::Sum(sum) => ("sum", json!(sum)),
        };
        map.insert(name.to_owned(), field);
        if let Returned::Former(Some(former)) = &returned {
            map.extend([bytes_field("value", former)]);
        }
        writeln!(stdout(), "{}", Value::Object(map))?;
        return Ok(outcome);
    }
    match returned {
        Returned::Sum(sum) => writeln!(stdout(), "{sum}")?,
        Returned::Former(Some(former)) => print_bytes(&former)?,
        Returned::Changed(true) | Returned::Found(true) => {
            writeln!(stdout(), "changed in group {group}: {key:?}")?;
        }
        Returned::Changed(false) => {
            writeln!(stderr(), "nothing was changed: condition not met for {key:?} in group {group}")?;
        }
        Returned::Found(false) | Returned::Former(None) => {
            writeln!(stderr(), "there was no such key: {key:?} in group {group}")?;
        }
    }
    Ok(outcome)
}
