//! `cargo xtask bench`: runs benchmarks, and writes their results into the documentation.

mod commands;
pub(crate) mod overload;
mod page;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use groupcache_local_kubernetes::output::Output;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;

use crate::bench::commands::{Commands, SUMMARY};

const MAIN: &str = "main";
const MIXES: &str = "mixes";
const COSTS: &str = "costs";
const GO_CLIENT: &str = "go-client";
const CAPACITY: &str = "capacity";
const OVERLOAD: &str = "overload";
const GOODPUT: &str = "goodput";
const PYTHON_CLIENT: &str = "python-client";
const HANDOFF: &str = "handoff";

/// The benchmarks that have a section in the performance page.
const SECTIONS: [&str; 7] = [MAIN, MIXES, COSTS, GO_CLIENT, CAPACITY, OVERLOAD, GOODPUT];

/// The other values of `--only`. Validated here because the benchmark binary takes minutes to build.
const OTHERS: [&str; 22] = [
    "hit",
    "memory",
    "entries",
    "loads",
    "value-entries",
    "value-loads",
    "value-hits",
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
    "forwarded",
    "forwarded-large",
    "scripts",
    PYTHON_CLIENT,
    HANDOFF,
];

const WITHOUT_JSON: [&str; 5] = [MIXES, GO_CLIENT, OVERLOAD, PYTHON_CLIENT, HANDOFF];

/// The options of `cargo xtask bench`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BenchCommand {
    #[command(subcommand)]
    benchmark: Option<Benchmark>,
    /// Run these benchmarks, which tests/bench/README.md describes. Default: `main`, or with --write all that it writes
    #[arg(long, value_name = "NAME", value_delimiter = ',',
          value_parser = PossibleValuesParser::new(SECTIONS.into_iter().chain(OTHERS)))]
    only: Vec<String>,
    /// Number of rounds, of which the tables show the median. Default: 5, and 3 for `mixes`
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: Option<u32>,
    /// Get rough results from at most 2 short rounds. `main` then takes about a minute
    #[arg(long)]
    quick: bool,
    /// Measure this node binary in the benchmarks that start node processes
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    node: Option<PathBuf>,
    /// Compare with this node binary, such as an earlier release, in `mixes`, `full`, `value-*` and `forwarded*`
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    baseline_node: Option<PathBuf>,
    /// Compare with this binary of Redis or Valkey in `capacity`, `entries`, `loads`, `value-*` and `full`
    #[arg(long, value_name = "PROGRAM")]
    redis: Option<PathBuf>,
    /// Also replay this trace in `capacity` and `loads`: each key is a big-endian word of 4 bytes. Repeatable
    #[arg(long, value_name = "FILE")]
    trace: Vec<PathBuf>,
    /// Also measure the values of this file, one per line, in `capacity` and `value-*`. Repeatable
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Output format of each benchmark
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Replace the results in docs/performance.md and the README. All of them take about 35 minutes, and need root
    #[arg(long, conflicts_with_all = ["quick", "output"])]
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
pub(crate) fn run(options: &BenchCommand, progress: &Progress) -> Result<()> {
    let names = selected(options)?;
    let interrupt = Interrupt::listen()?;
    let scratch = tempfile::tempdir()?;
    let mut commands = Commands::new(options, scratch.path(), progress);
    if let Some(Benchmark::Overload(custom)) = &options.benchmark {
        let node = custom.node.clone().map_or_else(|| commands.node(), Ok)?;
        return interrupt.run(overload::command(&node, progress)?.args(&custom.flags));
    }
    let mut failed = Vec::new();
    for name in names {
        let result = progress.step(&format!("measuring {name}"), || {
            let mut parts = commands.prepare(name)?;
            if options.write {
                write_section(name, &mut parts, scratch.path(), &interrupt)
            } else {
                parts.iter_mut().try_for_each(|part| interrupt.run(part))
            }
        });
        interrupt.check()?;
        if let Err(error) = result {
            progress.say(&format!("{error:#}"));
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "some benchmarks failed: repeat them with --only {}", failed.join(","));
    Ok(())
}

fn selected(options: &BenchCommand) -> Result<Vec<&str>> {
    if options.only.is_empty() {
        return Ok(if options.write { SECTIONS.to_vec() } else { vec![MAIN] });
    }
    let names: Vec<&str> = options.only.iter().map(String::as_str).collect();
    for name in &names {
        if options.write {
            ensure!(
                SECTIONS.contains(name),
                "--write has no section for {name}: use {}",
                SECTIONS.join(", ")
            );
        }
        if options.output == Output::Json {
            ensure!(!WITHOUT_JSON.contains(name), "{name} does not support --output json");
        }
    }
    Ok(names)
}

/// Runs the commands of a benchmark, and puts what they print in the documentation.
fn write_section(name: &str, parts: &mut [Command], scratch: &Path, interrupt: &Interrupt) -> Result<()> {
    let path = scratch.join(name);
    let output = File::create(&path)?;
    for part in parts {
        interrupt.run(part.stdout(output.try_clone()?))?;
    }
    let results = fs::read_to_string(&path)?;
    print!("{results}");
    page::write(page::PERFORMANCE, name, &results)?;
    if name == MAIN {
        page::write(page::README, name, &fs::read_to_string(scratch.join(SUMMARY))?)?;
    }
    Ok(())
}
