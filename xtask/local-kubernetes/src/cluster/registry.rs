//! The list of local clusters on this machine, and locks so that only one command at a time changes a cluster.

use std::fs::{self, File, TryLockError};
use std::net::TcpListener;
use std::path::Path;

use anyhow::{Context, Result, bail};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;

use crate::cluster::plan::{MAX_CLUSTERS, Paths, Plan};

/// The parent of all clusters' state directories.
const STATE: &str = "/var/lib/groupcache";
/// The directory of the locks. `down` does not remove it, because another command may be waiting for a lock.
const LOCKS: &str = "/run/lock";

/// An exclusive lock on a cluster, released on drop or when the process exits.
pub(crate) struct ClusterLock {
    _file: File,
}

/// Locks a cluster, after waiting for other commands that have locked it.
///
/// # Errors
/// When the lock file cannot be created.
pub(crate) fn lock(name: &str, progress: &Progress) -> Result<ClusterLock> {
    fs::create_dir_all(LOCKS)?;
    let path = Path::new(LOCKS).join(format!("groupcache-{name}.lock"));
    let file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            progress.step(&format!("waiting for another command on cluster {name}"), || Ok(file.lock()?))?;
        }
        Err(TryLockError::Error(error)) => {
            return Err(error).with_context(|| format!("locking {}", path.display()));
        }
    }
    Ok(ClusterLock { _file: file })
}

/// Reads the plan of a cluster; `None` if the cluster does not exist.
///
/// # Errors
/// When the plan cannot be read.
pub(crate) fn find(name: &str) -> Result<Option<Plan>> {
    let path = Paths::new(name).plan();
    match fs::read_to_string(&path) {
        Ok(text) => {
            let plan = serde_json::from_str(&text).with_context(|| {
                format!("{} is corrupt: remove the cluster with `cargo xtask cluster down`", path.display())
            })?;
            Ok(Some(plan))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("reading {}", path.display())),
    }
}

/// The names of all clusters on this machine.
pub(crate) fn names() -> Vec<String> {
    let entries = fs::read_dir(STATE).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries
        .filter(|entry| entry.path().join("cluster.json").is_file())
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    names
}

/// Assigns the lowest free index to a new cluster and writes its plan. Also returns a listener on the cluster's host
/// port, so that no other process can take it.
///
/// # Errors
/// When no index is free, or the plan cannot be written.
pub(crate) fn register(name: &str, nodes: u8, distribution: Distribution) -> Result<(Plan, TcpListener)> {
    let guard = File::create(Path::new(LOCKS).join("groupcache-clusters.lock"))?;
    guard.lock()?;
    let used_indexes: Vec<u8> =
        names().iter().filter_map(|name| find(name).ok().flatten()).map(|plan| plan.index).collect();
    for index in (0..MAX_CLUSTERS).filter(|index| !used_indexes.contains(index)) {
        let plan = Plan { distribution, ..Plan::new(name, index, nodes)? };
        // If the port is in use, try the next index.
        let Ok(listener) = TcpListener::bind(("127.0.0.1", plan.host_port())) else { continue };
        fs::create_dir_all(plan.paths().state)?;
        fs::write(plan.paths().plan(), serde_json::to_vec_pretty(&plan)?)?;
        return Ok((plan, listener));
    }
    bail!("no more clusters can be started: {MAX_CLUSTERS} are running, or their ports are in use");
}
