//! Nodes are paused or partitioned for longer than their leases. They lose only the keys that are removed meanwhile.
//!
//! Guarantee: P14.

mod gossip;
mod partitions;
mod removes;
mod zones;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::http;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Nodes, OWN_PORTS};
use groupcache_e2e::readers::fill;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

use crate::joined::wait_for_owners;

const NODES: usize = 3;
const KEYS: usize = 300;
/// The keys that change while one node is away.
const CHANGED: usize = 15;
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    Partition,
}

struct Cluster {
    nodes: Nodes,
    source: CountingSource,
    lan: Lan,
    /// With gossip, a node that is away for long leaves the membership.
    has_gossip: bool,
    /// How long a fault lasts at least.
    outage: Duration,
}

impl Cluster {
    fn start(scenario: &str, bound: Duration, has_gossip: bool) -> Result<Self> {
        let lan = Lan::create(scenario, NODES)?;
        lan.enter()?;
        let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
        let configuration = source.configuration(&format!("{}s", bound.as_secs()));
        let start = if has_gossip { Nodes::join_at } else { Nodes::start_at };
        let nodes = start(&lan.nodes, scenario, &configuration)?;
        let cluster = Cluster { nodes, source, lan, has_gossip, outage: bound + Duration::from_secs(1) };
        cluster.wait_until_serving()?;
        wait::until("a full cache", LIMIT, || {
            ensure!(cluster.read_all()? == 0, "some keys were loaded");
            Ok(())
        })?;
        Ok(cluster)
    }

    fn wait_until_serving(&self) -> Result<()> {
        wait_for_owners(&self.nodes, NODES, &[0, 1, 2])?;
        self.nodes.wait_serving()
    }

    /// Reads every key, and returns the number of loads.
    fn read_all(&self) -> Result<u64> {
        let before = self.source.loads();
        fill(&self.nodes.data(), "counters", KEYS)?;
        Ok(self.source.loads() - before)
    }

    /// The size of each node's main cache.
    fn entries(&self) -> Result<Vec<u64>> {
        self.nodes.nodes.iter().map(|node| node.main_entries("counters")).collect()
    }

    /// Applies a fault to the last `count` nodes. Returns how long after its end all nodes served again.
    fn disturb(&mut self, fault: Fault, count: usize) -> Result<Duration> {
        let away = NODES - count..NODES;
        self.read_all()?;
        let before = self.entries()?;
        let began = Instant::now();
        for node in away.clone() {
            match fault {
                Fault::Pause => self.nodes.nodes[node].process()?.signal("STOP")?,
                Fault::Partition => self.lan.cut_off(node, &[OWN_PORTS[1]])?,
            }
        }
        // Removes need a majority.
        let changed = if count == 1 { self.change_keys()? } else { Vec::new() };
        thread::sleep(self.outage.saturating_sub(began.elapsed()));
        for node in away {
            match fault {
                Fault::Pause => self.nodes.nodes[node].process()?.signal("CONT")?,
                Fault::Partition => self.lan.restore(node)?,
            }
        }
        let ended = Instant::now();
        self.wait_until_serving()?;
        let recovery = ended.elapsed();
        let after = self.entries()?;
        let are_kept =
            before.iter().zip(&after).all(|(before, after)| after + changed.len() as u64 >= *before);
        ensure!(are_kept, "{before:?} entries before a {fault:?} of {count}, and {after:?} after it");
        for (key, counter) in changed.iter().enumerate() {
            for node in self.nodes.data() {
                let value = http::send("GET", node, &path(key))?.body;
                ensure!(value == counter.to_string(), "key {key} is {value}, not {counter}");
            }
        }
        Ok(recovery)
    }

    /// Changes and removes some keys through the first node, and returns their counters. With gossip, half of them
    /// change after the last node has left the membership.
    fn change_keys(&self) -> Result<Vec<u64>> {
        let mut counters = Vec::new();
        for key in 0..CHANGED {
            if self.has_gossip && key == CHANGED / 2 {
                wait_for_owners(&self.nodes, NODES - 1, &[0, 1])?;
                thread::sleep(self.outage * 2);
            }
            counters.push(self.source.bump(&format!("key-{key}")));
            wait::until("a Remove", LIMIT, || {
                let response = http::send("DELETE", self.nodes.data()[0], &path(key))?;
                ensure!(response.status == 204, "{}: {}", response.status, response.body);
                Ok(())
            })?;
        }
        Ok(counters)
    }
}

fn path(key: usize) -> String {
    format!("/v1/groups/counters/keys/key-{key}")
}

fn run(
    name: &'static str,
    bound: Duration,
    has_gossip: bool,
    faults: &'static [(Fault, usize)],
) -> Result<()> {
    let scenario = Scenario::begin(name);
    let run_faults = move || -> Result<String> {
        let mut cluster = Cluster::start(name, bound, has_gossip)?;
        let mut results = Vec::new();
        for (fault, count) in faults {
            let recovery = cluster.disturb(*fault, *count)?;
            results.push(format!("{} after a {fault:?} of {count}", format_time(recovery)));
        }
        Ok(format!("only removed keys were lost; all {NODES} nodes served {}", results.join(", ")))
    };
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    scenario.end(&thread::spawn(run_faults).join().expect("the scenario's thread panicked")?);
    Ok(())
}

/// Catches: a node that drops its entries with its lease, or keeps one that was removed meanwhile.
#[test]
fn paused_nodes_keep_the_entries_that_were_not_removed() {
    run("pauses", Duration::from_secs(2), false, &[(Fault::Pause, 1), (Fault::Pause, NODES)]).unwrap();
}
