//! `cargo xtask bench`: builds and runs the benchmark binary and the systems under test.

pub(crate) mod overload;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use groupcache_local_kubernetes::output::Output;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{self, cargo, conda, go, go_bench, host, python};

/// The page whose table `--write` replaces.
const PAGE: &str = "docs/performance.md";

/// The plot that `--write` replaces.
const PLOT: &str = "docs/goodput.svg";

/// The benchmark that has a plot instead of rows in the table.
const GOODPUT: &str = "goodput";

/// The benchmark of the Go client, which has tables of its own and runs only if it is named.
const GO_CLIENT: &str = "go-client";

/// The same for the Python client.
const PYTHON_CLIENT: &str = "python-client";

/// The benchmark of hits during handoffs, which also runs only if it is named.
const HANDOFF: &str = "handoff";

/// The rows that measure node processes, and need no Go.
const NODE_ROWS: [&str; 5] = ["entries", "loads", "full", "costs", "scripts"];

/// The rows that `--only` accepts. Validated here because the benchmark binary takes minutes to build.
const ROWS: [&str; 20] = [
    "hit",
    "memory",
    "entries",
    "loads",
    "full",
    "wire",
    "languages",
    "many",
    "large",
    "shared",
    "traces",
    "owner",
    "cluster",
    "changes",
    "costs",
    "scripts",
    GOODPUT,
    GO_CLIENT,
    PYTHON_CLIENT,
    HANDOFF,
];

/// The options of `cargo xtask bench`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BenchCommand {
    #[command(subcommand)]
    benchmark: Option<Benchmark>,
    /// Run only these benchmarks (rows of the table, `goodput`, or one of `go-client`, `python-client` and `handoff`)
    #[arg(long, value_name = "ROW", value_delimiter = ',', value_parser = ROWS)]
    only: Vec<String>,
    /// Number of rounds. The caches alternate, and the table shows each one's median
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Get rough results within a minute: at most 2 short rounds;
    /// skips `entries`, `loads`, `full`, `cluster`, `costs`, `scripts`, `languages` and `goodput` unless named
    #[arg(long)]
    quick: bool,
    /// Measure this node binary in `entries`, `loads`, `full`, `costs`, `scripts`, `handoff` and those of the clients
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    node: Option<PathBuf>,
    /// Compare with this node binary, such as an earlier release, in the row `full`, instead of Redis
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    baseline_node: Option<PathBuf>,
    /// Compare with this binary of Redis or Valkey in the rows `entries`, `loads` and `full`, instead of redis-server
    #[arg(long, value_name = "PROGRAM")]
    redis: Option<PathBuf>,
    /// Also replay this trace in the row `loads`: each key is a big-endian word of 4 bytes. Repeatable
    #[arg(long, value_name = "FILE")]
    trace: Vec<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Replace the table and the plot in docs/performance.md; with `--only goodput`, only the plot
    #[arg(long, conflicts_with = "quick")]
    write: bool,
}

/// The benchmarks that have their own options.
#[derive(Subcommand)]
enum Benchmark {
    /// Measure goodput and recovery when callers exceed the nodes' CPU capacity. Needs Linux and root
    Overload(overload::OverloadCommand),
}

/// Installs, builds and benchmarks the caches.
///
/// # Errors
/// When something cannot be installed or built, or a cache returns a wrong value.
pub(crate) fn run(command: &BenchCommand, progress: &Progress) -> Result<()> {
    if let Some(Benchmark::Overload(command)) = &command.benchmark {
        let node = command.node.clone().map_or_else(|| build_node(progress), Ok)?;
        return overload::run(command, &node, progress);
    }
    let rows: Vec<&str> = command.only.iter().map(String::as_str).filter(|row| *row != GOODPUT).collect();
    ensure!(
        !command.write || rows.is_empty(),
        "--write replaces the whole table, so --only may name only {GOODPUT}"
    );
    let interrupt = Interrupt::listen()?;
    if rows.contains(&GO_CLIENT) {
        return compare_go_client(command, &interrupt, progress);
    }
    if rows.contains(&PYTHON_CLIENT) {
        return compare_python_client(command, &interrupt, progress);
    }
    let built = progress.step("building the caches written in Rust", || {
        cargo::local_programs(&[("groupcache-bench", "bench")], true)
    })?;
    let program = built.first().context("cargo reported no binary for groupcache-bench")?;
    if rows.contains(&HANDOFF) {
        return measure_handoffs(program, command, &interrupt, progress);
    }
    if command.only.is_empty() || !rows.is_empty() {
        let mut bench = comparison(program, command, &rows, progress)?;
        progress.step("running the benchmarks", || interrupt.run(&mut bench))?;
    }
    // JSON output is one document, unless both benchmarks are named.
    let is_default =
        command.only.is_empty() && !command.quick && (command.write || command.output != Output::Json);
    if is_default || rows.len() < command.only.len() {
        progress.step("measuring goodput", || interrupt.run(&mut goodput(program, command)))?;
    }
    Ok(())
}

