//! Measures how much a handoff slows the hits of the nodes that take part.
//!
//! A second node joins one that has many entries, and then the first one stops. A client times the hits of one key at
//! the donor of the join, and at the receiver of the stop.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, panic, thread};

use anyhow::ensure;
use groupcache_launcher::admin;
use groupcache_launcher::node::Ports;
use serde::Serialize;
use serde_json::json;

use crate::compare::process::ChildProcess;
use crate::compare::workloads::capacity::client::Client;
use crate::compare::workloads::capacity::server::metric;
use crate::compare::workloads::capacity::source::Source;
use crate::compare::workloads::capacity::values::{SizedKey, Values};
use crate::compare::workloads::costs::servers::retry;

/// More than an entry takes besides its value.
const OVERHEAD_BYTES: usize = 100;
/// The entries of one pipeline of Sets, and the most bytes of their values.
const BATCH_KEYS: usize = 500;
const BATCH_BYTES: usize = 256 << 10;
/// The key of the timed hits.
const PROBE: SizedKey = SizedKey { number: u32::MAX as u64, value_bytes: 100 };
/// With a pause, slow periods get as many of the timed hits as fast ones.
const PROBE_PAUSE: Duration = Duration::from_millis(1);
/// How long hits are timed without a handoff.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// The options of the handoff benchmark.
#[derive(Debug, clap::Args)]
pub struct Handoff {
    /// The binary of the node.
    #[arg(long)]
    node: PathBuf,
    /// Number of entries, half of which move in each handoff.
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    entries: u32,
    /// The size of each value.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u32).range(1..1_000_000))]
    value_bytes: u32,
}

/// The hits during some work.
#[derive(Debug, Serialize)]
struct Phase {
    name: &'static str,
    seconds: f64,
    p99_millis: f64,
}

impl Handoff {
    /// Runs the benchmark and prints its results.
    ///
    /// # Errors
    /// When a node fails, or a handoff does not end.
    pub fn run(&self, json: bool) -> anyhow::Result<()> {
        let phases = self.measure()?;
        if json {
            println!("{}", serde_json::to_string(&phases)?);
            return Ok(());
        }
        println!("{} entries of {} bytes", self.entries, self.value_bytes);
        for Phase { name, seconds, p99_millis } in &phases {
            let factor = p99_millis / phases[0].p99_millis;
            println!(
                "{name:<20}{seconds:>6.1} s, p99 of hits {p99_millis:.2} ms, {factor:.1} times the usual"
            );
        }
        Ok(())
    }

    fn measure(&self) -> anyhow::Result<[Phase; 3]> {
        let source = Source::start(Values::Random)?;
        let folder = tempfile::tempdir()?;
        self.write_files(folder.path(), source.address)?;
        let mut first = Node::start(&self.node, folder.path(), None)?;
        first.wait_ready()?;
        self.fill(first.ports.redis)?;
        let quiet = time_hits("no handoff", first.ports.redis, || {
            thread::sleep(QUIET_TIME);
            Ok(())
        })?;

        let second = Node::start(&self.node, folder.path(), Some(first.ports.cluster))?;
        retry(|| {
            ensure!(second.metric("offered_total")? > 0, "the handoff has not started");
            Ok(())
        })?;
        let join = time_hits("donor of a join", first.ports.redis, || {
            retry(|| {
                ensure!(second.metric("handoff_pending_entries")? == 0, "the handoff has not ended");
                Ok(())
            })
        })?;

        second.wait_ready()?;
        let stop = time_hits("receiver of a stop", second.ports.redis, || first.process.terminate())?;
        ensure!(second.metric("handoff_left_behind_total")? == 0, "entries were left behind");
        Ok([quiet, join, stop])
    }

    fn write_files(&self, folder: &Path, loader: SocketAddr) -> anyhow::Result<()> {
        let entry_bytes = self.value_bytes as usize * 5 / 4 + OVERHEAD_BYTES;
        let max_mib = 16 + ((self.entries as usize * entry_bytes) >> 20);
        let settings = json!({
            "resources": {"limits": {"memory": format!("{}Mi", 256 + max_mib * 3 / 2)}},
            "groups": [{"name": "items", "maxBytes": format!("{max_mib}Mi")}],
            "loaders": [{"name": "source", "grpc": {"target": loader.to_string()}}],
        });
        fs::write(folder.join("config.json"), settings.to_string())?;
        Ok(fs::write(folder.join("key"), format!("{:032x}", rand::random::<u128>()))?)
    }

    fn fill(&self, node: SocketAddr) -> anyhow::Result<()> {
        let value_bytes = self.value_bytes as usize;
        let keys: Vec<SizedKey> =
            (0..self.entries.into()).map(|number| SizedKey { number, value_bytes }).collect();
        let mut client = Client::connect(node, Values::Random)?;
        for batch in keys.chunks((BATCH_BYTES / value_bytes).clamp(1, BATCH_KEYS)) {
            client.redis_set("items:", batch)?;
        }
        Ok(())
    }
}

/// A node that finds the other one by gossip.
struct Node {
    process: ChildProcess,
    ports: Ports,
}

impl Node {
    fn start(program: &Path, folder: &Path, seed: Option<SocketAddr>) -> anyhow::Result<Self> {
        let ports = Ports::free()?;
        let cluster = ports.cluster;
        let mut command = Command::new(program);
        command.args(ports.flags(&format!("node-{}", cluster.port()), &folder.join("config.json")));
        command.args([format!("--advertise={cluster}"), format!("--join={}", seed.unwrap_or(cluster))]);
        command.args(["--log=error", "--drain-delay=0s", "--key-file"]).arg(folder.join("key"));
        Ok(Node { process: ChildProcess::start_server(&mut command, ports.admin)?, ports })
    }

    fn wait_ready(&self) -> anyhow::Result<()> {
        retry(|| {
            ensure!(
                metric(self.ports.admin, "groupcache_serving_copies")? == 1,
                "the node has no read lease"
            );
            admin::get(self.ports.admin, "/readyz").map(drop)
        })
    }

    fn metric(&self, name: &str) -> anyhow::Result<u64> {
        metric(self.ports.admin, &format!("groupcache_{name}{{group=\"items\"}}"))
    }
}

fn time_hits(
    name: &'static str,
    node: SocketAddr,
    work: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Phase> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| p99_of_hits(node, &is_done));
        let started = Instant::now();
        let result = work();
        let seconds = started.elapsed().as_secs_f64();
        is_done.store(true, Ordering::Relaxed);
        let p99 = reader.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
        result?;
        Ok(Phase { name, seconds, p99_millis: p99?.as_secs_f64() * 1e3 })
    })
}

fn p99_of_hits(node: SocketAddr, is_done: &AtomicBool) -> anyhow::Result<Duration> {
    let mut client = Client::connect(node, Values::Random)?;
    let mut times = Vec::new();
    while times.is_empty() || !is_done.load(Ordering::Relaxed) {
        let sent = Instant::now();
        ensure!(client.redis_get("items:", &[PROBE])?.is_empty(), "the timed key has no value");
        times.push(sent.elapsed());
        thread::sleep(PROBE_PAUSE);
    }
    times.sort_unstable();
    Ok(times[times.len() * 99 / 100])
}
