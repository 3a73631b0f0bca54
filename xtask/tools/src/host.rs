//! Finds executables and directories on this machine, and checks that it can run a local cluster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::run;

/// The advice for machines that cannot run a local cluster.
pub const ALTERNATIVES: &str = "A local cluster needs root on a Debian-like Linux, because it creates network namespaces, cgroups and mounts.\n\
    Without root you can run the demo with kind, which needs Docker, or on an existing cluster: `cargo xtask demo --context NAME` (see `kubectl config get-contexts`).\n\
    Some tests need no root: `cargo xtask test unit` and, on Linux, `cargo xtask test process --only NAME` for all scenarios except `cut_off`.";

/// Directories of the workspace that contain no handwritten source.
pub const SKIPPED_FOLDERS: [&str; 6] = [".git", "target", "generated", "node_modules", "dist", ".venv"];

/// Directories of system executables that a user's PATH often lacks.
const SYSTEM_FOLDERS: [&str; 4] = ["/usr/local/sbin", "/usr/sbin", "/sbin", "/usr/bin"];

/// Checks that this is Linux, and that the command runs as root.
///
/// # Errors
/// When it does not; the message names alternatives.
pub fn require_root_on_linux() -> Result<()> {
    if !cfg!(target_os = "linux") {
        bail!("this is {}, not Linux.\n{ALTERNATIVES}", env::consts::OS);
    }
    if !rustix::process::geteuid().is_root() {
        bail!("this command must run as root, for example with `sudo -E`.\n{ALTERNATIVES}");
    }
    Ok(())
}

/// From now on, this thread and the threads and processes that it starts run only when nothing else needs the CPU.
///
/// # Errors
/// When this is not Linux, or `chrt` is missing.
pub fn use_only_idle_cpu() -> Result<()> {
    let thread = fs::read_link("/proc/thread-self").context("reading the id of this thread")?;
    let id = thread.file_name().context("/proc/thread-self names no thread")?;
    run::output(Command::new("chrt").args(["--idle", "--pid", "0"]).arg(id)).map(drop)
}

/// The path of an executable: an absolute path as given, any other name on PATH or in the system's directories.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    if name.starts_with('/') {
        return Some(PathBuf::from(name)).filter(|path| path.exists());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path)
        .chain(SYSTEM_FOLDERS.iter().map(PathBuf::from))
        .map(|folder| folder.join(name))
        .find(|candidate| candidate.is_file())
}

/// This project's directory in the user's cache.
///
/// # Errors
/// When neither `XDG_CACHE_HOME` nor `HOME` is set.
pub fn cache_folder() -> Result<PathBuf> {
    let base = match env::var_os("XDG_CACHE_HOME").filter(|value| Path::new(value).is_absolute()) {
        Some(folder) => PathBuf::from(folder),
        None => {
            PathBuf::from(env::var_os("HOME").context("neither XDG_CACHE_HOME nor HOME is set; set one")?)
                .join(".cache")
        }
    };
    Ok(base.join("groupcache"))
}

/// The directory of the workspace.
pub fn workspace() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap_or(package)
}
