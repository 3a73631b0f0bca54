//! The driver process of a system under test.
//!
//! It prints a line when it is ready, and runs a round for each line of input. An input line is `CALLERS MILLISECONDS`,
//! and an output line is a [`Round`] as JSON. `tests/bench/go/` and `e2e/languages/` implement the same protocol.

use std::io::{BufRead, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Subcommand;
use groupcache_node::traces::flags::TraceArgs;
use groupcache_process::telemetry::{self, LogFormat, TelemetryArgs};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::driver::alone::Library;
use crate::driver::hits::Store;

pub mod alone;
pub mod hits;
pub(crate) mod loader;
pub mod nodes;
mod rust_groupcache;
mod sequence;
pub(crate) mod sized;
mod stores;

/// The roles that a driver can take.
#[derive(Clone, Debug, Subcommand)]
pub enum Role {
    /// Gets of cached keys.
    Hits {
        /// The cache.
        #[arg(value_enum)]
        store: Store,
        /// The number of keys.
        keys: usize,
        /// The file with the order of the Gets.
        order: PathBuf,
    },
    /// A server library without a cache.
    Alone {
        /// The library.
        #[arg(value_enum)]
        library: Library,
        /// The number of keys.
        keys: usize,
    },
    /// Nodes that serve other processes, and get keys from them.
    Nodes {
        /// The number of keys.
        keys: usize,
        /// The index of the first member in this process.
        first: usize,
        /// The number of members in this process.
        count: usize,
        /// The cluster ports of all members.
        #[arg(required = true)]
        members: Vec<SocketAddr>,
        /// Where the nodes send spans.
        #[command(flatten)]
        traces: TraceArgs,
    },
    /// A node with a memory limit, and with a large and a small value.
    Sized {
        /// Its cluster port.
        member: SocketAddr,
        /// The size of the large value.
        mib: u8,
    },
    /// All nodes of a ring, with a key-value group.
    WithoutLoader {
        /// Make the group Owned, with this many replicas. By default it is Replicated.
        #[arg(long)]
        copies: Option<usize>,
        /// Their cluster ports.
        #[arg(required = true)]
        members: Vec<SocketAddr>,
    },
}

/// The line that a driver prints when it is ready.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ready {
    /// The memory of the entries.
    #[serde(default)]
    pub bytes: u64,
    /// The addresses at which the nodes serve HTTP and gRPC.
    #[serde(default)]
    pub data: Vec<SocketAddr>,
    /// The addresses at which the nodes serve Redis clients.
    #[serde(default)]
    pub redis: Vec<SocketAddr>,
}

/// The stats of a round.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Round {
    /// The number of Gets.
    pub operations: u64,
    /// The length of the round.
    pub seconds: f64,
    /// The CPU time of the entire driver process, in seconds.
    #[serde(rename = "processor")]
    pub cpu_seconds: f64,
}

/// Runs a driver until its input ends.
///
/// # Errors
/// If a Get misses or returns a wrong value.
pub fn run(role: &Role) -> anyhow::Result<()> {
    // As in a node. Without a subscriber, each span of the libraries would be forwarded to the `log` crate.
    telemetry::init(&TelemetryArgs { filter: "error".to_owned(), format: LogFormat::Text })?;
    match role {
        Role::Hits { store, keys, order } => hits::run(*store, *keys, order),
        Role::Alone { library, keys } => alone::run(*library, *keys),
        Role::Nodes { keys, first, count, members, traces } => {
            nodes::run(*keys, *first..*first + *count, members, traces)
        }
        Role::Sized { member, mib } => sized::run(*member, *mib),
        Role::WithoutLoader { copies, members } => nodes::run_key_value(*copies, members),
    }
}

/// Reports that the driver is ready, and runs a round for each line of input.
fn serve(
    ready: &Ready,
    mut round: impl FnMut(usize, Duration) -> anyhow::Result<Round>,
) -> anyhow::Result<()> {
    let mut output = std::io::stdout().lock();
    writeln!(output, "{}", serde_json::to_string(ready)?)?;
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let (callers, milliseconds) =
            line.split_once(' ').context("expected a line with CALLERS MILLISECONDS")?;
        let stats = round(callers.parse()?, Duration::from_millis(milliseconds.parse()?))?;
        writeln!(output, "{}", serde_json::to_string(&stats)?)?;
    }
    Ok(())
}

/// Runs `work` for the given time. `work` must end when its flag becomes true, and returns the number of Gets.
pub(crate) fn timed(
    length: Duration,
    work: impl FnOnce(&Arc<AtomicBool>) -> anyhow::Result<u64>,
) -> anyhow::Result<Round> {
    let stop = Arc::new(AtomicBool::new(false));
    let started = Instant::now();
    let cpu_before = cpu_time();
    let operations = std::thread::scope(|scope| {
        let clock = scope.spawn(|| {
            std::thread::park_timeout(length);
            stop.store(true, Ordering::Relaxed);
        });
        let operations = work(&stop);
        // Ends the timer, even if the work has failed early.
        clock.thread().unpark();
        operations
    })?;
    let cpu_seconds = (cpu_time() - cpu_before).as_secs_f64();
    Ok(Round { operations, seconds: started.elapsed().as_secs_f64(), cpu_seconds })
}

/// The resident memory of this process, in bytes.
pub(crate) fn resident_bytes() -> anyhow::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status").context("reading this process's status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS in it")?;
    let kib: u64 = line.trim().trim_end_matches("kB").trim().parse().context("VmRSS is not a number")?;
    Ok(kib * 1_024)
}

/// The CPU time of this process.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap_or_default(), time.tv_nsec.try_into().unwrap_or_default())
}
