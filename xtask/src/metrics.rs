//! Generates the tables of docs/operations/metrics.md from the metrics that the crates declare.

use anyhow::{Context, Result};
use groupcache_local_kubernetes::tools::{cargo, run};

/// Runs the tests that verify the tables, in the mode in which they rewrite them.
///
/// # Errors
/// When a crate does not build.
pub(crate) fn run() -> Result<()> {
    let mut command = cargo::command();
    // Each crate that declares metrics has a test with this prefix. It verifies the crate's table, or rewrites it if
    // the variable is set.
    command
        .args(["test", "--locked", "--lib", "--quiet", "the_reference_of_metrics"])
        .env("GROUPCACHE_WRITE_REFERENCE", "1");
    run::inherit_output(&mut command).context("writing docs/operations/metrics.md")
}
