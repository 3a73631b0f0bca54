//! Runs a benchmark and prints its results.

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use groupcache_bench::compare::command::Compare;
use groupcache_bench::compare::goodput::Goodput;
use groupcache_bench::compare::handoff::Handoff;
use groupcache_bench::copy::CopyResult;
use groupcache_bench::driver::{self, Role};
use groupcache_bench::trace::{HitRatios, PERCENT};
use groupcache_bench::{copy, pauses, predictions, tags, trace};

/// Benchmarks of the cache. Build with --release; tests/bench/README.md explains the results.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    #[command(subcommand)]
    bench: Bench,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Text, global = true)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// Compare this cache with others, as `cargo xtask bench` does.
    Compare(Compare),
    /// Measure how many Gets a node answers in time as the load rises beyond its capacity.
    Goodput(Goodput),
    /// Measure the latency of hits while a node joins and another one stops.
    Handoff(Handoff),
    /// Run as the driver of one system under test. Started by `compare`.
    #[command(subcommand, hide = true)]
    Driver(Role),
    /// Measure how long a new node takes to sync a replicated key-value group under concurrent writes.
    Copy {
        /// Number of entries, with values of 100 bytes.
        #[arg(long, default_value_t = 1_000_000)]
        entries: usize,
    },
    /// Measure the longest pause of a Get, load or Remove in a large cache.
    Pauses {
        /// Number of entries, with values of 40 bytes.
        #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
        entries: u64,
    },
    /// Measure removal by tag and by key prefix, and its effect on the Gets of other keys.
    Tags {
        /// Number of entries, with values of 32 bytes and two tags.
        #[arg(long, default_value_t = 2_000_000)]
        entries: usize,
    },
    /// Compare the hit ratios that a group predicts for a recorded trace with those of real groups.
    Predictions {
        /// File with the accesses, as for `trace`.
        #[arg(long)]
        trace: PathBuf,
        /// The memory of the predicting group, in MiB.
        #[arg(long, default_value_t = 32)]
        mib: u32,
    },
    /// Compare the hit ratios of the stores for a recorded trace with an exact LRU.
    Trace {
        /// File with the accesses, uncompressed: each key is a big-endian word of 4 bytes.
        #[arg(long)]
        trace: PathBuf,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    if cfg!(debug_assertions) {
        eprintln!("WARNING: this is a debug build, so its timings are meaningless: add --release");
    }
    match &args.bench {
        Bench::Compare(compare) => compare.run(args.output == Output::Json)?,
        Bench::Goodput(goodput) => goodput.run(args.output == Output::Json)?,
        Bench::Handoff(handoff) => handoff.run(args.output == Output::Json)?,
        Bench::Driver(role) => driver::run(role)?,
        Bench::Copy { entries } => {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
            let result = runtime.block_on(copy::run(*entries))?;
            match args.output {
                Output::Json => println!("{}", serde_json::to_string(&result)?),
                Output::Text => print_copy(&result),
            }
            anyhow::ensure!(result.wrong == 0, "{} entries are wrong after the sync", result.wrong);
        }
        Bench::Pauses { entries } => {
            let phases = pauses::run(*entries)?;
            match args.output {
                Output::Json => println!("{}", serde_json::to_string(&phases)?),
                Output::Text => {
                    for pauses::Phase { name, entries, longest_millis } in phases {
                        println!("the cache {name}: {longest_millis:.1} ms, {entries} entries at the end");
                    }
                }
            }
        }
        Bench::Tags { entries } => {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
            let result = runtime.block_on(tags::run(*entries))?;
            match args.output {
                Output::Json => println!("{}", serde_json::to_string(&result)?),
                Output::Text => print!("{result}"),
            }
        }
        Bench::Predictions { trace, mib } => {
            let result = predictions::run(trace, *mib)?;
            match args.output {
                Output::Json => println!("{}", serde_json::to_string(&result)?),
                Output::Text => print!("{result}"),
            }
        }
        Bench::Trace { trace } => {
            let ratios = trace::run(trace)?;
            match args.output {
                Output::Json => println!("{}", serde_json::to_string(&ratios)?),
                Output::Text => print_ratios(&ratios),
            }
        }
    }
    Ok(())
}

/// Prints the stats of a sync.
fn print_copy(result: &CopyResult) {
    println!(
        "{} entries in {:.1} s, {:.0} per second, during {} writes; {} MiB with one node, {} MiB with both; {} wrong entries",
        result.entries,
        result.seconds,
        result.entries as f64 / result.seconds,
        result.changes,
        result.resident.0 >> 20,
        result.resident.1 >> 20,
        result.wrong
    );
}

/// Prints one line for each policy, with the percentage of hits for each size.
fn print_ratios(ratios: &[HitRatios]) {
    println!("{:<32}{}", "cache in % of the keys", PERCENT.map(|percent| format!("{percent:>8}")).concat());
    for HitRatios { name, percent } in ratios {
        println!("{name:<32}{}", percent.iter().map(|percent| format!("{percent:>8.2}")).collect::<String>());
    }
}