fn compare_go_client(command: &BenchCommand, interrupt: &Interrupt, progress: &Progress) -> Result<()> {
    ensure!(
        command.only.len() == 1 && command.output == Output::Text,
        "{GO_CLIENT} cannot be combined with other rows or with --output json"
    );
    tools::ensure_stores(progress)?;
    let node = std::path::absolute(command.node.clone().map_or_else(|| build_node(progress), Ok)?)?;
    let rounds = if command.quick { command.rounds.min(2) } else { command.rounds };
    for flags in [["-nodes=3", "-only=hit,uniform,zipf"], ["-nodes=12", "-only=uniform,zipf"]] {
        let mut bench = go::command(&host::workspace().join("tests/bench/go-client"))?;
        bench.args(["run", ".", &format!("-rounds={rounds}"), "-node"]).arg(&node).args(flags);
        interrupt.run(&mut bench)?;
    }
    Ok(())
}

fn compare_python_client(command: &BenchCommand, interrupt: &Interrupt, progress: &Progress) -> Result<()> {
    ensure!(
        command.only.len() == 1 && command.output == Output::Text,
        "{PYTHON_CLIENT} cannot be combined with other rows or with --output json"
    );
    // Debian's Redis is too old for the client-side cache of redis-py.
    let redis = conda::ensure("redis-server=8.8", progress)?.join("redis-server");
    let node = std::path::absolute(command.node.clone().map_or_else(|| build_node(progress), Ok)?)?;
    let scratch = tempfile::tempdir()?;
    let wheel = python::build_wheel(&cargo::host_target()?, "release", scratch.path(), progress)?;
    interrupt.run(python::install_into(scratch.path()).arg("--no-deps").arg(wheel))?;
    let tests = host::workspace().join(python::CLIENT).join("tests");
    let path = std::env::join_paths([scratch.path(), &tests, &python::ensure_test_libraries(progress)?])?;
    let rounds = if command.quick { command.rounds.min(2) } else { command.rounds };
    let mut bench = Command::new("python3");
    bench
        .arg(host::workspace().join("tests/bench/python-client/compare.py"))
        .arg(redis)
        .arg(rounds.to_string());
    interrupt.run(bench.env("PYTHONPATH", path).env("GROUPCACHE_NODE", node))
}

fn measure_handoffs(
    program: &Path,
    command: &BenchCommand,
    interrupt: &Interrupt,
    progress: &Progress,
) -> Result<()> {
    ensure!(
        command.only.len() == 1 && command.output == Output::Text,
        "{HANDOFF} cannot be combined with other rows or with --output json"
    );
    let node = command.node.clone().map_or_else(|| build_node(progress), Ok)?;
    for size in [["--entries=5000000", "--value-bytes=40"], ["--entries=65536", "--value-bytes=32768"]] {
        interrupt.run(Command::new(program).args([HANDOFF, "--node"]).arg(&node).args(size))?;
    }
    Ok(())
}

/// The command that measures the goodput curve.
fn goodput(program: &Path, command: &BenchCommand) -> Command {
    let mut bench = Command::new(program);
    bench.arg(GOODPUT);
    if command.quick {
        bench.args(["--seconds", "4"]);
    }
    if command.output == Output::Json {
        bench.args(["--output", "json"]);
    }
    if command.write {
        bench.arg("--plot").arg(host::workspace().join(PLOT));
    }
    bench
}

/// Installs the other caches, and returns the command that compares them in these rows, or in all.
fn comparison(program: &Path, command: &BenchCommand, rows: &[&str], progress: &Progress) -> Result<Command> {
    tools::ensure_stores(progress)?;
    let mut bench = Command::new(program);
    bench.args(["compare", "--rounds", &command.rounds.to_string()]);
    if rows.is_empty() || rows.iter().any(|row| !NODE_ROWS.contains(row)) {
        bench.arg("--go").arg(go_bench::ensure_built(progress)?);
    }
    let includes = |row| rows.contains(&row) || (rows.is_empty() && !command.quick);
    if NODE_ROWS.into_iter().any(includes) {
        bench.arg("--node").arg(command.node.clone().map_or_else(|| build_node(progress), Ok)?);
    }
    if let Some(node) = &command.baseline_node {
        bench.arg("--baseline-node").arg(node);
    }
    if let Some(redis) = &command.redis {
        bench.arg("--redis").arg(redis);
    }
    for trace in &command.trace {
        bench.arg("--trace").arg(trace);
    }
    if includes("languages") {
        bench.arg("--languages").arg(tools::ensure_languages(progress)?);
    }
    if !rows.is_empty() {
        bench.args(["--only", &rows.join(",")]);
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
    Ok(bench)
}

fn build_node(progress: &Progress) -> Result<PathBuf> {
    let built = progress.step("building the node", || {
        cargo::local_programs(&[("groupcache-node", "groupcache-node")], true)
    })?;
    built.into_iter().next().context("cargo reported no binary for groupcache-node")
}
