//! Full nodes under a seeded mix of all kinds of calls, with a source that hangs, count the memory that they use.
//!
//! The values compress 1, 5 and 100 times. No node is killed at its limit, no invalidation fails, and a key-value group
//! loses nothing.
//!
//! Guarantee: P6.

mod callers;
mod long;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::compressible::CompressibleSource;
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{noise, wait};
use serde_json::json;

use callers::{Caller, Kind, TIMEOUT};

const MIB: f64 = (1 << 20) as f64;

/// The share of the limit for groups: the default of a CacheCluster.
const CACHE_PERCENT: u64 = 70;

/// The key-value group, of which a quarter is used.
const KEY_VALUE_GROUP: &str = "sessions";
const KEY_VALUE_MIB: u64 = 4;
const KEY_VALUE_ENTRIES: u64 = 1_000;

/// The source answers for this long, and then hangs for longer than the default timeout of a load.
const HEALTHY_TIME: Duration = Duration::from_secs(4);
const HANG_TIME: Duration = Duration::from_secs(7);

/// What a node takes beside the counted memory. Calls that come and go leave gaps in the heap, which this includes.
const PROCESS_MIB: f64 = 20.0;
const GAP_SHARE: f64 = 0.08;

/// The same under load, when the highest charges may fall between two readings.
const PEAK_GAP_SHARE: f64 = 0.12;

/// The size of a run.
#[derive(Clone, Copy, Debug)]
struct Setup {
    nodes: usize,
    limit_mib: u64,
    /// The number of groups. The key-value group is one of them, unless there is only one.
    groups: u64,
    /// How often the source hangs.
    rounds: usize,
}

/// The anonymous memory of a node, and what it has counted, in MiB.
#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    resident: f64,
    counted: f64,
}

struct Cluster {
    nodes: Nodes,
    source: CompressibleSource,
    groups: Vec<String>,
    setup: Setup,
    _cgroups: Vec<Cgroup>,
}

impl Cluster {
    fn start(name: &str, setup: Setup) -> Result<Self> {
        let source = CompressibleSource::start()?;
        let groups: Vec<String> = (0..(setup.groups - 1).max(1)).map(|number| format!("g{number}")).collect();
        let mut specs = vec![json!({
            "name": KEY_VALUE_GROUP, "loader": "None", "copies": 1, "eviction": "Allowed",
            "maxBytes": format!("{KEY_VALUE_MIB}Mi"),
        })];
        for name in &groups {
            specs.push(json!({
                "name": name, "loaderName": "source", "maxValueBytes": "128Ki", "ttlSeconds": 3600, "staleIfErrorSeconds": 3600,
            }));
        }
        let url = format!("http://{}/{{key}}", source.address);
        let configuration = json!({"groups": specs, "loaders": [{"name": "source", "http": {"url": url}}]});
        let mut cgroups = Vec::new();
        for number in 0..setup.nodes {
            cgroups.push(Cgroup::with_memory_limit(&format!("{name}-{number}"), setup.limit_mib << 20)?);
        }
        let flags = ["--memory-share", &CACHE_PERCENT.to_string()];
        let nodes = Nodes::start_in_each(&cgroups, &flags, name, &configuration)?;
        nodes.wait_serving()?;
        Ok(Cluster { nodes, source, groups, setup, _cgroups: cgroups })
    }

