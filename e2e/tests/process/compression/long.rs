//! Nodes with 128 MiB compress their full caches, with dictionaries from zstd's trainer or with 64 groups.
//!
//! They stay within the limit through a fill, a change of the values' kind, a restart and a rollback. The last two each
//! lose under 1% of the entries. With half a core, training fails no call and lets no lease expire.
//!
//! Guarantees: P6, P12.

use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::documents::{Documents, KINDS};
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::{load, settings, wait};
use serde_json::{Value, json};

use super::{FIELDS, remove, wait_for_handoff};
use crate::joined::wait_for_owners;
use crate::memory::peak;

const FLAGS: [&str; 2] = ["--memory-limit", "128Mi"];
const MAX_KIB: u64 = 128 << 10;
/// 70% of the limit, the default of a CacheCluster.
const CACHE_BYTES: u64 = 89 << 20;
const LIMIT: Duration = Duration::from_secs(300);

const READERS: usize = 12;
const KEYS_PER_STEP: u64 = 2_000;
/// One in this many keys is looked for. It is a prime, so that they are in all groups.
const SAMPLE_STEP: usize = 11;

/// The keys of a kind are spread evenly over the groups `g0`, `g1`, and so on.
struct Application {
    source: Documents,
    groups: u64,
}

impl Application {
    fn start(groups: u64) -> Result<Self> {
        Ok(Application { source: Documents::start(FIELDS)?, groups })
    }

    fn configuration(&self) -> Value {
        let max_bytes = (CACHE_BYTES / self.groups).to_string();
        let group =
            |number| json!({"name": self.group(number), "maxBytes": max_bytes, "maxValueBytes": "64Ki"});
        json!({
            "groups": (0..self.groups).map(group).collect::<Value>(),
            "loaders": [{"name": "documents", "http": {"url": self.source.url()}, "timeoutMilliseconds": 20_000}],
            "invalidation": {"stalenessBoundSeconds": 2},
        })
    }

    fn group(&self, number: u64) -> String {
        format!("g{}", number % self.groups)
    }

    fn read(&self, node: SocketAddr, kind: &str, numbers: impl Iterator<Item = u64>) -> Result<()> {
        let mut reader = self.source.reader(node)?;
        for number in numbers {
            reader.read(&self.group(number), &format!("{kind}-{number}"))?;
        }
        Ok(())
    }

    fn read_in_parallel(&self, nodes: &[SocketAddr], kind: &str, numbers: Range<u64>) -> Result<()> {
        thread::scope(|scope| {
            let mut readers = Vec::new();
            for (at, node) in nodes.iter().cycle().take(READERS).enumerate() {
                let numbers = numbers.clone().skip(at).step_by(READERS);
                readers.push(scope.spawn(move || self.read(*node, kind, numbers)));
            }
            readers.into_iter().try_for_each(|reader| reader.join().expect("a reader has panicked"))
        })
    }

    /// Loads keys from `next` on until the metrics of all nodes are as wanted. Returns the next key.
    fn fill(
        &self,
        nodes: &Nodes,
        kind: &str,
        mut next: u64,
        is_done: impl Fn(&Metrics) -> Result<bool>,
    ) -> Result<u64> {
        let started = Instant::now();
        for node in &nodes.nodes {
            while !is_done(&metrics(node)?)? {
                ensure!(
                    started.elapsed() < LIMIT,
                    "{next} {kind} have a ratio of {}",
                    metrics(node)?.compression_ratio()?
                );
                self.read_in_parallel(&nodes.data(), kind, next..next + KEYS_PER_STEP)?;
                next += KEYS_PER_STEP;
            }
        }
        Ok(next)
    }

    /// Those of the keys that are cached. It checks their values.
    fn cached(&self, node: SocketAddr, kind: &str, numbers: impl Iterator<Item = u64>) -> Result<Vec<u64>> {
        let mut reader = self.source.reader(node)?;
        let mut cached = Vec::new();
        for number in numbers {
            if reader.is_cached(&self.group(number), &format!("{kind}-{number}"))? {
                cached.push(number);
            }
        }
        Ok(cached)
    }
}

