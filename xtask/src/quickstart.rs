//! The files of `examples/quickstart`, and how the demo and the tests apply them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use groupcache_local_kubernetes::tools::{host, run};

/// The directory of the quickstart, relative to the repository root.
const FOLDER: &str = "examples/quickstart";
/// The files, in the order in which the demo deletes them.
pub(crate) const FILES: [&str; 5] = ["load.yaml", "herd.yaml", ACCESS_FILE, CLUSTER_FILE, "loader.yaml"];
/// The CacheCluster manifest. It can be applied only once the CRD is installed.
pub(crate) const CLUSTER_FILE: &str = "cachecluster.yaml";
/// The NetworkPolicy that admits the demo's own requests.
pub(crate) const ACCESS_FILE: &str = "demo-access.yaml";

/// The path of a file of the quickstart.
pub(crate) fn path(file: &str) -> PathBuf {
    host::workspace().join(FOLDER).join(file)
}

/// Applies a file with server-side apply, as the owner of the whole object. After a client-side apply, kubectl would
/// transfer all fields to the next field manager, so a user who only adds a field would remove the others with their
/// second apply.
///
/// # Errors
/// When the API server rejects it.
pub(crate) fn apply(mut kubectl: Command, file: &Path) -> Result<()> {
    // `kubectl scale` takes ownership of the replica count. Force conflicts so that reapplying the file wins.
    kubectl.args(["apply", "--server-side", "--force-conflicts", "--filename"]).arg(file);
    run::output(&mut kubectl).map(drop)
}
