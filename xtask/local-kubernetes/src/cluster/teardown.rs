//! Stops a cluster in any state, and removes everything that it created on the machine.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::cluster::cgroup::Cgroups;
use crate::cluster::daemon;
use crate::cluster::network;
use crate::cluster::plan::Paths;
use crate::cluster::{kernel, registry};

/// The directory in which the CNI library stores its results. The path cannot be configured.
const CNI_RESULTS: &str = "/var/lib/cni/results";
/// The directory in which kubelet creates links to the logs of containers. The path cannot be configured.
const CONTAINER_LOGS: &str = "/var/log/containers";
/// The directory in which kubelet creates its socket for device plugins. The path cannot be configured.
const KUBELET: &str = "/var/lib/kubelet";

/// Stops a cluster and removes everything except its logs.
///
/// # Errors
/// When a process, mount, namespace or file cannot be removed. The next call continues.
pub(crate) fn stop(name: &str, progress: &Progress) -> Result<()> {
    let paths = Paths::new(name);
    progress.step(&format!("stopping cluster {name}"), || {
        let cgroups = Cgroups::detect()?;
        // Read first, because the directories with their names are removed below.
        let sockets = shim_sockets(&paths);
        daemon::kill_all(&paths, &cgroups)?;
        for socket in sockets {
            remove_file(&socket)?;
        }
        unmount_below(&[&paths.state, &paths.run])?;
        network::delete(name)?;
        cgroups.remove(&paths.cgroup)?;
        remove_shared_files(&paths)?;
        kernel::restore(name)?;
        remove_kubelet_folder(name)?;
        // If this fails halfway, `exists` still finds the rest.
        for folder in [&paths.state, &paths.run] {
            remove_folder(folder)?;
        }
        Ok(())
    })
}

/// Removes the logs of a cluster, and of the previous cluster with its name.
///
/// # Errors
/// When they cannot be removed.
pub(crate) fn remove_logs(name: &str) -> Result<()> {
    let paths = Paths::new(name);
    remove_folder(&paths.logs)?;
    remove_folder(&paths.previous_logs)
}

/// Whether anything of a cluster is on this machine.
pub(crate) fn exists(name: &str) -> bool {
    let paths = Paths::new(name);
    let processes = Cgroups::detect().map(|cgroups| cgroups.processes(&paths.cgroup)).unwrap_or_default();
    paths.state.exists() || paths.run.exists() || !network::existing(name).is_empty() || !processes.is_empty()
}

/// The sockets of containerd's shims. They are in a directory that all containerds of the machine share.
fn shim_sockets(paths: &Paths) -> Vec<PathBuf> {
    let bundles = walkdir::WalkDir::new(&paths.run).max_depth(6).into_iter().flatten();
    bundles
        .filter(|entry| entry.file_name() == "address")
        .filter_map(|entry| fs::read_to_string(entry.path()).ok())
        .filter_map(|text| text.trim().strip_prefix("unix://").map(PathBuf::from))
        .collect()
}

/// Unmounts everything below these directories, the deepest mounts first.
fn unmount_below(folders: &[&Path]) -> Result<()> {
    // A mount may hide others, so that this repeats until none is left. Each round removes at least one.
    loop {
        let mounts = fs::read_to_string("/proc/self/mounts").context("reading /proc/self/mounts")?;
        let points: BTreeSet<PathBuf> = mount_points(&mounts)
            .into_iter()
            .filter(|point| folders.iter().any(|folder| point.starts_with(folder)))
            .collect();
        if points.is_empty() {
            return Ok(());
        }
        for point in points.iter().rev() {
            run::output(Command::new("umount").arg("--lazy").arg(point))?;
        }
    }
}

fn mount_points(mounts: &str) -> Vec<PathBuf> {
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    points.map(|point| PathBuf::from(point.replace("\\040", " ").replace("\\134", "\\"))).collect()
}

/// Removes the cluster's files from directories shared with other software.
fn remove_shared_files(paths: &Paths) -> Result<()> {
    // Each result contains the path of its network namespace, which is in the cluster's directory.
    let own_path = format!("\"{}/", paths.run.display());
    for entry in fs::read_dir(CNI_RESULTS).into_iter().flatten().flatten() {
        if fs::read_to_string(entry.path()).is_ok_and(|result| result.contains(&own_path)) {
            remove_file(&entry.path())?;
        }
    }
    for entry in fs::read_dir(CONTAINER_LOGS).into_iter().flatten().flatten() {
        if fs::read_link(entry.path()).is_ok_and(|target| target.starts_with(&paths.state)) {
            remove_file(&entry.path())?;
        }
    }
    // Remove only empty directories, because other software uses them too.
    for folder in [CNI_RESULTS, "/var/lib/cni", CONTAINER_LOGS, "/run/containerd/s", "/run/containerd"] {
        fs::remove_dir(folder).ok();
    }
    Ok(())
}

/// Removes the directory of kubelet's socket for device plugins, unless another cluster exists. If the machine has its
/// own kubelet, the directory contains more files and stays.
fn remove_kubelet_folder(name: &str) -> Result<()> {
    let files =
        walkdir::WalkDir::new(KUBELET).into_iter().flatten().filter(|entry| !entry.file_type().is_dir());
    let others = registry::names().iter().any(|other| other != name);
    let sockets = Path::new(KUBELET).join("device-plugins");
    let only_ours = files.map(walkdir::DirEntry::into_path).all(|file| file == sockets.join("kubelet.sock"));
    if others || !only_ours {
        return Ok(());
    }
    remove_file(&sockets.join("kubelet.sock"))?;
    for folder in [&sockets, Path::new(KUBELET)] {
        fs::remove_dir(folder).ok();
    }
    Ok(())
}

/// Removes a directory, and after the last cluster also the parent that all clusters share.
fn remove_folder(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("removing {}", folder.display()));
        }
        _ => {}
    }
    if let Some(parent) = folder.parent().filter(|_| registry::names().is_empty()) {
        fs::remove_dir(parent).ok();
    }
    Ok(())
}

fn remove_file(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("removing {}", path.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_may_contain_spaces() {
        let mounts = "proc /proc proc rw 0 0\ntmpfs /var/lib/a\\040b tmpfs rw 0 0\n";

        assert_eq!(mount_points(mounts), [PathBuf::from("/proc"), PathBuf::from("/var/lib/a b")]);
    }
}