fn lost_percent(before: &[u64], after: &[u64]) -> f64 {
    100.0 * (before.len() - after.len()) as f64 / before.len() as f64
}

fn metrics(node: &Node) -> Result<Metrics> {
    Metrics::at(node.addresses()[2])
}

fn share_used(metrics: &Metrics) -> Result<f64> {
    Ok(metrics.total("cache_bytes")? / CACHE_BYTES as f64)
}

/// Replaces the only node as a rollout does: a new one joins, and the old one drains. Returns that one's peak in KiB.
fn replace(nodes: &mut Nodes, name: &str, binary: &Path) -> Result<u64> {
    nodes.nodes.push(Node::on_loopback(name)?);
    nodes.launch_binary(binary, 1)?;
    wait_for_owners(nodes, 2, &[0, 1])?;
    wait_for_handoff(nodes.nodes[1].addresses()[2], LIMIT)?;
    nodes.nodes[1].wait_ready()?;

    let mut most = peak(nodes)?;
    nodes.nodes[0].process()?.signal("TERM")?;
    wait::until("the old node to exit", LIMIT, || {
        most = peak(nodes).unwrap_or(most);
        ensure!(!nodes.nodes[0].process()?.is_running()?, "it runs");
        Ok(())
    })?;
    ensure!(nodes.nodes.remove(0).process()?.wait(LIMIT)?.success(), "the old node has failed");
    wait_for_owners(nodes, 1, &[0])?;
    nodes.wait_serving()?;
    Ok(most)
}

fn fill_restart_and_roll_back(name: &str, groups: u64) -> Result<String> {
    let application = Application::start(groups)?;
    let mut nodes = Nodes::start_seed(&FLAGS, name, &application.configuration())?;
    nodes.wait_serving()?;
    let [first_kind, kind] = KINDS;
    let loaded = application.fill(&nodes, first_kind, 0, |metrics| {
        let plain_bytes = metrics.total("compressed_plain_bytes")?;
        Ok(share_used(metrics)? > 0.95 && plain_bytes > 2.0 * CACHE_BYTES as f64)
    })?;
    let first_ratio = metrics(&nodes.nodes[0])?.compression_ratio()?;
    let filled = peak(&mut nodes)?;

    // The next dictionary is built while the cache is full.
    let changed = loaded * 2 / 5;
    application.read_in_parallel(&nodes.data(), kind, 0..changed)?;
    for group in 0..groups {
        remove(nodes.data()[0], &application.group(group), &format!("prefixes/{first_kind}-"))?;
    }
    wait::until("the removed entries to be freed", LIMIT, || {
        let entries = metrics(&nodes.nodes[0])?.total("cache_entries")?;
        ensure!(entries <= changed as f64, "{entries} are left");
        Ok(())
    })?;
    let loaded = application.fill(&nodes, kind, changed, |metrics| Ok(share_used(metrics)? > 0.8))?;
    let ratio = metrics(&nodes.nodes[0])?.compression_ratio()?;
    ensure!(ratio >= 2.0, "the ratio has fallen from {first_ratio:.1} to {ratio:.1}");

    let sample = application.cached(nodes.data()[0], kind, (0..loaded).step_by(SAMPLE_STEP))?;
    let first = replace(&mut nodes, "b", &settings::path("GROUPCACHE_NODE")?)?;
    let after_restart = application.cached(nodes.data()[0], kind, sample.iter().copied())?;
    let lost = lost_percent(&sample, &after_restart);

    let second = replace(&mut nodes, "c", &settings::path("PREVIOUS_RELEASE_NODE")?)?;
    let after_rollback = application.cached(nodes.data()[0], kind, after_restart.iter().copied())?;
    let lost_in_rollback = lost_percent(&after_restart, &after_rollback);
    let previous = peak(&mut nodes)?;

    let summary = format!(
        "ratio {first_ratio:.1}, and {ratio:.1} with {} other values; the restart lost {lost:.2}%, and the \
         rollback {lost_in_rollback:.2}%; peaks of {} MiB in the fill, {} after the change, {} in the restart, {} in \
         the rollback",
        format_count(loaded),
        filled >> 10,
        first >> 10,
        second >> 10,
        previous >> 10
    );
    ensure!(first.max(second).max(previous) <= MAX_KIB, "{summary}");
    ensure!(lost < 1.0 && lost_in_rollback < 1.0, "{summary}");
    Ok(summary)
}

