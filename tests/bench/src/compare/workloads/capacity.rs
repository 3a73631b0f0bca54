//! What a memory limit buys from a node, Redis and memcached: entries, and fewer loads.
//!
//! These are counts, so each is measured once, with pipelined requests, from a cold start.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::compare::Bench;
use crate::compare::rounds::{SystemResult, Workload};
use crate::compare::workloads::capacity::server::{GroupKind, Server, System};
use crate::compare::workloads::capacity::source::Source;
use crate::compare::workloads::capacity::values::{SizedKey, Values};
use crate::trace;

pub(crate) mod client;
pub(super) mod compression;
mod hits;
pub(crate) mod server;
pub(super) mod sets;
pub(crate) mod source;
mod subject;
pub(crate) mod values;

/// The memory limits of the two rows. The second is small, so that short traces exceed it.
const ENTRIES_MIB: usize = 256;
const LOADS_MIB: usize = 32;

const VALUE_SIZES: [(&str, usize); 4] =
    [("40 B", 40), ("200 B", 200), ("2 KiB", 2 << 10), ("50 KiB", 50 << 10)];

/// The most keys, and about the most bytes, in one request or pipeline.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 256 << 10;

/// A server is full when it has evicted this percentage of the keys. That is checked after this many batches.
const EVICTED_PERCENT: u64 = 3;
const BATCHES_PER_CHECK: usize = 100;

const ZIPF_EXPONENT: f64 = 0.9;

/// The keys of one request, all in one group.
struct Batch {
    group: usize,
    keys: Vec<SizedKey>,
}

pub(super) fn entries(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    for (size, value_bytes) in VALUE_SIZES {
        let mut counts = Vec::new();
        for system in [System::Node, System::Redis, System::Memcached] {
            let server = Server::start(bench, system, ENTRIES_MIB, GroupKind::KeyValue, Values::Random)?;
            counts.push((system, fill(server, value_bytes)?));
        }
        let name = format!("Entries in {ENTRIES_MIB} MiB, values of {size}");
        done(workload(bench, name, "entries", &counts, System::Redis));
    }
    Ok(())
}

/// Sets new keys until the server is full, and returns how many it holds.
fn fill(mut server: Server, value_bytes: usize) -> anyhow::Result<f64> {
    let mut sent = 0;
    loop {
        for _ in 0..BATCHES_PER_CHECK {
            let numbers = (sent..).take(batch_keys(value_bytes));
            let keys: Vec<SizedKey> = numbers.map(|number| SizedKey { number, value_bytes }).collect();
            server.set(&keys)?;
            sent += keys.len() as u64;
        }
        let entries = server.entries()?;
        if entries * 100 <= sent * (100 - EVICTED_PERCENT) {
            return Ok(entries as f64);
        }
    }
}

pub(super) fn loads(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    for file in &bench.settings.traces {
        let sized = |key: &u32| SizedKey { number: (*key).into(), value_bytes: trace::value_bytes(*key) };
        let batch = |keys: &[u32]| Batch { group: 0, keys: keys.iter().map(sized).collect() };
        let batches: Vec<Batch> = trace::read(file)?.chunks(batch_keys(8 << 10)).map(batch).collect();
        done(replay(bench, &format!("trace {}", file.file_stem().unwrap_or_default().display()), &batches)?);
    }
    done(replay(bench, "three groups with shifting demand", &shifting_demand())?);
    let mut random = SmallRng::seed_from_u64(1);
    let small: Vec<Batch> = (0..20_000).map(|_| zipf_batch(&mut random, 0, 1_000_000, 100)).collect();
    done(replay(bench, "Zipf, values of 100 B", &small)?);
    Ok(())
}

/// Three equal groups, of which each in turn gets 90 % of the reads.
fn shifting_demand() -> Vec<Batch> {
    const GROUPS: usize = 3;
    const BATCHES_PER_TURN: usize = 2_000;
    let mut random = SmallRng::seed_from_u64(1);
    let batch = |index: usize| {
        let offset = if random.random_bool(0.9) { 0 } else { random.random_range(1..GROUPS) };
        zipf_batch(&mut random, (index / BATCHES_PER_TURN + offset) % GROUPS, 30_000, 2 << 10)
    };
    (0..GROUPS * BATCHES_PER_TURN).map(batch).collect()
}

/// Draws from a group's keys.
fn zipf_batch(random: &mut SmallRng, group: usize, keys: u64, value_bytes: usize) -> Batch {
    let draw = |_| SizedKey { number: group as u64 * keys + zipf_rank(random, keys), value_bytes };
    Batch { group, keys: (0..batch_keys(value_bytes)).map(draw).collect() }
}

/// Draws by inverting the continuous form of the distribution.
fn zipf_rank(random: &mut SmallRng, keys: u64) -> u64 {
    let power = 1.0 - ZIPF_EXPONENT;
    let range = (keys as f64).powf(power) - 1.0;
    (random.random::<f64>() * range + 1.0).powf(power.recip()) as u64
}

fn batch_keys(value_bytes: usize) -> usize {
    (BATCH_BYTES / value_bytes).clamp(1, BATCH_KEYS)
}

/// Reads through the node, and cache-aside from the others. The better of those is the baseline.
fn replay(bench: &Bench, name: &str, batches: &[Batch]) -> anyhow::Result<Workload> {
    let reads: usize = batches.iter().map(|batch| batch.keys.len()).sum();
    let groups = batches.iter().map(|batch| batch.group + 1).max().unwrap_or(1);
    let count = |system| {
        let source = Source::start(Values::Random)?;
        let kind = GroupKind::ReadThrough { groups, loader: source.address };
        let mut server = Server::start(bench, system, LOADS_MIB, kind, Values::Random)?;
        let mut misses = 0;
        for batch in batches {
            misses += server.read(batch.group, &batch.keys)?;
        }
        anyhow::Ok((misses + source.loads()) as f64 * 100.0 / reads as f64)
    };
    let redis = count(System::Redis)?;
    let memcached = count(System::Memcached)?;
    let baseline = if redis <= memcached { System::Redis } else { System::Memcached };
    let name = format!("Loads per 100 reads in {LOADS_MIB} MiB, {name} (lower is better)");
    let counts =
        [(System::Node, count(System::Node)?), (System::Redis, redis), (System::Memcached, memcached)];
    Ok(workload(bench, name, "loads", &counts, baseline))
}

fn workload(
    bench: &Bench,
    name: String,
    unit: &'static str,
    counts: &[(System, f64)],
    baseline: System,
) -> Workload {
    let reference =
        counts.iter().find(|(system, _)| *system == baseline).map_or(f64::NAN, |(_, count)| *count);
    let result = |&(system, count): &(System, f64)| SystemResult {
        name: system.name(bench),
        ratio: count / reference,
        is_reference: system == baseline,
        median: count,
        spread: (count, count),
        server_us: None,
        client_us: None,
        peer_calls: None,
    };
    Workload { name, unit, systems: counts.iter().map(result).collect() }
}
