//! `cargo xtask bench`: runs benchmarks, and writes their results into the documentation.

mod chart;
mod commands;
mod compression;
mod functions;
pub(crate) mod overload;
mod pages;
mod rows;
mod summary;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use groupcache_local_kubernetes::output::Output;
use groupcache_tools::host;
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;

use crate::bench::commands::Commands;

const MAIN: &str = "main";
const FUNCTIONS: &str = "functions";
const MIXES: &str = "mixes";
const COSTS: &str = "costs";
const GO_CLIENT: &str = "go-client";
const CAPACITY: &str = "capacity";
const COMPRESSION: &str = "compression";
const OVERLOAD: &str = "overload";
const GOODPUT: &str = "goodput";
const HANDOFF: &str = "handoff";

/// The benchmarks that have a section in the results page.
const SECTIONS: [&str; 9] =
    [MAIN, FUNCTIONS, MIXES, COSTS, GO_CLIENT, CAPACITY, COMPRESSION, OVERLOAD, GOODPUT];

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
    "forwarded-many",
    "scripts",
    HANDOFF,
];

const WITHOUT_JSON: [&str; 5] = [FUNCTIONS, MIXES, GO_CLIENT, OVERLOAD, HANDOFF];

/// The options of `cargo xtask bench`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BenchCommand {
    #[command(subcommand)]
    action: Option<Action>,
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
    /// Measure this node binary in the benchmarks that start node processes. With --write, only in `functions`
    #[arg(long, value_name = "PROGRAM")]
    node: Option<PathBuf>,
    /// Compare with this node, such as an earlier release, in `mixes`, `costs`, `full`, `value-*` and `forwarded*`
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    baseline_node: Option<PathBuf>,
    /// Compare with this Redis or Valkey binary in `capacity`, `compression`, `entries`, `loads`, `value-*` and `full`
    #[arg(long, value_name = "PROGRAM")]
    redis: Option<PathBuf>,
    /// Also replay this trace in `capacity` and `loads`: each key is a big-endian word of 4 bytes. Repeatable
    #[arg(long, value_name = "FILE")]
    trace: Vec<PathBuf>,
    /// Also measure the values of this file, one per line, in `compression` and `value-*`. Repeatable
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Output format of each benchmark
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Replace the results in tests/bench/results.md, and update the pages that show them. Measures the node of
    /// `cargo xtask optimize`. Needs root
    #[arg(long, conflicts_with_all = ["quick", "output"])]
    write: bool,
    /// Only build and install what the benchmarks need
    #[arg(long)]
    build_only: bool,
    #[command(flatten)]
    functions: functions::FunctionsOptions,
}

/// The benchmarks that have their own options, and the step that measures nothing.
#[derive(Subcommand)]
enum Action {
    /// Measure goodput and recovery when callers exceed the nodes' CPU capacity. Needs Linux and root
    Overload(overload::OverloadCommand),
    /// Update docs/performance.md, the README and its chart from tests/bench/results.md, without measuring
    Pages,
}

/// Installs, builds and benchmarks the caches.
///
/// # Errors
/// When something cannot be installed or built, or a cache returns a wrong value.
pub(crate) fn run(options: &BenchCommand, progress: &Progress) -> Result<()> {
    if matches!(options.action, Some(Action::Pages)) {
        return pages::update(host::workspace());
    }
    let names = selected(options)?;
    if options.write && options.only.is_empty() && !names.contains(&COMPRESSION) {
        progress.say(&format!("keeping the old results: {}", missing_values()));
    }
    let interrupt = Interrupt::listen()?;
    let scratch = tempfile::tempdir()?;
    let mut commands = Commands::new(options, scratch.path(), progress);
    if let Some(Action::Overload(custom)) = &options.action {
        let node = custom.node.clone().map_or_else(|| commands.node(), Ok)?;
        return interrupt.run(overload::command(&node, progress)?.args(&custom.flags));
    }
    let mut failed = Vec::new();
    for name in names {
        let result = progress.step(&format!("measuring {name}"), || {
            let mut parts = commands.prepare(name)?;
            if options.build_only {
                Ok(())
            } else if options.write {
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
    ensure!(
        !options.write || options.node.is_none() || options.only == [FUNCTIONS],
        "--write takes --node only with --only {FUNCTIONS}: the other sections are of the optimized node"
    );
    let can_write = |name: &str| name != COMPRESSION || compression::has_all_files(&options.values);
    if options.only.is_empty() && options.write {
        return Ok(SECTIONS.into_iter().filter(|name| can_write(name)).collect());
    }
    if options.only.is_empty() {
        return Ok(vec![MAIN]);
    }
    let names: Vec<&str> = options.only.iter().map(String::as_str).collect();
    for name in &names {
        if options.write {
            ensure!(
                SECTIONS.contains(name),
                "--write has no section for {name}: use {}",
                SECTIONS.join(", ")
            );
            ensure!(can_write(name), "{}", missing_values());
        }
        if options.output == Output::Json {
            ensure!(!WITHOUT_JSON.contains(name), "{name} does not support --output json");
        }
    }
    Ok(names)
}

fn missing_values() -> String {
    format!("writing {COMPRESSION} needs --values with files named {}", compression::FILES.join(", "))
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
    pages::write(host::workspace(), name, &results)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        options: BenchCommand,
    }

    fn has_compression(arguments: &str) -> Result<bool> {
        let arguments = Arguments::try_parse_from(arguments.split(' '))?;
        Ok(selected(&arguments.options)?.contains(&COMPRESSION))
    }

    #[test]
    fn only_functions_is_written_with_another_node() {
        assert!(has_compression("bench --write --node old --only functions").is_ok());
        assert!(has_compression("bench --write --node old --only functions,mixes").is_err());
        assert!(has_compression("bench --write --node old").is_err());
    }

    #[test]
    fn compression_is_written_only_with_all_of_its_values() {
        let two = "bench --write --values a/breweries.jsonl --values go-advisories.jsonl";
        assert!(has_compression(&format!("{two} --values manual-pages.jsonl")).unwrap());
        assert!(!has_compression(two).unwrap());
        let error = has_compression(&format!("{two} --only compression")).unwrap_err();
        assert!(error.to_string().contains("manual-pages"), "{error}");
        assert!(has_compression("bench --only compression").unwrap());
    }
}
