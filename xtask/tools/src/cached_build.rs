//! Caches builds in the user's cache directory, and rebuilds only when their sources change.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};

use crate::host;
use crate::progress::Progress;

/// A build and its directory in the cache.
pub struct CachedBuild<'a> {
    /// The first part of the directory's name. Builds with the same name run one at a time.
    pub name: &'a str,
    /// The fingerprint of everything that affects the build.
    pub version: &'a str,
    /// The title of the step that the build prints.
    pub title: &'a str,
}

impl CachedBuild<'_> {
    /// Returns the directory. If it is not in the cache, `build` fills it first.
    ///
    /// # Errors
    /// When the cache cannot be written, or the build fails.
    pub fn ensure(&self, progress: &Progress, build: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
        let cache = host::cache_folder()?.join("tools");
        let target = cache.join(format!("{}-{}", self.name, self.version));
        if target.is_dir() {
            return Ok(target);
        }
        fs::create_dir_all(&cache).with_context(|| format!("creating {}", cache.display()))?;
        progress.step(self.title, || {
            let lock = File::create(cache.join(format!("{}.lock", self.name)))?;
            lock.lock().context("locking the cache directory")?;
            // Another command may have built it while this one waited for the lock.
            if target.is_dir() {
                return Ok(());
            }
            progress.say(&format!("cached in {}", target.display()));
            let fresh = tempfile::Builder::new().prefix("building-").tempdir_in(&cache)?;
            build(fresh.path())?;
            publish(&fresh.keep(), &target)
        })?;
        Ok(target)
    }
}

/// Moves a finished build into place. The rename is atomic, so no process sees a partial build.
fn publish(fresh: &Path, target: &Path) -> Result<()> {
    // Only its owner can read the temporary directory. Every user who can read the cache may use the build.
    fs::set_permissions(fresh, PermissionsExt::from_mode(0o755))?;
    fs::rename(fresh, target).with_context(|| format!("moving the build to {}", target.display()))
}

/// A short hash of the host architecture, the contents of these files, and these strings.
///
/// # Errors
/// When a file cannot be read.
pub fn fingerprint(files: &[PathBuf], texts: &[&str]) -> Result<String> {
    let mut hash = Sha256::new();
    hash.update(std::env::consts::ARCH);
    for file in files {
        hash.update(fs::read(file).with_context(|| format!("reading {}", file.display()))?);
    }
    for text in texts {
        hash.update(text.as_bytes());
    }
    Ok(hash.finalize().iter().take(4).map(|byte| format!("{byte:02x}")).collect())
}
