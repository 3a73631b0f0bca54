//! Sets and removes keys at every ready node, and measures the longest call.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use crate::caller::Address;
use crate::http;
use crate::scenario::{format_count, format_time};

/// The pause between two writes to one group at one node.
const PAUSE: Duration = Duration::from_millis(50);
const PROBE_LIMIT: Duration = Duration::from_millis(500);
const KEYS: u64 = 16;
/// The longest that a write may take while a node stops gracefully.
const LIMIT: Duration = Duration::from_millis(500);

/// The running writers: one for each node and group. They stop when this is dropped.
#[derive(Debug)]
pub struct TimedWrites {
    is_done: Arc<AtomicBool>,
    /// Each with its group.
    writers: Vec<(&'static str, JoinHandle<Totals>)>,
}

#[derive(Debug, Default)]
struct Totals {
    acknowledged: u64,
    failures: Vec<String>,
    /// The duration and the description of the longest call.
    longest: (Duration, String),
}

impl TimedWrites {
    /// Starts the writers in the network namespace of the calling thread.
    #[must_use]
    pub fn start(nodes: &[Address], admin_port: u16, groups: &[&'static str]) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let start = |(node, &group): (&Address, &&'static str)| {
            let node = node.clone();
            let is_done = Arc::clone(&is_done);
            (group, thread::spawn(move || write(&node, admin_port, group, &is_done)))
        };
        let writers = nodes.iter().flat_map(|node| groups.iter().map(move |group| (node, group))).map(start);
        Self { writers: writers.collect(), is_done }
    }

    /// Stops the writers, and returns a summary.
    ///
    /// # Errors
    /// When a write failed or took longer than half a second, or a writer wrote nothing.
    pub fn ensure_none_stalled(mut self) -> Result<String> {
        self.is_done.store(true, Ordering::Relaxed);
        let mut all = Totals::default();
        let mut by_group = BTreeMap::<_, Duration>::new();
        for (group, writer) in self.writers.drain(..) {
            let totals = writer.join().map_err(|_| anyhow!("a writer panicked"))?;
            ensure!(totals.acknowledged > 0, "a writer wrote nothing: {totals:?}");
            all.acknowledged += totals.acknowledged;
            all.failures.extend(totals.failures);
            let longest = by_group.entry(group).or_default();
            *longest = totals.longest.0.max(*longest);
            all.longest = all.longest.max(totals.longest);
        }
        let Totals { acknowledged, failures, longest: (took, call) } = all;
        let longest: Vec<_> =
            by_group.iter().map(|(group, time)| format!("{} in {group}", format_time(*time))).collect();
        let summary = format!(
            "{} Sets and Removes, {} failed, the longest took {}",
            format_count(acknowledged),
            failures.len(),
            longest.join(", ")
        );
        ensure!(took <= LIMIT && failures.is_empty(), "{summary} ({call}): {failures:#?}");
        Ok(summary)
    }
}

impl Drop for TimedWrites {
    fn drop(&mut self) {
        self.is_done.store(true, Ordering::Relaxed);
    }
}

fn write(node: &Address, admin_port: u16, group: &str, is_done: &AtomicBool) -> Totals {
    let mut totals = Totals::default();
    let mut calls = 0;
    while !is_done.load(Ordering::Relaxed) {
        thread::sleep(PAUSE);
        let address = node.now();
        // As behind a Service, only ready nodes get calls.
        let probe = http::get_within(SocketAddr::new(address.ip(), admin_port), "/readyz", PROBE_LIMIT);
        if !probe.is_ok_and(|response| response.status == 200) {
            continue;
        }
        calls += 1;
        let (method, body) = if calls % 3 == 0 { ("DELETE", "") } else { ("PUT", "value") };
        let path = format!("/v1/groups/{group}/keys/timed-{}", calls % KEYS);
        let started = Instant::now();
        let response = http::send_body(method, address, &path, body);
        let call = format!("{method} {address}{path}");
        match response {
            Ok(response) if response.status < 300 => totals.acknowledged += 1,
            failure => totals.failures.push(format!("{call}: {failure:?}")),
        }
        totals.longest = totals.longest.max((started.elapsed(), call));
    }
    totals
}
