//! Generates the tables of docs/operations/metrics.md and docs/reference/flags.md from what the crates declare.

use anyhow::{Context, Result};
use groupcache_tools::{cargo, run};

/// Runs the tests that verify the tables, in the mode in which they rewrite them.
///
/// # Errors
/// When a crate does not build.
pub(crate) fn run() -> Result<()> {
    let mut command = cargo::command();
    // Each crate that declares metrics or flags has a test with this prefix. It verifies the crate's tables, or
    // rewrites them if the variable is set.
    command
        .args(["test", "--locked", "--lib", "--bins", "--quiet", "the_reference_of_"])
        .env("GROUPCACHE_WRITE_REFERENCE", "1");
    run::inherit_output(&mut command).context("writing the reference of metrics and flags")
}
