//! `bench compare`: the arguments of the command, and its output.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::{Args, ValueEnum};
use groupcache_process::telemetry::{self, LogFormat, TelemetryArgs};

use crate::compare::rounds::Workload;
use crate::compare::{self, Row, Settings, table};

/// How long each system under test works in a round, without and with `--quick`.
const LENGTH: Duration = Duration::from_millis(500);
const QUICK_LENGTH: Duration = Duration::from_millis(100);

/// The maximum number of rounds with `--quick`.
const QUICK_ROUNDS: usize = 2;

/// The options of `bench compare`.
#[derive(Clone, Debug, Args)]
pub struct Compare {
    /// Measure only these rows
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Row>,
    /// Get rough results: at most 2 short rounds, and `cluster` and the rows that need --node only if they are named
    #[arg(long)]
    quick: bool,
    /// Number of rounds. The systems are interleaved, and the table shows the median of each
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Number of keys. The default working set does not fit in the CPU caches
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    keys: u32,
    /// The binary built from tests/bench/go. With it, redis-server and memcached are measured too
    #[arg(long, value_name = "PROGRAM")]
    go: Option<PathBuf>,
    /// The directory with the binary and the libraries of e2e/languages. Without it, the `languages` row is skipped
    #[arg(long, value_name = "FOLDER")]
    languages: Option<PathBuf>,
    /// The node binary for the rows `entries`, `loads`, `value-*`, `full`, `scripts`, `costs` (which needs
    /// redis-server 7) and `forwarded*` (which also need nutcracker). Without it, they are skipped
    #[arg(long, value_name = "PROGRAM")]
    node: Option<PathBuf>,
    /// Another node binary, such as an earlier release, with which `costs`, `value-*`, `full` and `forwarded*` compare
    #[arg(long, value_name = "PROGRAM")]
    baseline_node: Option<PathBuf>,
    /// The binary of Redis or Valkey for the rows `entries`, `loads`, `value-*` and `full`
    #[arg(long, value_name = "PROGRAM", default_value = "redis-server")]
    redis: PathBuf,
    /// Also replay this trace in the `loads` row: each key is a big-endian word of 4 bytes. Repeatable
    #[arg(long, value_name = "FILE")]
    trace: Vec<PathBuf>,
    /// Also measure the values of this file in the rows `value-*`: one per line, and 4 MB in all. Repeatable
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// The memory limit in the rows `value-*`
    #[arg(long, value_name = "MIB", default_value_t = 128, value_parser = clap::value_parser!(u16).range(32..))]
    values_mib: u16,
    /// The numbers of servers in the rows `costs` and `forwarded`
    #[arg(long, value_delimiter = ',', default_value = "3,12", value_parser = clap::value_parser!(u8).range(2..=32))]
    cluster_sizes: Vec<u8>,
    /// Print one line for each workload, with only the medians
    #[arg(long)]
    compact: bool,
}

impl Compare {
    /// Runs the comparison, and prints the table or one JSON document.
    ///
    /// # Errors
    /// If a system under test fails.
    pub fn run(&self, json: bool) -> anyhow::Result<()> {
        // As in an application. Without a subscriber, each span of tonic's client would be forwarded to the `log`
        // crate.
        telemetry::init(&TelemetryArgs { filter: "error".to_owned(), format: LogFormat::Text })?;
        let is_left_out = |row: &Row| match row {
            // Its fifty nodes need half a minute to start and to connect.
            Row::Cluster => self.quick,
            Row::Languages => self.languages.is_none(),
            Row::Entries
            | Row::Loads
            | Row::ValueEntries
            | Row::ValueLoads
            | Row::ValueHits
            | Row::Full
            | Row::Costs
            | Row::Forwarded
            | Row::ForwardedLarge
            | Row::ForwardedMany
            | Row::Scripts => self.quick || self.node.is_none(),
            _ => false,
        };
        let only = match self.only.as_slice() {
            [] => Row::value_variants().iter().copied().filter(|row| !is_left_out(row)).collect(),
            only => only.to_vec(),
        };
        let rounds = self.rounds as usize;
        let settings = Settings {
            only,
            keys: self.keys as usize,
            rounds: if self.quick { rounds.min(QUICK_ROUNDS) } else { rounds },
            length: if self.quick { QUICK_LENGTH } else { LENGTH },
            go: self.go.clone(),
            languages: self.languages.clone(),
            node: self.node.clone(),
            baseline_node: self.baseline_node.clone(),
            redis: self.redis.clone(),
            traces: self.trace.clone(),
            values: self.values.clone(),
            values_mib: self.values_mib.into(),
            cluster_sizes: self.cluster_sizes.iter().copied().map(usize::from).collect(),
        };
        let caption = caption(&settings);
        let workloads =
            compare::run(settings, |workload: &Workload| eprintln!("measured: {}", workload.name))?;
        if json {
            println!("{}", serde_json::to_string(&workloads)?);
        } else if self.compact {
            println!("{}\n{caption}\n", table::compact(&workloads));
        } else {
            println!("{}\n{caption}", table::table(&workloads));
        }
        Ok(())
    }
}

/// The number of rounds and the versions of the other servers, for the line below the table.
fn caption(settings: &Settings) -> String {
    let has = |row: Row| settings.only.contains(&row);
    let has_capacity = [Row::Entries, Row::Loads, Row::ValueEntries, Row::ValueLoads].into_iter().any(has);
    let has_proxy = [Row::Forwarded, Row::ForwardedLarge, Row::ForwardedMany].into_iter().any(has);
    let mut servers = Vec::new();
    if settings.go.is_some() || has(Row::Costs) || has_proxy {
        servers.push(version(Path::new("redis-server"), "v="));
    }
    if has_capacity {
        servers.push(version(&settings.redis, "v="));
    }
    if settings.go.is_some() || has_capacity {
        servers.push(version(Path::new("memcached"), "memcached "));
    }
    servers.dedup();
    let rounds = match settings.rounds {
        1 => "One round".to_owned(),
        count => format!("Medians of {count} rounds"),
    };
    if servers.is_empty() {
        format!("{rounds}.")
    } else {
        format!("{rounds}, with {}.", servers.join(" and "))
    }
}

/// A program's name, and the version that it prints after `prefix`.
fn version(program: &Path, prefix: &str) -> String {
    let output =
        Command::new(program).arg("--version").output().map(|output| output.stdout).unwrap_or_default();
    let output = String::from_utf8_lossy(&output);
    let number = output.split_once(prefix).and_then(|(_, rest)| rest.split_whitespace().next());
    let name = program.file_name().unwrap_or_default();
    format!("{} {}", name.display(), number.unwrap_or("of an unknown version"))
}
