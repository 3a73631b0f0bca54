//! A cluster's control groups (cgroups), which track all of its processes.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use walkdir::WalkDir;

/// The controllers of cgroup v2 that nodes need.
const CONTROLLERS: [&str; 5] = ["cpu", "cpuset", "io", "memory", "pids"];
/// How long a group may stay busy after its last process was killed.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// The cgroup hierarchies of this machine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cgroups {
    /// The mount points: one with v2; with v1 one for each controller, and sometimes an additional v2 hierarchy without
    /// controllers.
    hierarchies: Vec<PathBuf>,
    /// Whether the machine uses v2.
    unified: bool,
}

impl Cgroups {
    /// Finds the hierarchies of this machine.
    ///
    /// # Errors
    /// When no hierarchy is mounted.
    pub(crate) fn detect() -> Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("reading /proc/self/mounts")?;
        let found = Self::parse(&mounts);
        if found.hierarchies.is_empty() {
            bail!(
                "no cgroup hierarchy is mounted below /sys/fs/cgroup, but nodes need one to run containers"
            );
        }
        Ok(found)
    }

    fn parse(mounts: &str) -> Self {
        let mut hierarchies = Vec::new();
        let mut unified = false;
        for line in mounts.lines() {
            let mut words = line.split(' ').skip(1);
            let (Some(point), Some(kind)) = (words.next(), words.next()) else { continue };
            // The same hierarchy may also be mounted elsewhere, but kubelet and runc use only this directory.
            if !point.starts_with("/sys/fs/cgroup") || !matches!(kind, "cgroup" | "cgroup2") {
                continue;
            }
            unified |= kind == "cgroup2" && point == "/sys/fs/cgroup";
            hierarchies.push(PathBuf::from(point));
        }
        Self { hierarchies, unified }
    }

    /// Creates a group for a kubelet in every hierarchy.
    ///
    /// # Errors
    /// When a hierarchy is read-only, or its controllers cannot be enabled.
    pub(crate) fn create(&self, group: &Path) -> Result<()> {
        for root in &self.hierarchies {
            let mut folder = root.clone();
            for part in group {
                if self.unified {
                    enable_controllers(&folder)?;
                }
                let parent = folder.clone();
                folder.push(part);
                match fs::create_dir(&folder) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                    Err(error) => {
                        return Err(error)
                            .with_context(|| format!("creating the cgroup {}", folder.display()));
                    }
                }
                inherit_cpuset(&parent, &folder)?;
            }
            if self.unified {
                enable_controllers(&folder)?;
            }
        }
        Ok(())
    }

    /// Moves a process into a group, where [`Self::processes`] finds it and its children.
    ///
    /// # Errors
    /// When the process has exited or may not be moved.
    pub(crate) fn enter(&self, group: &Path, pid: u32) -> Result<()> {
        // One hierarchy is enough to find the process. These do not change how the machine accounts for memory.
        let root = ["freezer", "pids", "systemd"]
            .iter()
            .filter_map(|name| self.hierarchies.iter().find(|root| root.ends_with(name)))
            .chain(&self.hierarchies)
            .next()
            .context("no cgroup hierarchy")?;
        let folder = root.join(group);
        fs::create_dir_all(&folder).with_context(|| format!("creating the cgroup {}", folder.display()))?;
        let file = folder.join("cgroup.procs");
        fs::write(&file, pid.to_string())
            .with_context(|| format!("moving process {pid} to {}", file.display()))
    }

    /// All processes in a group and in the groups below it.
    pub(crate) fn processes(&self, group: &Path) -> BTreeSet<u32> {
        let folders =
            self.hierarchies.iter().flat_map(|root| WalkDir::new(root.join(group)).into_iter().flatten());
        folders
            .filter(|entry| entry.file_name() == "cgroup.procs")
            .filter_map(|entry| fs::read_to_string(entry.path()).ok())
            .flat_map(|text| text.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u32>>())
            // Processes outside of this pid namespace are listed as 0.
            .filter(|pid| *pid != 0)
            .collect()
    }

    /// Removes a group and everything below it in every hierarchy, and its parent if that is empty then.
    ///
    /// # Errors
    /// When a group stays busy.
    pub(crate) fn remove(&self, group: &Path) -> Result<()> {
        for root in &self.hierarchies {
            let top = root.join(group);
            let below = WalkDir::new(&top).contents_first(true).into_iter().flatten();
            for entry in below.filter(|entry| entry.file_type().is_dir()) {
                remove_folder(entry.path())?;
            }
            if let Some(parent) = top.parent().filter(|parent| *parent != root.as_path()) {
                // This fails if the parent has groups of other clusters.
                fs::remove_dir(parent).ok();
            }
        }
        Ok(())
    }
}

fn remove_folder(folder: &Path) -> Result<()> {
    let started = Instant::now();
    loop {
        match fs::remove_dir(folder) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            // The kernel removes a killed process from its group with a short delay.
            Err(error) if error.kind() == ErrorKind::ResourceBusy && started.elapsed() < BUSY_TIMEOUT => {
                thread::sleep(Duration::from_millis(20));
            }
            Err(error) => {
                return Err(error).with_context(|| format!("removing the cgroup {}", folder.display()));
            }
        }
    }
}

/// Enables the controllers for the children of a group, as cgroup v2 requires.
fn enable_controllers(folder: &Path) -> Result<()> {
    let available = fs::read_to_string(folder.join("cgroup.controllers")).unwrap_or_default();
    for controller in available.split_whitespace().filter(|name| CONTROLLERS.contains(name)) {
        fs::write(folder.join("cgroup.subtree_control"), format!("+{controller}")).with_context(|| {
            format!(
                "the controller `{controller}` cannot be enabled below the cgroup {}, because the group has processes. \
                 In a container, use a private cgroup namespace, and first move all processes into a group below the root",
                folder.display()
            )
        })?;
    }
    Ok(())
}

/// Copies the parent's CPUs and memory nodes, without which no process can run in a new cgroup v1 cpuset.
fn inherit_cpuset(parent: &Path, child: &Path) -> Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let is_v1 = parent.join("cpuset.cpu_exclusive").exists();
        if !is_v1 || !fs::read_to_string(child.join(file)).is_ok_and(|text| text.trim().is_empty()) {
            continue;
        }
        let value = fs::read_to_string(parent.join(file))?;
        fs::write(child.join(file), value.trim())
            .with_context(|| format!("writing {}", child.join(file).display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_with_both_versions_uses_v1() {
        let mounts = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
            cgroup /sys/fs/cgroup/memory cgroup rw,memory 0 0\n\
            cgroup /sys/fs/cgroup/pids cgroup rw,pids 0 0\n\
            cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n";

        let found = Cgroups::parse(mounts);

        assert!(!found.unified);
        assert_eq!(found.hierarchies.len(), 3);
    }

    #[test]
    fn a_machine_with_one_v2_mount_uses_v2() {
        let found = Cgroups::parse("proc /proc proc rw 0 0\ncgroup2 /sys/fs/cgroup cgroup2 rw,nosuid 0 0\n");

        assert_eq!(found, Cgroups { hierarchies: vec![PathBuf::from("/sys/fs/cgroup")], unified: true });
    }
}
