//! The previous release from the git history, for the upgrade and compatibility tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::progress::Progress;
use crate::tools::cached_build::{self, CachedBuild};
use crate::tools::{cargo, host, run};

/// The commit of the previous release. Update it after each release.
pub const COMMIT: &str = "d1707d0902288d51781d02b7701640a482ad225e";
const PROGRAMS: [&str; 2] = ["groupcache-node", "groupcache-operator"];
/// Settings for a quick build whose binaries are fast enough for the scenarios.
const PROFILE: [(&str, &str); 2] =
    [("CARGO_PROFILE_DEV_OPT_LEVEL", "1"), ("CARGO_PROFILE_DEV_DEBUG", "false")];

/// Returns a directory with the binaries of the release, and with its chart in `chart`.
///
/// # Errors
/// When the git history does not contain the commit, or the build fails.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    let version = cached_build::fingerprint(&[], &[COMMIT, PROFILE[0].1])?;
    let title = "building the previous release, for the upgrade tests (once)";
    CachedBuild { name: "release", version: &version, title }.ensure(progress, build)
}

/// Writes the sources of the release into a directory, which is created if necessary.
///
/// # Errors
/// When the git history does not contain the commit.
pub fn extract(into: &Path) -> Result<()> {
    std::fs::create_dir_all(into)?;
    let archive = tempfile::NamedTempFile::new()?;
    let mut git = Command::new("git");
    git.current_dir(host::workspace()).args(["archive", "--output"]).arg(archive.path()).arg(COMMIT);
    run::output(&mut git)
        .context("the git history does not contain the previous release: run `git fetch --unshallow`")?;
    run::output(Command::new("tar").arg("xf").arg(archive.path()).arg("-C").arg(into)).map(drop)
}

fn build(into: &Path) -> Result<()> {
    let folder = tempfile::tempdir_in(cargo::target_folder()?)?;
    let sources = folder.path().join("sources");
    extract(&sources)?;
    let mut command = cargo::command();
    command.current_dir(&sources).args(["build", "--locked"]).envs(PROFILE);
    command.env("CARGO_TARGET_DIR", folder.path().join("target"));
    for program in PROGRAMS {
        command.args(["--package", program, "--bin", program]);
    }
    run::output(&mut command)?;
    for program in PROGRAMS {
        std::fs::copy(folder.path().join("target/debug").join(program), into.join(program))?;
    }
    let chart = sources.join("charts/groupcache-operator");
    run::output(Command::new("cp").arg("-r").arg(chart).arg(into.join("chart"))).map(drop)
}
