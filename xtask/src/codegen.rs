//! Generates the Rust and Go code of the .proto files, or checks that the committed code is up to date.

use anyhow::{Context, Result};
use groupcache_tools::{cargo, run};

use crate::go_codegen;

/// Generates the files, or with `check` compares them with the committed ones.
///
/// # Errors
/// When the generator does not build, a .proto file does not parse, or `check` finds a difference. The generator prints
/// the details.
pub(crate) fn run(check: bool) -> Result<()> {
    let mut command = cargo::command();
    // Without `--package`, cargo selects the same features as for the tests, and compiles nothing again.
    command.args(["run", "--quiet", "--locked", "--example", "protogen", "--"]);
    command.arg(if check { "--check" } else { "--write" });
    run::inherit_output(&mut command).context("generating the Rust code of the .proto files")?;
    if check { go_codegen::check() } else { go_codegen::generate() }
}
