//! Nodes that use gossip restart one at a time, and the next fault is injected as soon as all report ready.
//!
//! Gets and Sets continue, and no acknowledged value is lost. Three nodes can then lose one, and the last node keeps
//! the values when the majority is lost.
//!
//! Guarantee: P3.

mod five;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::http;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;
use serde_json::json;

use crate::joined::wait_for_owners;

/// How long a node that is ready may reject Gets: the default staleness bound, and a second.
const MAX_UNAVAILABLE: Duration = Duration::from_secs(6);
/// The pause between two calls of one caller.
const PAUSE: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(60);

fn target(key: usize) -> String {
    format!("/v1/groups/sessions/keys/key-{key}")
}

/// The nodes, and what their callers know.
struct Ring<'a> {
    nodes: Nodes,
    /// For each node, whether it gets calls: from when it is ready until it is stopped.
    in_service: &'a [AtomicBool],
    /// The number of keys whose Sets were acknowledged.
    keys: usize,
    /// The longest time that Sets took after a fault.
    stall: Duration,
}

impl Ring<'_> {
    fn serving(&self) -> impl Iterator<Item = (&Node, SocketAddr)> {
        let nodes = self.nodes.nodes.iter().zip(self.in_service);
        let serving = nodes.filter(|(_, in_service)| in_service.load(Ordering::Relaxed));
        serving.map(|(node, _)| (node, node.addresses()[0]))
    }

    /// Sets a new key at each node in service.
    fn set_everywhere(&mut self) -> Result<()> {
        let started = Instant::now();
        let addresses = self.serving().map(|(_, data)| data).collect::<Vec<_>>();
        for data in addresses {
            wait::until(&format!("a Set at {data}"), LIMIT, || {
                let response = http::send_body("PUT", data, &target(self.keys), "value")?;
                ensure!(response.status == 204, "{response:?}");
                Ok(())
            })?;
            self.keys += 1;
        }
        self.stall = self.stall.max(started.elapsed());
        Ok(())
    }

    fn ensure_all_values(&self) -> Result<()> {
        for ((node, data), key) in self.serving().flat_map(|node| (0..self.keys).map(move |key| (node, key)))
        {
            let response = wait::until(&format!("a Get at {data}"), LIMIT, || {
                let response = http::send("GET", data, &target(key))?;
                ensure!(response.status != 503, "{response:?}");
                Ok(response)
            })?;
            ensure!(response.status == 200, "key {key} of {} at {}: {response:?}", self.keys, node.name);
        }
        Ok(())
    }

    fn kill(&mut self, at: usize) -> Result<()> {
        self.in_service[at].store(false, Ordering::Relaxed);
        self.nodes.nodes[at].process()?.signal("KILL")
    }

    /// Starts these nodes, and waits until all are ready; returns how long that took.
    fn start(&mut self, nodes: &[usize]) -> Result<Duration> {
        let started = Instant::now();
        nodes.iter().try_for_each(|at| self.nodes.launch(*at))?;
        for at in nodes {
            self.nodes.nodes[*at].wait_ready()?;
            self.in_service[*at].store(true, Ordering::Relaxed);
        }
        self.serving().try_for_each(|(node, _)| node.wait_ready())?;
        Ok(started.elapsed())
    }

    /// A rolling restart; then a node is killed and restarted, and `lost` are killed. Returns the longest start.
    fn restart_and_lose(&mut self, lost: &[usize]) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        let last = self.in_service.len() - 1;
        for at in 0..=last {
            self.in_service[at].store(false, Ordering::Relaxed);
            self.nodes.stop(at)?;
            self.set_everywhere()?;
            longest = longest.max(self.start(&[at])?);
        }
        self.kill(last)?;
        self.set_everywhere()?;
        longest = longest.max(self.start(&[last])?);
        lost.iter().try_for_each(|at| self.kill(*at))?;
        self.set_everywhere()?;
        self.ensure_all_values()?;
        Ok(longest)
    }
}

