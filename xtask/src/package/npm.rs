//! Builds the Node.js client, and packs it for npm.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, host, run};

use crate::package::output::VERSION;

const CLIENT: &str = "client/node";
/// The oldest release that the package supports.
const MINIMUM_NODE: u32 = 20;

/// The package's directory, after it has been built.
pub(crate) struct NodePackage {
    /// A `PATH` with a Node.js that is recent enough.
    search_path: OsString,
}

impl NodePackage {
    /// Installs the package's tools and compiles it, which checks its types.
    pub(crate) fn build(progress: &Progress) -> Result<Self> {
        let package = Self { search_path: ensure_node(progress)? };
        let install = ["ci", "--include=dev", "--prefer-offline", "--no-audit", "--no-fund"];
        progress.step("building the Node.js client", || run::output(package.command("npm").args(install)))?;
        Ok(package)
    }

    /// A command that runs in the package's directory.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", &self.search_path).current_dir(host::workspace().join(CLIENT));
        command
    }

    /// Writes the tarball into a directory, and returns its path.
    pub(crate) fn pack(&self, folder: &Path) -> Result<PathBuf> {
        run::output(
            self.command("npm").args(["pack", "--ignore-scripts", "--pack-destination"]).arg(folder),
        )?;
        Ok(folder.join(tarball_file()))
    }
}

/// The name and the content of the tarball.
pub(super) fn tarball(progress: &Progress) -> Result<(String, Vec<u8>)> {
    let scratch = tempfile::tempdir()?;
    let file = NodePackage::build(progress)?.pack(scratch.path())?;
    let bytes =
        fs::read(file).with_context(|| format!("{CLIENT}/package.json must have the version {VERSION}"))?;
    Ok((tarball_file(), bytes))
}

fn tarball_file() -> String {
    format!("groupcache-client-{VERSION}.tgz")
}

/// Returns a `PATH` with the host's Node.js, or with conda-forge's if that is missing or too old, as in Debian 12.
pub(crate) fn ensure_node(progress: &Progress) -> Result<OsString> {
    let search_path = env::var_os("PATH").unwrap_or_default();
    let version = run::output(Command::new("node").arg("--version"));
    let major = version.ok().and_then(|text| text.strip_prefix('v')?.split('.').next()?.parse::<u32>().ok());
    if major >= Some(MINIMUM_NODE) && host::find_program("npm").is_some() {
        return Ok(search_path);
    }
    let programs = conda::ensure(&format!("nodejs={MINIMUM_NODE}"), progress)?;
    Ok(env::join_paths([programs].into_iter().chain(env::split_paths(&search_path)))?)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn read(path: &str) -> Value {
        serde_json::from_str(&fs::read_to_string(host::workspace().join(path)).unwrap()).unwrap()
    }

    #[test]
    fn the_package_has_the_version_of_the_release() {
        for file in ["package.json", "package-lock.json"] {
            assert_eq!(read(&format!("{CLIENT}/{file}"))["version"], VERSION, "{file}");
        }
    }

    /// npm installs a Git URL from the manifest at the root of the repository.
    #[test]
    fn the_manifest_for_git_urls_describes_the_same_package() {
        let root = read("package.json");
        let client = read(&format!("{CLIENT}/package.json"));
        for field in ["name", "version", "license", "engines", "main", "exports", "files", "dependencies"] {
            let relative = root[field].to_string().replace(&format!("{CLIENT}/"), "");
            assert_eq!(relative, client[field].to_string(), "{field}");
        }
    }
}
