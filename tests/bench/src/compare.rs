//! Benchmarks this cache against others, in interleaved rounds with the same keys, values and callers.
//!
//! * `workloads`: the workloads and systems under test. `rounds`: runs the rounds, and computes medians and ratios.
//! * `process`: starts drivers and servers. `connections`, `paced` and `calls`: the load generators.
//! * [`command`]: the command line. `table`: formats the results.
//! * [`goodput`]: a node alone, beyond its capacity. [`handoff`]: hits while entries move between two nodes.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use tempfile::TempDir;

use crate::compare::rounds::Workload;
use crate::keys;

mod calls;
pub mod command;
mod connections;
pub mod goodput;
pub mod handoff;
mod paced;
mod process;
mod protocol;
pub mod rounds;
mod table;
mod workloads;

/// The rows that can be selected individually.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Row {
    /// Gets of cached keys in one process.
    Hit,
    /// The memory of an entry.
    Memory,
    /// The entries that one server holds within a memory limit.
    Entries,
    /// The loads per 100 reads of one server with a memory limit.
    Loads,
    /// The entries that one server holds of each `--values` file, and of random bytes.
    ValueEntries,
    /// The loads per 100 Zipf reads of those values.
    ValueLoads,
    /// The CPU time of one server for a hit of those values, when it is full and when they fit.
    ValueHits,
    /// The CPU time of one server for a SET of a large value, for which it has to evict.
    Full,
    /// Gets from one node or server over the network.
    Wire,
    /// Gets over gRPC by clients in Go, Java and Python.
    Languages,
    /// Batched Gets.
    Many,
    /// Gets of large values at the Redis port.
    Large,
    /// Callers that share a connection to the Redis port.
    Shared,
    /// The overhead of tracing.
    Traces,
    /// Gets of keys that another process owns.
    Owner,
    /// The CPU time of a Get in small and large clusters.
    Cluster,
    /// SET, INCR and SET NX at three nodes.
    Changes,
    /// The CPU time of all servers for reads and writes, relative to Redis Cluster.
    Costs,
    /// Small Gets through any node, beside Redis Cluster and twemproxy: CPU time, and latency at a low rate.
    Forwarded,
    /// Large Gets through any node: CPU time, and the latency of small Gets beside them.
    ForwardedLarge,
    /// Batches through any node, beside twemproxy: CPU time per key.
    ForwardedMany,
    /// The time until a Lua script that breaks a limit is stopped.
    Scripts,
}

/// The settings of a comparison.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The rows to measure.
    pub only: Vec<Row>,
    /// The number of keys.
    pub keys: usize,
    /// The number of rounds.
    pub rounds: usize,
    /// How long each system under test works in a round.
    pub length: Duration,
    /// The Go driver's binary. Without it, redis-server and memcached are skipped too.
    pub go: Option<PathBuf>,
    /// The directory with the binary and the libraries of `e2e/languages/`.
    pub languages: Option<PathBuf>,
    /// The node binary for the rows that measure node processes.
    pub node: Option<PathBuf>,
    /// Another node binary, to which the rows that measure it relate their ratios.
    pub baseline_node: Option<PathBuf>,
    /// The binary of Redis or Valkey for the rows with a memory limit.
    pub redis: PathBuf,
    /// Recorded traces for [`Row::Loads`].
    pub traces: Vec<PathBuf>,
    /// Files of values for [`Row::ValueEntries`], [`Row::ValueLoads`] and [`Row::ValueHits`].
    pub values: Vec<PathBuf>,
    /// The memory limit for those rows.
    pub values_mib: usize,
    /// The numbers of servers for [`Row::Costs`] and [`Row::Forwarded`].
    pub cluster_sizes: Vec<usize>,
}

/// The data that all rows need.
struct Bench {
    settings: Settings,
    order: Vec<u32>,
    /// The temporary directory for the file with the key order.
    folder: TempDir,
}

impl Bench {
    fn order_file(&self) -> PathBuf {
        self.folder.path().join("order")
    }
}

/// Measures the selected rows, and calls `done` with each finished workload.
///
/// # Errors
/// If a system under test does not start, a Get misses, or a value is wrong.
pub fn run(settings: Settings, mut done: impl FnMut(&Workload)) -> anyhow::Result<Vec<Workload>> {
    let order = keys::order(settings.keys);
    let bench = Bench { settings, order, folder: tempfile::tempdir()? };
    keys::write(&bench.order, &bench.order_file())?;
    let mut all = Vec::new();
    for row in Row::value_variants() {
        if bench.settings.only.contains(row) {
            workloads::measure(&bench, *row, &mut |workload| {
                done(&workload);
                all.push(workload);
            })?;
        }
    }
    Ok(all)
}
