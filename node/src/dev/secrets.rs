//! Writes the Secrets of a cluster to files, like those mounted into pods.
//!
//! Only this user can read the directory. It is deleted when the process ends.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use tempfile::TempDir;

use groupcache_control::secrets::Values as Files;

use crate::dev::cluster_spec::ClusterSpec;

/// The directories with the tokens, with the certificate, and with the values for databases and loaders.
#[derive(Debug)]
pub(super) struct Secrets(TempDir);

impl Secrets {
    pub(super) fn write(spec: &ClusterSpec) -> anyhow::Result<Self> {
        // The node's image has no /tmp, but container runtimes mount /dev/shm.
        let folder = private_folder(&std::env::temp_dir())
            .or_else(|error| private_folder(Path::new("/dev/shm")).or(Err(error)));
        let secrets = Secrets(folder.context("cannot create a temporary directory: set TMPDIR")?);
        secrets.update(spec)?;
        Ok(secrets)
    }

    /// Updates the files; the nodes reload them.
    pub(super) fn update(&self, spec: &ClusterSpec) -> anyhow::Result<()> {
        for (folder, files) in [
            (self.tokens(), spec.tokens.as_ref()),
            (self.certificate(), spec.certificate.as_ref()),
            (self.values(), Some(&spec.secrets)),
        ] {
            fs::create_dir_all(&folder)?;
            replace(&folder, files.unwrap_or(&Files::new()))?;
        }
        Ok(())
    }

    pub(super) fn tokens(&self) -> PathBuf {
        self.0.path().join("tokens")
    }

    pub(super) fn certificate(&self) -> PathBuf {
        self.0.path().join("certificate")
    }

    pub(super) fn values(&self) -> PathBuf {
        self.0.path().join("values")
    }
}

fn private_folder(parent: &Path) -> std::io::Result<TempDir> {
    // By default, a temporary directory follows the umask, which usually lets everyone read it.
    let only_this_user = Permissions::from_mode(0o700);
    tempfile::Builder::new().prefix("groupcache-dev-").permissions(only_this_user).tempdir_in(parent)
}

fn replace(folder: &Path, files: &Files) -> anyhow::Result<()> {
    for (name, bytes) in files {
        if fs::read(folder.join(name)).ok().as_ref() != Some(bytes) {
            fs::write(folder.join(name), bytes)?;
        }
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().to_str().is_some_and(|name| files.contains_key(name)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::cluster_spec::{self, LoaderAddresses};

    #[test]
    fn other_users_cannot_read_the_secrets() {
        let spec = cluster_spec::read("replicas: 1", &LoaderAddresses::new(), None).unwrap();
        let secrets = Secrets::write(&spec).unwrap();

        let folder = fs::metadata(secrets.0.path()).unwrap();
        assert_eq!(folder.permissions().mode() & 0o777, 0o700);
    }
}
