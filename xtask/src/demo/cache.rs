//! The demo's cache, local or on Kubernetes: three nodes and a loader that serves Unicode character names.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::demo::results::Report;

/// A character that is not among the first 10,000, so that [`Traffic::Zipf`] does not load it.
pub(crate) const COLD_KEY: &str = "U+1F980";

/// A Get workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// 1,000 concurrent Gets of [`COLD_KEY`].
    Herd,
    /// 32 concurrent clients reading 10,000 keys with a Zipf distribution.
    Zipf,
}

/// A running cache with its loader.
pub(crate) trait DemoCache {
    /// Runs a workload, and calls `meanwhile` while it is in progress.
    ///
    /// # Errors
    /// When `groupcachectl` prints no report.
    fn send_gets(&self, traffic: Traffic, meanwhile: &mut dyn FnMut() -> Result<()>) -> Result<Report>;

    /// The number of loads the loader has served, for one key or in total.
    ///
    /// # Errors
    /// When the loader does not respond.
    fn loads(&self, key: Option<&str>) -> Result<u64> {
        let path = key.map_or_else(|| "/loads".to_owned(), |key| format!("/loads?key={key}"));
        let response: Value =
            serde_json::from_str(&self.ask_loader(&path)?).context("the loader did not answer with JSON")?;
        response["loads"].as_u64().context("the loader did not report its number of loads")
    }

    /// Sends an HTTP GET to the loader.
    ///
    /// # Errors
    /// When the loader does not respond.
    fn ask_loader(&self, path: &str) -> Result<String>;

    /// Changes the name of a character at the loader.
    ///
    /// # Errors
    /// When the loader rejects the request.
    fn rename(&self, key: &str, name: &str) -> Result<()>;

    /// Reads a key from one node.
    ///
    /// # Errors
    /// When the node does not respond with a value.
    fn get(&self, node: usize, key: &str) -> Result<String>;

    /// Removes a key through one node.
    ///
    /// # Errors
    /// When the Remove does not succeed.
    fn remove(&self, node: usize, key: &str) -> Result<()>;

    /// Kills a node.
    ///
    /// # Errors
    /// When it cannot be killed.
    fn kill(&self, node: usize) -> Result<()>;

    /// True if [`DemoCache::pause`] works here.
    fn can_pause(&self) -> bool {
        false
    }

    /// Pauses all nodes for this long.
    ///
    /// # Errors
    /// When they cannot be paused or continued.
    fn pause(&self, _time: Duration) -> Result<()> {
        bail!("these nodes cannot be paused")
    }

    /// The number of Removes to run. Each is verified on every node, which is slow on Kubernetes.
    fn removes(&self) -> usize;
}
