//! `cargo xtask bench`: builds the measuring program and the caches that it compares, and runs it.

use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use groupcache_local_kubernetes::output::Output;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{self, cargo, go_bench, host};

/// The page whose table `--write` replaces.
const PAGE: &str = "docs/performance.md";

/// The rows that `--only` accepts. They are checked here because the measuring program takes minutes to build.
const ROWS: [&str; 10] =
    ["hit", "memory", "wire", "languages", "many", "shared", "traces", "owner", "cluster", "changes"];

/// The options of `cargo xtask bench`.
#[derive(Args)]
pub(crate) struct BenchCommand {
    /// Measure only these rows
    #[arg(long, value_name = "ROW", value_delimiter = ',', value_parser = ROWS)]
    only: Vec<String>,
    /// Number of rounds. The caches take turns, and the table shows the median of each
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Measure roughly, within a minute: at most 2 short rounds, and `cluster` and `languages` only with `--only`
    #[arg(long)]
    quick: bool,
    /// The format of the figures
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Replace the table in docs/performance.md
    #[arg(long, conflicts_with_all = ["only", "quick"])]
    write: bool,
}

/// Installs and builds the caches, and compares them.
///
/// # Errors
/// When something cannot be installed or built, or a cache returns a wrong value.
pub(crate) fn run(command: &BenchCommand, progress: &Progress) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    tools::ensure_stores(progress)?;
    let go = go_bench::ensure_built(progress)?;
    let built = progress.step("building the caches written in Rust", || {
        cargo::local_programs(&[("groupcache-bench", "bench")], true)
    })?;
    let mut bench = Command::new(built.first().context("cargo reported no program for groupcache-bench")?);
    bench.args(["compare", "--rounds", &command.rounds.to_string()]).arg("--go").arg(go);
    if command.only.iter().any(|row| row == "languages") || (command.only.is_empty() && !command.quick) {
        bench.arg("--languages").arg(tools::ensure_languages(progress)?);
    }
    if !command.only.is_empty() {
        bench.args(["--only", &command.only.join(",")]);
    }
    if command.quick {
        bench.arg("--quick");
    }
    if command.output == Output::Json {
        bench.args(["--output", "json"]);
    }
    if command.write {
        bench.arg("--page").arg(host::workspace().join(PAGE));
    }
    progress.step("measuring", || interrupt.run(&mut bench))
}
