//! A cgroup with a memory limit, at which the kernel kills a process as it would kill a container. Needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";

/// A cgroup of this test. It is removed when dropped, so it must outlive its processes.
#[derive(Debug)]
pub struct MemoryCgroup {
    folder: PathBuf,
}

impl MemoryCgroup {
    /// Creates a cgroup with a limit of `bytes` and without swap.
    ///
    /// # Errors
    /// Without root, or without the memory controller.
    pub fn create(name: &str, bytes: u64) -> Result<Self> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, limit_file, swap_file) = match own.lines().find_map(|line| line.split_once(":memory:/"))
        {
            Some((_, path)) => {
                (Path::new(ROOT).join("memory").join(path), "memory.limit_in_bytes", "memory.swappiness")
            }
            None => (unified_parent(&own)?, "memory.max", "memory.swap.max"),
        };
        let folder = parent.join(format!("groupcache-{name}-{}", std::process::id()));
        fs::create_dir(&folder)
            .with_context(|| format!("creating {}, which needs root", folder.display()))?;
        let cgroup = MemoryCgroup { folder };
        fs::write(cgroup.folder.join(limit_file), bytes.to_string())?;
        let swap = cgroup.folder.join(swap_file);
        if swap.exists() {
            fs::write(swap, "0")?;
        }
        Ok(cgroup)
    }

    /// The file to which a process writes its id to join.
    #[must_use]
    pub fn members_file(&self) -> PathBuf {
        self.folder.join("cgroup.procs")
    }
}

/// In cgroup v2, a group with processes cannot limit its children, so this finds the nearest ancestor that can.
fn unified_parent(own: &str) -> Result<PathBuf> {
    let path =
        own.lines().find_map(|line| line.strip_prefix("0::/")).context("this process is in no cgroup")?;
    let limits_memory = |folder: &&Path| {
        fs::read_to_string(folder.join("cgroup.subtree_control"))
            .is_ok_and(|enabled| enabled.contains("memory"))
    };
    Path::new(ROOT)
        .join(path)
        .ancestors()
        .find(limits_memory)
        .map(Path::to_owned)
        .context("no cgroup has the memory controller")
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.folder) {
            eprintln!("could not remove {}: {error}", self.folder.display());
        }
    }
}
