//! The files of `examples/quickstart`, and how commands apply them and wait for their pods.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::{host, run};

/// The directory of the quickstart, relative to the repository root.
const FOLDER: &str = "examples/quickstart";
/// The files, in the order in which the demo deletes them.
pub const FILES: [&str; 4] = ["load.yaml", "herd.yaml", CLUSTER_FILE, "loader.yaml"];
/// The CacheCluster manifest. It can be applied only once the CRD is installed.
pub const CLUSTER_FILE: &str = "cachecluster.yaml";
/// The name of the CacheCluster.
pub const NAME: &str = "quickstart";
/// The Secret that the operator writes for its applications.
pub const CLIENT_SECRET: &str = "quickstart-client";
/// Pods start within seconds, but a rolling update takes about a minute for each.
const TIMEOUT: &str = "--timeout=600s";

/// The path of a file of the quickstart.
pub fn path(file: &str) -> PathBuf {
    host::workspace().join(FOLDER).join(file)
}

/// Applies a file with server-side apply, as the owner of the whole object. After a client-side apply, kubectl would
/// transfer all fields to the next field manager, so a user who only adds a field would remove the others with their
/// second apply.
///
/// # Errors
/// When the API server rejects it.
pub fn apply(mut kubectl: Command, file: &Path) -> Result<()> {
    // `kubectl scale` takes ownership of the replica count. Force conflicts so that reapplying the file wins.
    kubectl.args(["apply", "--server-side", "--force-conflicts", "--filename"]).arg(file);
    run::output(&mut kubectl).map(drop)
}

/// Waits until the loader runs, and the CacheCluster has reached each state, given as in `kubectl wait --for`.
///
/// # Errors
/// When time runs out; the message has the CacheCluster's status and the pods.
pub fn wait(kubectl: impl Fn() -> Command, states: &[&str]) -> Result<()> {
    let run = |arguments: &[&str]| run::output(kubectl().args(arguments));
    let cluster = &format!("cacheclusters.groupcache.dev/{NAME}");
    let describe = || {
        let status = run(&["get", cluster, "--output", "jsonpath={.status}"]).unwrap_or_default();
        let pods = run(&["get", "pods", "--output", "wide"]).unwrap_or_default();
        format!("CacheCluster status: {status}; pods:\n{pods}")
    };
    run(&["rollout", "status", "deployment/unicode-loader", TIMEOUT]).with_context(describe)?;
    for state in states {
        run(&["wait", cluster, &format!("--for={state}"), TIMEOUT]).with_context(describe)?;
    }
    Ok(())
}

/// The token that the operator has generated for the quickstart.
///
/// # Errors
/// When its Secret does not exist.
pub fn token(mut kubectl: Command) -> Result<String> {
    let format = "go-template={{.data.GROUPCACHE_TOKEN | base64decode}}";
    run::output(kubectl.args(["get", "secret", CLIENT_SECRET, "--output", format]))
}