/// Gets a key at a node until `is_over`; returns the longest time in service without its value.
fn longest_unavailability(data: SocketAddr, in_service: &AtomicBool, is_over: &AtomicBool) -> Duration {
    let mut longest = Duration::ZERO;
    let mut since = None;
    while !is_over.load(Ordering::Relaxed) {
        let sent = Instant::now();
        let was_in_service = in_service.load(Ordering::Relaxed);
        let has_value =
            http::get_within(data, &target(0), MAX_UNAVAILABLE).is_ok_and(|response| response.status == 200);
        let is_unavailable = was_in_service && !has_value && in_service.load(Ordering::Relaxed);
        since = is_unavailable.then(|| since.unwrap_or(sent));
        longest = longest.max(since.map_or(Duration::ZERO, |since| since.elapsed()));
        thread::sleep(PAUSE);
    }
    longest
}

/// Runs the faults with this many nodes, and `afterwards` without limits for Gets. Returns the summary.
fn run(
    name: &str,
    count: usize,
    lost: &[usize],
    afterwards: fn(&mut Ring<'_>) -> Result<String>,
) -> Result<String> {
    let lan = Lan::create(name, count)?;
    lan.enter()?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "sessions", "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"}],
    });
    let nodes = Nodes::join_at(&lan.nodes, name, &configuration)?;
    let data = nodes.data();
    let is_over = AtomicBool::new(false);
    let in_service: Vec<AtomicBool> = (0..count).map(|_| AtomicBool::new(true)).collect();
    let mut ring = Ring { nodes, in_service: &in_service, keys: 0, stall: Duration::ZERO };
    ring.set_everywhere()?;
    let (start, unavailable) = thread::scope(|scope| {
        let in_service = &in_service;
        let is_over = &is_over;
        let read =
            |(data, in_service)| scope.spawn(move || longest_unavailability(data, in_service, is_over));
        let readers: Vec<_> = data.into_iter().zip(in_service).map(read).collect();
        let start = ring.restart_and_lose(lost);
        is_over.store(true, Ordering::Relaxed);
        (start, readers.into_iter().map(|reader| reader.join().expect("a reader panicked")).max())
    });
    let start = start?;
    let unavailable = unavailable.unwrap_or_default();
    ensure!(
        unavailable <= MAX_UNAVAILABLE,
        "a node that was ready rejected Gets for {}",
        format_time(unavailable)
    );
    let summary = format!(
        "{count} nodes: a rolling restart, a kill and a restart, then {} killed as soon as all were ready; ready after {} at most; Gets rejected for {}, Sets stalled for {}; 0 of {} values lost",
        lost.len(),
        format_time(start),
        format_time(unavailable),
        format_time(ring.stall),
        ring.keys
    );
    Ok(summary + &afterwards(&mut ring)?)
}

/// Kills the only voter of the two nodes that are left, and starts both that are missing.
fn lose_the_majority(ring: &mut Ring<'_>) -> Result<String> {
    wait_for_owners(&ring.nodes, 2, &[1, 2])?;
    ring.kill(1)?;
    wait::until("/readyz to name the missing node", LIMIT, || {
        let response = http::send("GET", ring.nodes.nodes[2].addresses()[2], "/readyz")?;
        ensure!(response.body.contains("until more of these members respond"), "{response:?}");
        Ok(())
    })?;
    ensure!(
        ring.nodes.nodes[2].metric("groupcache_missing_processes")? > Some(0.0),
        "no metric reports the missing node"
    );
    let took = ring.start(&[0, 1])?;
    ring.ensure_all_values()?;
    ring.set_everywhere()?;
    Ok(format!(
        "; then only one was left: a new ring had all its values {} after the others' start",
        format_time(took)
    ))
}

/// Catches: a node that is ready while the ring depends on one other node; a survivor whose values a new ring drops.
#[test]
fn three_nodes_that_are_ready_can_lose_one() {
    let scenario = Scenario::begin("joined_restarts");
    // The first node was the only voter while the last one was down. Runs on its own thread, because a thread cannot
    // leave a network namespace that it has entered.
    let line = thread::spawn(|| run("joined-restarts", 3, &[0], lose_the_majority));
    scenario.end(&line.join().expect("the scenario's thread panicked").unwrap());
}