    fn caller(&self, seed: u64) -> Result<Caller<'_>> {
        Caller::new(&self.nodes.nodes[seed as usize % self.setup.nodes], &self.groups, seed)
    }

    /// Loads values until every node is full. A group shrinks when it begins to compress, so most must have.
    fn fill(&self) -> Result<()> {
        let full = 0.9 * (self.setup.limit_mib * CACHE_PERCENT / 100 - KEY_VALUE_MIB) as f64 * MIB;
        let mut caller = self.caller(0)?;
        let end = Instant::now() + TIMEOUT * (self.setup.limit_mib / 64) as u32;
        for node in &self.nodes.nodes {
            while metrics(node)?.total("cache_bytes")? < full
                || metrics(node)?.total("compressed_plain_bytes")? < 1.5 * full
            {
                ensure!(Instant::now() < end, "the cache does not fill");
                caller.load_large_values(200)?;
            }
        }
        Ok(())
    }

    /// Runs all kinds of callers while the source answers and hangs in turn. Returns the highest readings.
    fn run_mix(&self, pids: &[u32]) -> Result<Reading> {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let mut callers = Vec::new();
            for (seed, kind) in (1..).zip(Kind::MIX) {
                let mut caller = self.caller(seed)?;
                let is_over = &is_over;
                callers.push(scope.spawn(move || caller.run(kind, is_over)));
            }
            let peak = self.alternate_source(pids);
            is_over.store(true, Ordering::Relaxed);
            let results: Vec<_> = callers.into_iter().map(thread::ScopedJoinHandle::join).collect();
            let peak = peak?;
            for result in results {
                result.expect("a caller has panicked")?;
            }
            Ok(peak)
        })
    }

    fn alternate_source(&self, pids: &[u32]) -> Result<Reading> {
        let mut peak = Reading::default();
        for _ in 0..self.setup.rounds {
            self.watch(pids, HEALTHY_TIME, &mut peak)?;
            let _hang = self.source.hang();
            self.watch(pids, HANG_TIME, &mut peak)?;
        }
        Ok(peak)
    }

    fn watch(&self, pids: &[u32], time: Duration, peak: &mut Reading) -> Result<()> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            for (node, pid) in self.nodes.nodes.iter().zip(pids) {
                let reading = read(node, *pid)?;
                peak.resident = peak.resident.max(reading.resident);
                peak.counted = peak.counted.max(reading.counted);
            }
            // The interval of the readings.
            thread::sleep(Duration::from_millis(250));
        }
        Ok(())
    }

    /// Sends one command for each entry of the key-value group.
    fn for_each_entry(&self, command: impl Fn(&mut Connection, &str, &str) -> Result<()>) -> Result<()> {
        let mut redis = Connection::open(self.nodes.nodes[0].redis(), TIMEOUT)?;
        for number in 0..KEY_VALUE_ENTRIES {
            command(&mut redis, &format!("{KEY_VALUE_GROUP}:{number}"), &noise::text(number, 1_000))?;
        }
        Ok(())
    }
}

fn metrics(node: &Node) -> Result<Metrics> {
    let [_, _, admin] = node.addresses();
    Metrics::at(admin)
}

fn read(node: &Node, pid: u32) -> Result<Reading> {
    let resident = ResidentMemory::of(pid).context("the node was killed")?.anonymous_kib as f64 / 1024.0;
    Ok(Reading { resident, counted: metrics(node)?.total("memory_bytes")? / MIB })
}

fn ensure_counted(reading: Reading, gap_share: f64) -> Result<()> {
    ensure!(reading.resident <= reading.counted * (1.0 + gap_share) + PROCESS_MIB, "{reading:?}");
    Ok(())
}

/// Runs the mix, and returns its summary.
fn run(name: &str, setup: Setup) -> Result<String> {
    let mut cluster = Cluster::start(name, setup)?;
    let mut pids = Vec::new();
    for node in &mut cluster.nodes.nodes {
        pids.push(node.process()?.id());
    }
    cluster.for_each_entry(|redis, key, value| {
        let reply = redis.call(&["SET", key, value])?;
        ensure!(reply == "+OK", "SET {key}: {reply}");
        Ok(())
    })?;
    cluster.fill()?;
    let peak = cluster.run_mix(&pids)?;
    ensure_counted(peak, PEAK_GAP_SHARE).context("at the peak")?;
    // Charges for calls are generous, and could hide a table that holds none.
    let idle = wait::until("an idle node to count its memory", TIMEOUT, || {
        let calls = cluster.nodes.nodes[0].metric("groupcache_connections_bytes")?;
        ensure!(calls < Some(2.0 * MIB), "{calls:?} bytes are charged for connections");
        let idle = read(&cluster.nodes.nodes[0], pids[0])?;
        ensure_counted(idle, GAP_SHARE).map(|()| idle)
    })?;
    cluster.for_each_entry(|redis, key, value| {
        let reply = redis.call(&["GET", key])?;
        ensure!(reply.strip_prefix('=') == Some(value), "GET {key}: {reply:.200}");
        Ok(())
    })?;
    Ok(format!(
        "{} groups in {} MiB: at the peak {:.0} MiB resident and {:.0} counted, afterwards {:.0} and {:.0}",
        setup.groups, setup.limit_mib, peak.resident, peak.counted, idle.resident, idle.counted
    ))
}

/// Catches: memory that grows with traffic and holds no charge, in any part of the node.
#[test]
fn a_node_counts_its_memory_under_any_calls() {
    let scenario = Scenario::begin("memory_mix");
    scenario.end(&run("memory_mix", Setup { nodes: 1, limit_mib: 256, groups: 8, rounds: 1 }).unwrap());
}
