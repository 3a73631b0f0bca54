//! `bench compare`: the arguments of the command, and its output.

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::available_parallelism;
use std::time::Duration;

use clap::{Args, ValueEnum};
use groupcache_process::telemetry::{self, LogFormat, TelemetryArgs};

use crate::compare::rounds::Workload;
use crate::compare::{self, Row, Settings, page, table};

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
    /// The node binary for the rows `entries`, `loads`, `full`, `scripts` and `costs` (which needs redis-server 7).
    /// Without it, they are skipped
    #[arg(long, value_name = "PROGRAM")]
    node: Option<PathBuf>,
    /// Another node binary, such as an earlier release, with which the `full` row compares in place of Redis
    #[arg(long, value_name = "PROGRAM")]
    baseline_node: Option<PathBuf>,
    /// The binary of Redis or Valkey for the rows `entries`, `loads` and `full`
    #[arg(long, value_name = "PROGRAM", default_value = "redis-server")]
    redis: PathBuf,
    /// Also replay this trace in the `loads` row: each key is a big-endian word of 4 bytes. Repeatable
    #[arg(long, value_name = "FILE")]
    trace: Vec<PathBuf>,
    /// The numbers of servers in the `costs` row
    #[arg(long, value_delimiter = ',', default_value = "3,12", value_parser = clap::value_parser!(u8).range(2..=32))]
    cluster_sizes: Vec<u8>,
    /// Replace the table in this page
    #[arg(long, value_name = "FILE")]
    page: Option<PathBuf>,
}

impl Compare {
    /// Runs the comparison, and prints the table or one JSON document.
    ///
    /// # Errors
    /// If a system under test fails, or the page cannot be written.
    pub fn run(&self, json: bool) -> anyhow::Result<()> {
        // As in an application. Without a subscriber, each span of tonic's client would be forwarded to the `log`
        // crate.
        telemetry::init(&TelemetryArgs { filter: "error".to_owned(), format: LogFormat::Text })?;
        let is_left_out = |row: &Row| match row {
            // Its fifty nodes need half a minute to start and to connect.
            Row::Cluster => self.quick,
            Row::Languages => self.languages.is_none(),
            Row::Entries | Row::Loads | Row::Full | Row::Costs | Row::Scripts => {
                self.quick || self.node.is_none()
            }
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
            cluster_sizes: self.cluster_sizes.iter().copied().map(usize::from).collect(),
        };
        let rounds = settings.rounds;
        let workloads =
            compare::run(settings, |workload: &Workload| eprintln!("measured: {}", workload.name))?;
        let text = format!("{}\n{}", table::table(&workloads), environment(rounds, self.go.is_some()));
        if let Some(page) = &self.page {
            page::write(page, &text)?;
        }
        if json {
            println!("{}", serde_json::to_string(&workloads)?);
        } else {
            println!("{text}");
        }
        Ok(())
    }
}

/// The number and model of the cores.
pub(super) fn host() -> String {
    let cores = available_parallelism().map_or(1, NonZero::get);
    let information = std::fs::read_to_string(Path::new("/proc/cpuinfo")).unwrap_or_default();
    let model = information.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    format!("{cores} cores, {}", model.map_or("unknown", |(_, model)| model.trim()))
}

/// Describes the host, the number of rounds and the versions of the servers, for the line below the table.
fn environment(rounds: usize, with_servers: bool) -> String {
    let servers = if with_servers {
        let versions = [("redis-server", "v="), ("memcached", "memcached ")].map(|(program, before)| {
            let output = Command::new(program)
                .arg("--version")
                .output()
                .map(|output| output.stdout)
                .unwrap_or_default();
            let output = String::from_utf8_lossy(&output).into_owned();
            let version = output.split_once(before).and_then(|(_, rest)| rest.split_whitespace().next());
            format!("{program} {}", version.unwrap_or("of an unknown version"))
        });
        format!(", with {}", versions.join(" and "))
    } else {
        String::new()
    };
    format!("Medians of {rounds} rounds on {}{servers}.", host())
}
