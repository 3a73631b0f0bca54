//! Reads the output of `groupcache-node dev --output=json`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::child_process::ChildProcess;
use crate::wait;

/// A new node waits for the staleness bound; a busy machine needs longer.
const LIMIT: Duration = Duration::from_secs(60);

/// The last event of this kind.
#[must_use]
pub fn last_event(dev: &ChildProcess, event: &str) -> Option<Value> {
    let output = dev.log_text();
    let mut events = output.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.find(|entry| entry["event"] == event)
}

/// Waits until this many nodes serve; returns their addresses for applications.
///
/// # Errors
/// When they do not.
pub fn wait_serving(dev: &ChildProcess, count: usize) -> Result<Vec<SocketAddr>> {
    wait::until(&format!("{count} nodes to serve"), LIMIT, || {
        let ready = last_event(dev, "ready").context("no node serves yet")?;
        let nodes = ready["nodes"].as_array().context("the event has no nodes")?;
        ensure!(nodes.len() == count, "{ready}");
        let address =
            |node: &Value| Ok(node["data"].as_str().context("a node without an address")?.parse()?);
        nodes.iter().map(address).collect()
    })
}
