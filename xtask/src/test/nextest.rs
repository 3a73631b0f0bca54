//! Runs tests with cargo-nextest. `.config/nextest.toml` has their concurrency, retries and timeouts.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, host};

use crate::test::compiled::{Build, LINTER};
use crate::test::world::World;

const PACKAGE: &str = "cargo-nextest=0.9.132";
const PROGRAM: &str = "cargo-nextest";

/// Returns the path of cargo-nextest: the pinned version, or without micromamba the user's own.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn install(progress: &Progress) -> Result<PathBuf> {
    if host::find_program("micromamba").is_none()
        && let Some(own) = host::find_program(PROGRAM)
    {
        return Ok(own);
    }
    let folder = conda::ensure(PACKAGE, progress)
        .context("these tests need cargo-nextest, in PATH or from conda-forge")?;
    Ok(folder.join(PROGRAM))
}

/// Compiles a build, and writes the list of its test binaries into a file. With that list, cargo-nextest does not call
/// `cargo test`, which would wait for the lock of a build in the background.
///
/// # Errors
/// When something does not compile, or cargo-nextest cannot be installed.
pub(crate) fn list_binaries(build: Build, world: &mut World<'_>) -> Result<PathBuf> {
    if let Some(file) = world.test_binaries.get(&build) {
        return Ok(file.clone());
    }
    let mut nextest = cargo::in_workspace(install(world.progress)?);
    world.compiled(build)?;
    nextest.envs(world.lints.then_some(LINTER));
    nextest.args(["nextest", "list", "--locked", "--list-type=binaries-only", "--message-format=json"]);
    nextest.args(build.tests().split(' '));
    let folder = cargo::target_folder()?.join("nextest");
    fs::create_dir_all(&folder)?;
    let file = folder.join(format!("{build:?}.json"));
    world.run(nextest.stdout(File::create(&file)?))?;
    world.test_binaries.insert(build, file.clone());
    Ok(file)
}

/// The command that runs those tests of a build that match a filterset and `--only`. It fails if none does.
///
/// # Errors
/// As [`list_binaries`].
pub(crate) fn command(build: Build, filterset: &str, world: &mut World<'_>) -> Result<Command> {
    let mut nextest = cargo::in_workspace(install(world.progress)?);
    nextest.args(["nextest", "run", "--no-tests=fail", "--filterset", filterset]);
    nextest.arg("--binaries-metadata").arg(list_binaries(build, world)?);
    nextest.args(world.repeat.nextest_flags());
    nextest.args(&world.only);
    Ok(nextest)
}

/// Runs the result of [`command`].
///
/// # Errors
/// When a test fails.
pub(crate) fn run(nextest: &mut Command, world: &World<'_>) -> Result<()> {
    let _load = world.repeat.start_load();
    world.run(nextest)
}
