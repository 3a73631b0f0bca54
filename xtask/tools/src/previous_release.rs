//! The previous release from the Git history, for the upgrade and compatibility tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{cargo, host, run};

/// The previous release. Update it after each release.
pub const PREVIOUS: Release = Release { version: "0.8", commit: "c3d8d152b8d2fd4d4b802912649232c067350553" };

/// Gives third-party crates the features that they have in the tests: those of the whole workspace, and, because an
/// example is built, those of its dev-dependencies.
const AS_IN_THE_TESTS: [&str; 5] = ["--workspace", "--exclude", "groupcache-sim", "--example", "protogen"];

const CARGO_CONFIG: &str = ".cargo/config.toml";

/// A released version.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    version: &'static str,
    /// The commit from which it was built.
    commit: &'static str,
}

impl Release {
    /// Returns a directory with these binaries of the release, and with its chart in `chart`. After a build of the
    /// tests, only the release's own crates and the dependencies that have changed since are compiled.
    ///
    /// # Errors
    /// When the Git history does not contain the commit, or the build fails.
    pub fn ensure_built(self, binaries: &[&str], progress: &Progress) -> Result<PathBuf> {
        let names = binaries.join(" and ");
        let version = cached_build::fingerprint(&[], &[self.commit, &names])?;
        let title = format!("building {names} {}, for the upgrade tests (once)", self.version);
        CachedBuild { name: "release", version: &version, title: &title }
            .ensure(progress, |into| self.build(binaries, into))
    }

    /// Writes the sources of the release into a directory, which is created if necessary.
    ///
    /// # Errors
    /// When the Git history does not contain the commit.
    pub fn extract(self, into: &Path) -> Result<()> {
        fs::create_dir_all(into)?;
        let archive = tempfile::NamedTempFile::new()?;
        let mut git = Command::new("git");
        git.current_dir(host::workspace()).args(["archive", "--output"]).arg(archive.path()).arg(self.commit);
        run::output(&mut git).with_context(|| {
            format!("the Git history does not contain release {}: run `git fetch --unshallow`", self.version)
        })?;
        run::output(Command::new("tar").arg("xf").arg(archive.path()).arg("-C").arg(into)).map(drop)
    }

    /// Extracts the release into the target directory. Returns its sources, and a `cargo build` that shares compiled
    /// third-party crates with the tests. The caller adds the targets.
    fn prepare_build(self) -> Result<(PathBuf, Command)> {
        let shared = cargo::target_folder()?;
        let sources = shared.join("releases").join(self.commit);
        self.extract(&sources)?;
        let manifest = sources.join("Cargo.toml");
        let current = fs::read_to_string(host::workspace().join("Cargo.toml"))?;
        fs::write(&manifest, with_profiles_of(&current, &fs::read_to_string(&manifest)?))?;
        // With other settings, the two builds would each compile the allocator again.
        fs::copy(host::workspace().join(CARGO_CONFIG), sources.join(CARGO_CONFIG))?;

        let mut command = cargo::command();
        command.current_dir(&sources).args(["build", "--profile=test"]).args(AS_IN_THE_TESTS);
        // Compiled crates are shared, but the binaries go elsewhere, so that they do not replace the current ones.
        command.env("CARGO_BUILD_BUILD_DIR", &shared).env("CARGO_TARGET_DIR", sources.join("target"));
        // Cargo keeps the output of each wrapper apart. Without one that does nothing, it would mistake the release's
        // crates for the current ones while both have the same version.
        command.env("RUSTC_WORKSPACE_WRAPPER", "env").env("CARGO_INCREMENTAL", "0");
        Ok((sources, command))
    }

    fn build(self, binaries: &[&str], into: &Path) -> Result<()> {
        let (sources, mut command) = self.prepare_build()?;
        command.arg("--locked").args(binaries.iter().flat_map(|binary| ["--bin", binary]));
        run::inherit_output(&mut command)?;

        for binary in binaries {
            fs::copy(sources.join("target/debug").join(binary), into.join(binary))?;
        }
        let chart = sources.join("charts/groupcache-operator");
        run::output(Command::new("cp").arg("-r").arg(chart).arg(into.join("chart"))).map(drop)
    }
}

/// The manifest of a release with the current profiles, so that compiled third-party crates fit. Its own crates are
/// not optimized, which would take longer than it saves in the scenarios.
fn with_profiles_of(current: &str, release: &str) -> String {
    const TABLE: &str = "\n[";
    let is_profile = |table: &&str| table.starts_with("profile.");
    let mut tables: Vec<&str> = release.split(TABLE).filter(|table| !is_profile(table)).collect();
    tables.extend(current.split(TABLE).filter(is_profile));
    let manifest = tables.join(TABLE);
    let is_for_own_crate = |line: &str| line.starts_with("groupcache-") && line.contains(".opt-level =");
    manifest.split_inclusive('\n').filter(|line| !is_for_own_crate(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_gets_the_current_profiles_of_third_party_crates() {
        let release = "[workspace]\nold = 1\n[profile.dev.package.h2]\nopt-level = 3";
        let current =
            "[workspace]\n[profile.test.package]\ngroupcache-ring.opt-level = 2\ntokio.opt-level = 1";

        assert_eq!(
            with_profiles_of(current, release),
            "[workspace]\nold = 1\n[profile.test.package]\ntokio.opt-level = 1"
        );
    }
}
