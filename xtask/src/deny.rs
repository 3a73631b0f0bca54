//! Checks the dependencies with cargo-deny.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, host, run};

/// Pinned, because another version may accept or reject different crates.
const PACKAGE: &str = "cargo-deny=0.19.0";

/// The checks that run. Advisories are left out: a test run should not depend on their database, a git repository.
const CHECKS: [&str; 3] = ["bans", "licenses", "sources"];

/// Returns the path of cargo-deny, after downloading it and the crates that it reads.
///
/// # Errors
/// When a download fails.
pub(crate) fn install(progress: &Progress) -> Result<PathBuf> {
    let program = conda::ensure(PACKAGE, progress)?.join("cargo-deny");
    // cargo-deny also reads the crates for other platforms, which a build for this one does not download.
    run::output(cargo::command().args(["fetch", "--locked"]))?;
    Ok(program)
}

/// Checks bans, licenses and sources against `deny.toml`.
///
/// # Errors
/// When cargo-deny cannot be installed, or finds a violation. It prints each with the crates that cause it.
pub(crate) fn run(progress: &Progress) -> Result<()> {
    let mut command = Command::new(install(progress)?);
    command
        .current_dir(host::workspace())
        .args([
            "--offline",
            "--locked",
            "--all-features",
            "--log-level",
            "warn",
            "check",
            "--hide-inclusion-graph",
        ])
        .args(CHECKS);
    run::inherit_output(&mut command).context("checking the dependencies")
}
