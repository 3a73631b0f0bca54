//! Installs programs from conda-forge, which has versions that Debian lacks, into a cache directory.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::progress::Progress;
use crate::{host, run};

/// Docker Compose, which validates the Compose file.
pub const COMPOSE: &str = "docker-compose=5.5.1";
/// The linter of shell scripts.
pub const SHELLCHECK: &str = "shellcheck=0.11";
/// The linter of Go.
pub const STATICCHECK: &str = "staticcheck=2026.1";
/// The linter of the workflows.
pub const ACTIONLINT: &str = "actionlint=1.7.12";
/// Compares `.proto` files.
pub const BUF: &str = "buf=1.66.0";

/// The file that marks a finished installation. An environment contains its own path, so it cannot be installed
/// elsewhere and then moved into place.
const INSTALLED: &str = ".installed";

/// The cache of root. Some servers refuse to run as root, and other users cannot enter its home.
const SYSTEM_CACHE: &str = "/var/cache/groupcache/conda";

/// Returns the directory with the programs of a package such as `postgresql=18`, after installing it if it is not in
/// the cache. Packages that are separated by spaces are installed together.
///
/// # Errors
/// When micromamba is missing, or the installation fails.
pub fn ensure(package: &str, progress: &Progress) -> Result<PathBuf> {
    let is_root = rustix::process::geteuid().is_root();
    let cache = if is_root { PathBuf::from(SYSTEM_CACHE) } else { host::cache_folder()?.join("conda") };
    let prefix = cache.join(package.replace(['=', ' '], "-"));
    let marker = prefix.join(INSTALLED);
    if !marker.exists() {
        let micromamba = host::find_program("micromamba").with_context(|| {
            format!("{package} comes from conda-forge: install micromamba (https://mamba.readthedocs.io)")
        })?;
        fs::create_dir_all(&cache).with_context(|| format!("creating {}", cache.display()))?;
        progress.step(&format!("installing {package} from conda-forge (once)"), || {
            let lock = File::create(cache.join("lock"))?;
            lock.lock().context("locking the cache directory")?;
            // Another command may have installed it while this one waited for the lock.
            if marker.exists() {
                return Ok(());
            }
            if prefix.exists() {
                fs::remove_dir_all(&prefix).context("removing an interrupted installation")?;
            }
            let mut create = Command::new(micromamba);
            create.args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"]);
            run::output(create.arg("--prefix").arg(&prefix).args(package.split(' ')))?;
            fs::write(&marker, "").with_context(|| format!("writing {}", marker.display()))
        })?;
    }
    Ok(prefix.join("bin"))
}
