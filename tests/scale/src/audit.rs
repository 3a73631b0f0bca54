//! Reads the operator's requests from the API server's audit log: verb, kind, time and cluster.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde::Deserialize;

/// One answered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) at: Timestamp,
    pub(crate) verb: String,
    /// With its subresource, as in `pods/eviction`.
    pub(crate) resource: String,
    pub(crate) uri: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    stage: String,
    verb: String,
    #[serde(rename = "requestURI")]
    request_uri: String,
    request_received_timestamp: Timestamp,
    user: User,
    object_ref: Option<ObjectRef>,
}

#[derive(Deserialize)]
struct User {
    username: String,
}

#[derive(Deserialize)]
struct ObjectRef {
    #[serde(default)]
    resource: String,
    #[serde(default)]
    subresource: String,
}

impl Request {
    /// True if the request changes nothing.
    pub(crate) fn is_read(&self) -> bool {
        matches!(self.verb.as_str(), "get" | "list" | "watch")
    }

    /// True if the request reads or writes the Lease.
    pub(crate) fn is_of_lease(&self) -> bool {
        self.resource == "leases"
    }
}

/// All requests of a user in the audit logs of a directory: the current log and the rotated ones.
///
/// # Errors
/// When a log cannot be read.
pub(crate) fn requests(folder: &Path, user: &str) -> Result<Vec<Request>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("audit") && name.ends_with(".log") {
            let mut log = BufReader::new(File::open(&path)?);
            read(&mut log, user, &mut all).with_context(|| format!("reading {}", path.display()))?;
        }
    }
    Ok(all)
}

fn read(log: &mut impl BufRead, user: &str, requests: &mut Vec<Request>) -> Result<()> {
    let mut line = String::new();
    // The last line may be incomplete, because the API server is still writing.
    while log.read_line(&mut line)? > 0 && line.ends_with('\n') {
        // Most lines belong to other users. They are skipped without parsing.
        if line.contains(user) {
            let event: Event = serde_json::from_str(&line).context("a line of the audit log")?;
            requests.extend(request(event, user));
        }
        line.clear();
    }
    Ok(())
}

/// Converts an event. Each watch is counted when it begins, each other request when it is answered.
fn request(event: Event, user: &str) -> Option<Request> {
    let stage = if event.verb == "watch" { "ResponseStarted" } else { "ResponseComplete" };
    if event.user.username != user || event.stage != stage {
        return None;
    }
    let object = event.object_ref?;
    let part = if object.subresource.is_empty() { String::new() } else { format!("/{}", object.subresource) };
    Some(Request {
        at: event.request_received_timestamp,
        verb: event.verb,
        resource: object.resource + &part,
        uri: event.request_uri,
    })
}

/// The number of requests for each verb and kind.
pub(crate) fn by_kind<'a>(requests: impl Iterator<Item = &'a Request>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for request in requests {
        *counts.entry(format!("{} {}", request.verb, request.resource)).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(user: &str, verb: &str, stage: &str) -> String {
        format!(
            r#"{{"stage":"{stage}","verb":"{verb}","requestURI":"/x","requestReceivedTimestamp":"2026-01-01T00:00:00.000001Z","user":{{"username":"{user}"}},"objectRef":{{"resource":"pods","subresource":"status"}}}}"#
        ) + "\n"
    }

    #[test]
    fn only_the_users_requests_count_each_once() {
        let log = line("us", "get", "ResponseComplete")
            + &line("us", "watch", "ResponseStarted")
            + &line("us", "watch", "ResponseComplete")
            + &line("them-and-us", "get", "ResponseComplete")
            + "{\"half\": \"us";
        let mut all = Vec::new();
        read(&mut log.as_bytes(), "us", &mut all).unwrap();
        let counts = by_kind(all.iter());
        assert_eq!(
            counts.into_iter().collect::<Vec<_>>(),
            [("get pods/status".to_owned(), 1), ("watch pods/status".to_owned(), 1)]
        );
    }
}
