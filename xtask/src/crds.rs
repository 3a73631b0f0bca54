//! Generates the YAML and the reference page of the CRD from the Rust types, or checks that both are up to date.

use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::{cargo, run};

/// Generates the files, or with `check` compares them with the committed ones.
///
/// # Errors
/// When the generator does not build, or `check` finds a difference. The generator prints the details.
pub(crate) fn run(check: bool) -> Result<()> {
    let mut command: Command = cargo::command();
    // Without `--package`, cargo selects the same features as for the tests, and compiles nothing again.
    command.args(["run", "--quiet", "--locked", "--bin", "crdgen", "--"]);
    command.arg(if check { "--check" } else { "--write" });
    run::inherit_output(&mut command).context("generating the CRD")
}
