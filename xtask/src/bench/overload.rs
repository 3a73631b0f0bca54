//! `cargo xtask bench overload`: the options and the command of the Go program in `tests/bench/overload`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::Args;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, go, host, programs, run};

/// The options of `cargo xtask bench overload`.
#[derive(Args)]
pub(super) struct OverloadCommand {
    /// Measure this node binary instead of a release build of the workspace
    #[arg(long, value_name = "PROGRAM")]
    pub(super) node: Option<PathBuf>,
    /// Flags of the benchmark, such as `-protocol=grpc -tls -v`. See tests/bench/overload/README.md
    #[arg(last = true)]
    pub(super) flags: Vec<String>,
}

pub(super) fn command(node: &Path, progress: &Progress) -> Result<Command> {
    programs::ensure_stores(progress)?;
    let mut bench = Command::new(build(progress)?);
    bench.arg("-node").arg(std::path::absolute(node)?);
    Ok(bench)
}

/// Returns the binary, which the scenario `overload` also runs.
pub(crate) fn build(progress: &Progress) -> Result<PathBuf> {
    let program = cargo::target_folder()?.join("overload-bench");
    let mut go = go::command(&host::workspace().join("tests/bench/overload"))?;
    go.args(["build", "-buildvcs=false", "-o"]).arg(&program);
    progress.step("building the overload benchmark", || run::output(&mut go))?;
    Ok(program)
}
