//! `cargo xtask bench`: builds and runs the benchmark binary and the systems under test.

use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use groupcache_local_kubernetes::output::Output;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{self, cargo, go_bench, host};

/// The page whose table `--write` replaces.
const PAGE: &str = "docs/performance.md";

/// The rows that `--only` accepts. Validated here because the benchmark binary takes minutes to build.
const ROWS: [&str; 11] = [
    "hit",
    "memory",
    "wire",
    "languages",
    "many",
    "large",
    "shared",
    "traces",
    "owner",
    "cluster",
    "changes",
];

/// The options of `cargo xtask bench`.
#[derive(Args)]
pub(crate) struct BenchCommand {
    /// Run only these benchmarks (rows of the results table)
    #[arg(long, value_name = "ROW", value_delimiter = ',', value_parser = ROWS)]
    only: Vec<String>,
    /// Number of rounds. The caches alternate, and the table shows each one's median
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Get rough results within a minute: at most 2 short rounds; skips `cluster` and `languages` unless named
    #[arg(long)]
    quick: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Replace the table in docs/performance.md
    #[arg(long, conflicts_with_all = ["only", "quick"])]
    write: bool,
}

/// Installs, builds and benchmarks the caches.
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
    let mut bench = Command::new(built.first().context("cargo reported no binary for groupcache-bench")?);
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
    progress.step("running the benchmarks", || interrupt.run(&mut bench))
}