/// Counts what shows that a node has been without its lease.
fn lease_expiries(nodes: &Nodes) -> Result<f64> {
    let mut count = 0.0;
    for node in &nodes.nodes {
        let metrics = metrics(node)?;
        count += metrics.total("suspensions_total")? + metrics.total("passed_through_total")?;
    }
    Ok(count)
}

fn train_with_half_a_core(name: &str) -> Result<String> {
    // Declared first, so that they outlive the nodes.
    let mut cgroups = Vec::new();
    let application = Application::start(1)?;
    let mut nodes = Nodes::join_in_zones_as(&FLAGS, &["east"; 3], name, &application.configuration())?;
    wait_for_owners(&nodes, 3, &[0, 1, 2])?;
    nodes.wait_serving()?;
    let [kind, _] = KINDS;
    let loaded = application.fill(&nodes, kind, 0, |metrics| Ok(share_used(metrics)? > 0.85))?;
    for node in &mut nodes.nodes {
        ensure!(
            metrics(node)?.total("compression_seconds_total")? == 0.0,
            "it has started while the data fits"
        );
        let cgroup = Cgroup::with_cpu_quota(&format!("{name}-{}", node.name), 0.5)?;
        fs::write(cgroup.members_file(), node.process()?.id().to_string())?;
        cgroups.push(cgroup);
    }

    let expiries = lease_expiries(&nodes)?;
    let pattern = format!("--key-pattern={kind}-{{}}");
    let arguments = ["--group=g0", &pattern, "--keys=500", "--callers=8", "--rate=2000", "--until-signal"];
    let hits = load::start_process(&format!("{name}-hits"), &nodes.addresses(), &arguments)?;
    application.fill(&nodes, kind, loaded, |metrics| {
        Ok(metrics.total("compressed_plain_bytes")? > CACHE_BYTES as f64)
    })?;
    let report = load::stop_process(hits)?;
    report.ensure_no_errors("during the training")?;
    let expiries = lease_expiries(&nodes)? - expiries;
    ensure!(expiries == 0.0, "leases have expired: {expiries} suspensions and Gets without one");
    let training = metrics(&nodes.nodes[0])?.sum("compression_seconds_total", "work=\"train\"")?;
    Ok(format!("training took {training:.1} s; {}; p99 of hits {:.1?}", report.summary(), report.p99()))
}

/// Catches: memory of the trainer, the contexts or the dictionaries that no budget covers; training that evicts what a
/// handoff brings.
#[test]
fn one_group_stays_within_the_limit() {
    let name = "compression_one_group";
    let scenario = Scenario::begin(name);
    scenario.end(&fill_restart_and_roll_back(name, 1).unwrap());
}

/// Catches: a cost per group; a handoff that overflows a small group before it is compressed.
#[test]
fn many_groups_stay_within_the_limit() {
    let name = "compression_many_groups";
    let scenario = Scenario::begin(name);
    scenario.end(&fill_restart_and_roll_back(name, 64).unwrap());
}

/// Catches: training or a sweep that takes the quota from calls and heartbeats, or holds a lock that they need.
#[test]
fn training_with_half_a_core_fails_no_call() {
    let name = "compression_half_a_core";
    let scenario = Scenario::begin(name);
    scenario.end(&train_with_half_a_core(name).unwrap());
}
