//! Writes the Secrets of a cluster to files, like those mounted into pods.
//!
//! Only this user can read the directory. It is deleted when the process ends.

use std::fs;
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
        let create = |parent: &Path| tempfile::Builder::new().prefix("groupcache-dev-").tempdir_in(parent);
        // The node's image has no /tmp, but container runtimes mount /dev/shm.
        let folder =
            create(&std::env::temp_dir()).or_else(|error| create(Path::new("/dev/shm")).or(Err(error)));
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
