//! The directory of a release: the names of its files, and their checksums.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::images::archive::sha256;
use groupcache_local_kubernetes::install::RELEASE;
use groupcache_tools::run;

/// The version of the workspace, the chart and the images.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The checksums of all other files, for `sha256sum --check`.
pub(crate) const CHECKSUMS: &str = "SHA256SUMS";
/// One line per image: `REPOSITORY:TAG@DIGEST`.
pub(crate) const IMAGE_LIST: &str = "images.txt";
/// The operator with its namespace and the CRD.
pub(crate) const INSTALL: &str = "install.yaml";
/// The example loader and a CacheCluster.
pub(crate) const QUICKSTART: &str = "quickstart.yaml";

pub(crate) fn binaries_file(target: &str) -> String {
    format!("groupcache-{VERSION}-{target}.tar.gz")
}

pub(crate) fn chart_file() -> String {
    format!("{RELEASE}-{VERSION}.tgz")
}

pub(crate) fn image_file(image: &str) -> String {
    format!("{image}-{VERSION}.oci.tar")
}

/// A release that is being written.
pub(super) struct Output {
    folder: PathBuf,
    checksums: BTreeMap<String, String>,
}

impl Output {
    pub(super) fn create(folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        Ok(Self { folder: folder.to_owned(), checksums: BTreeMap::new() })
    }

    /// Writes a file and returns its checksum.
    pub(super) fn add(&mut self, name: &str, bytes: &[u8]) -> Result<String> {
        fs::write(self.folder.join(name), bytes).with_context(|| format!("writing {name}"))?;
        let checksum = sha256(bytes);
        self.checksums.insert(name.to_owned(), checksum.clone());
        Ok(checksum)
    }

    /// Compresses with the system's gzip. A library would add to the compile time of xtask, which every command waits
    /// for.
    pub(super) fn add_compressed(&mut self, name: &str, bytes: &[u8]) -> Result<String> {
        let scratch = tempfile::tempdir()?;
        fs::write(scratch.path().join("file"), bytes)?;
        run::output(Command::new("gzip").args(["--no-name", "file"]).current_dir(&scratch))?;
        self.add(name, &fs::read(scratch.path().join("file.gz"))?)
    }

    pub(super) fn finish(self) -> Result<()> {
        let lines: Vec<_> =
            self.checksums.iter().map(|(name, checksum)| format!("{checksum}  {name}\n")).collect();
        Ok(fs::write(self.folder.join(CHECKSUMS), lines.concat())?)
    }
}

/// The names of the files in a release's list of checksums.
///
/// # Errors
/// When the list or a file is missing, or a file has changed.
pub(crate) fn verified_files(folder: &Path) -> Result<Vec<String>> {
    let list = fs::read_to_string(folder.join(CHECKSUMS)).with_context(|| {
        format!("{} has no {CHECKSUMS}: run `cargo xtask package` first", folder.display())
    })?;
    let verify = |line: &str| {
        let (checksum, name) =
            line.split_once("  ").with_context(|| format!("{CHECKSUMS} has the line {line:?}"))?;
        let bytes = fs::read(folder.join(name)).with_context(|| format!("reading {name}"))?;
        ensure!(sha256(&bytes) == checksum, "{name} does not match its checksum in {CHECKSUMS}");
        Ok(name.to_owned())
    };
    list.lines().map(verify).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_is_reported_and_a_leftover_is_not_listed() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("leftover"), "").unwrap();
        let mut output = Output::create(folder.path()).unwrap();
        output.add(INSTALL, b"original").unwrap();
        output.finish().unwrap();
        assert_eq!(verified_files(folder.path()).unwrap(), [INSTALL]);

        fs::write(folder.path().join(INSTALL), "changed").unwrap();

        assert!(
            verified_files(folder.path()).unwrap_err().to_string().contains("install.yaml does not match")
        );
    }
}
