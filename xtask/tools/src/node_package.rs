//! Builds the Node.js client, and packs it for npm.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, fs};

use anyhow::{Context, Result};

use crate::progress::Progress;
use crate::{conda, host, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CLIENT: &str = "client/node";
/// The oldest release that the package supports.
const MINIMUM_NODE: u32 = 20;

/// The package's directory.
pub struct NodePackage {
    /// A `PATH` with a Node.js that is recent enough.
    search_path: OsString,
}

impl NodePackage {
    /// The package as it is. Its commands need an earlier [`build_with_tests`].
    pub fn find(progress: &Progress) -> Result<Self> {
        Ok(Self { search_path: ensure_node(progress)? })
    }

    /// Installs the package's tools and compiles it, which checks its types.
    fn build(progress: &Progress) -> Result<Self> {
        let package = Self::find(progress)?;
        let install = ["ci", "--include=dev", "--prefer-offline", "--no-audit", "--no-fund"];
        progress.step("building the Node.js client", || run::output(package.command("npm").args(install)))?;
        Ok(package)
    }

    /// A command that runs in the package's directory.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", &self.search_path).current_dir(host::workspace().join(CLIENT));
        command
    }

    /// Writes the tarball into a directory, and returns its path.
    pub fn pack(&self, folder: &Path) -> Result<PathBuf> {
        run::output(
            self.command("npm").args(["pack", "--ignore-scripts", "--pack-destination"]).arg(folder),
        )?;
        Ok(folder.join(tarball_file()))
    }
}

/// Builds the package and its tests, once in each process.
pub fn build_with_tests(progress: &Progress) -> Result<&'static NodePackage> {
    static BUILT: OnceLock<NodePackage> = OnceLock::new();
    if let Some(package) = BUILT.get() {
        return Ok(package);
    }
    let package = NodePackage::build(progress)?;
    run::output(package.command("npm").args(["run", "pretest"]))?;
    Ok(BUILT.get_or_init(|| package))
}

/// Returns the settings for the driver.
pub fn build_driver(progress: &Progress) -> Result<[(&'static str, PathBuf); 2]> {
    let node =
        run::output(build_with_tests(progress)?.command("node").args(["--print", "process.execPath"]))?;
    let driver = host::workspace().join(CLIENT).join("build/driver.js");
    Ok([("NODE_JS", node.trim().into()), ("NODE_DRIVER", driver)])
}

/// The name and the content of the tarball.
pub fn tarball(progress: &Progress) -> Result<(String, Vec<u8>)> {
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
fn ensure_node(progress: &Progress) -> Result<OsString> {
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
