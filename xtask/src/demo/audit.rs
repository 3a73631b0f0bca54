//! The demo of the audit: a name changes at the source without a Remove, and `groupcachectl check` names its key.
//!
//! It has its own nodes and loader. So its grace period passes during the other steps, whose faults would prevent a
//! verdict, and its loads are not among theirs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_launcher::ports;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::demo::cache::{COLD_KEY, DemoCache};
use crate::demo::local::{LocalNodes, wait_for};
use crate::demo::steps::NODES;

/// Short, because an audit comes at a random time within the TTL.
const TTL_SECONDS: u64 = 6;

const NEW_NAME: &str = "LOBSTER";
const READ_PAUSE: Duration = Duration::from_millis(100);

/// Nodes whose audit has seen a change without a Remove.
pub(crate) struct ForgottenRemove {
    nodes: LocalNodes,
    /// The nodes watch their file.
    _folder: TempDir,
}

impl ForgottenRemove {
    /// Starts the nodes, changes a cached name, and reads it until the audit has loaded it again.
    ///
    /// # Errors
    /// When the nodes do not start, or a Get fails.
    pub(crate) fn begin(node: &Path, groupcachectl: &Path) -> Result<Self> {
        let loader = ports::free(1)?[0];
        let spec = json!({
            "replicas": NODES,
            "resources": {"limits": {"memory": "128Mi"}},
            "invalidation": {"stalenessBoundSeconds": 2},
            "groups": [{"name": "unicode", "ttlSeconds": TTL_SECONDS, "auditPercent": 100}],
            "loaders": [{"name": "names", "http": {"url": format!("http://{loader}/names/{{key}}")}}],
        });
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("audit.json").display().to_string();
        fs::write(&file, spec.to_string())?;
        let nodes = LocalNodes::start(node, groupcachectl, &[&file, &format!("--names={}", loader.port())])?;
        wait_for("cache the name", READ_PAUSE, || {
            let loads = nodes.loads(None)?;
            read_everywhere(&nodes)?;
            Ok(nodes.loads(None)? == loads)
        })?;
        nodes.rename(COLD_KEY, NEW_NAME)?;
        wait_for("audit the name", READ_PAUSE, || {
            Ok(read_everywhere(&nodes)?.iter().any(|name| name == NEW_NAME))
        })?;
        Ok(Self { nodes, _folder: folder })
    }

    /// Reads the name until `groupcachectl check` reports its key, and returns that finding.
    ///
    /// # Errors
    /// When it does not.
    pub(crate) fn wait_until_named(&self) -> Result<String> {
        wait_for("report the missed Remove", 5 * READ_PAUSE, || {
            read_everywhere(&self.nodes)?;
            Ok(self.finding()?.is_some())
        })?;
        self.finding()?.context("groupcachectl check no longer names the key")
    }

    /// What `groupcachectl check` says about the key.
    fn finding(&self) -> Result<Option<String>> {
        // The exit status is non-zero if any other check fails.
        let output =
            self.nodes.groupcachectl().arg("check").output().context("running groupcachectl check")?;
        let report: Value =
            serde_json::from_slice(&output.stdout).context("groupcachectl printed no checks")?;
        let checks = report["checks"].as_array().into_iter().flatten();
        let findings = checks.filter_map(|check| check["findings"].as_array()).flatten();
        Ok(findings.filter_map(Value::as_str).find(|finding| finding.contains(COLD_KEY)).map(str::to_owned))
    }
}

/// Only a read at the key's owner starts an audit.
fn read_everywhere(nodes: &LocalNodes) -> Result<Vec<String>> {
    (0..NODES).map(|node| nodes.get(node, COLD_KEY)).collect()
}
