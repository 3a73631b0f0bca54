//! A cgroup that limits the memory or the CPU time of its processes, like that of a container. Needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";

/// The default period of a CPU quota, which Kubernetes also uses.
const PERIOD_MICROS: f64 = 100_000.0;

/// A cgroup of this test. It is removed when dropped, so it must outlive its processes.
#[derive(Debug)]
pub struct Cgroup {
    folder: PathBuf,
    is_v1: bool,
}

impl Cgroup {
    /// Creates a cgroup without swap, whose processes the kernel kills at `bytes`.
    ///
    /// # Errors
    /// Without root, or without the memory controller.
    pub fn with_memory_limit(name: &str, bytes: u64) -> Result<Self> {
        let cgroup = Self::create(name, "memory")?;
        let limit = if cgroup.is_v1 { "memory.limit_in_bytes" } else { "memory.max" };
        fs::write(cgroup.folder.join(limit), bytes.to_string())?;
        let swap = cgroup.folder.join(if cgroup.is_v1 { "memory.swappiness" } else { "memory.swap.max" });
        if swap.exists() {
            fs::write(swap, "0")?;
        }
        Ok(cgroup)
    }

    /// Creates a cgroup whose processes may use so many cores.
    ///
    /// # Errors
    /// Without root, or without the CPU controller.
    pub fn with_cpu_quota(name: &str, cores: f64) -> Result<Self> {
        let cgroup = Self::create(name, "cpu")?;
        let quota = if cgroup.is_v1 { "cpu.cfs_quota_us" } else { "cpu.max" };
        fs::write(cgroup.folder.join(quota), format!("{:.0}", cores * PERIOD_MICROS))?;
        Ok(cgroup)
    }

    fn create(name: &str, controller: &str) -> Result<Self> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let v1_parent = own.lines().find_map(|line| v1_folder(line, controller));
        let is_v1 = v1_parent.is_some();
        let parent = match v1_parent {
            Some(parent) => parent,
            None => unified_parent(&own, controller)?,
        };
        let folder = parent.join(format!("groupcache-{name}-{}", std::process::id()));
        fs::create_dir(&folder)
            .with_context(|| format!("creating {}, which needs root", folder.display()))?;
        Ok(Cgroup { folder, is_v1 })
    }

    /// The file to which a process writes its id to join.
    #[must_use]
    pub fn members_file(&self) -> PathBuf {
        self.folder.join("cgroup.procs")
    }
}

/// The group in a line such as `3:cpu,cpuacct:/a`, if it has this controller.
fn v1_folder(line: &str, controller: &str) -> Option<PathBuf> {
    let (controllers, path) = line.split_once(":/")?;
    let has_controller = controllers.split([':', ',']).any(|name| name == controller);
    has_controller.then(|| Path::new(ROOT).join(controller).join(path))
}

/// In cgroup v2, a group with processes cannot limit its children, so this finds the nearest ancestor that can.
fn unified_parent(own: &str, controller: &str) -> Result<PathBuf> {
    let path =
        own.lines().find_map(|line| line.strip_prefix("0::/")).context("this process is in no cgroup")?;
    let has_controller = |folder: &&Path| {
        fs::read_to_string(folder.join("cgroup.subtree_control"))
            .is_ok_and(|enabled| enabled.split_whitespace().any(|name| name == controller))
    };
    Path::new(ROOT)
        .join(path)
        .ancestors()
        .find(has_controller)
        .map(Path::to_owned)
        .with_context(|| format!("no cgroup has the {controller} controller"))
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.folder) {
            eprintln!("could not remove {}: {error}", self.folder.display());
        }
    }
}
