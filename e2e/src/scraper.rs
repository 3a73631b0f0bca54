//! Scrapes and sums the metrics of a cluster's nodes, including nodes that have exited.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use groupcache_launcher::metrics::Metrics;

use crate::cluster_network::ClusterNetwork;
use crate::fleet::{Fleet, PodAddresses};
use crate::http;
use crate::kubectl::Kubectl;
use crate::settings;

/// The scrape interval. Changes between a node's last scrape and its exit are not counted.
const PAUSE: Duration = Duration::from_millis(500);
/// The timeout for reading a node's metrics. A node without a response is skipped until the next read.
const READ_LIMIT: Duration = Duration::from_millis(500);
const ADMIN_PORT: u16 = 9090;
/// Parts of the names of metrics that change all the time, without relation to the ring. The log leaves them out.
const UNRELATED: [&str; 4] = ["_bucket", "_seconds", "peer_requests", "connections"];

/// Reads the metrics until it is dropped.
#[derive(Debug)]
pub struct MetricsScraper {
    shared: Arc<ScraperState>,
    reader: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct ScraperState {
    stopped: AtomicBool,
    /// The last metrics of each pod, by its UID.
    pages: Mutex<BTreeMap<String, Metrics>>,
}

impl MetricsScraper {
    /// Starts with a first read of every node. Changes between two reads are written to the scenario's logs.
    ///
    /// # Errors
    /// When the cluster's network cannot be entered.
    pub fn watch(kubectl: &Kubectl, network: &ClusterNetwork, fleet: &Fleet) -> Result<Self> {
        let path = settings::path("LOGS")?.join(format!("{}-tally.log", kubectl.namespace()));
        let log = File::create(&path).with_context(|| format!("writing {}", path.display()))?;
        let shared = Arc::new(ScraperState::default());
        let pod_addresses = fleet.pod_addresses();
        let for_reader = Arc::clone(&shared);
        let reader = network.run_inside(|| {
            for_reader.read_all(&pod_addresses, &log, Instant::now());
            Ok(thread::spawn(move || for_reader.read_repeatedly(&pod_addresses, &log)))
        })?;
        Ok(Self { shared, reader: Some(reader) })
    }

    /// The sum of this metric over all pods, for series with these labels, such as `group="unicode"`.
    #[must_use]
    pub fn sum(&self, name: &str, labels: &[&str]) -> u64 {
        self.shared.pages().values().filter_map(|page| page.sum(name, labels)).sum::<f64>() as u64
    }

    /// Like [`MetricsScraper::sum`], for one pod.
    #[must_use]
    pub fn of(&self, uid: &str, name: &str, labels: &[&str]) -> u64 {
        self.shared.pages().get(uid).and_then(|page| page.sum(name, labels)).unwrap_or_default() as u64
    }
}

impl Drop for MetricsScraper {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        if let Some(reader) = self.reader.take() {
            reader.join().ok();
        }
    }
}

impl ScraperState {
    fn pages(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Metrics>> {
        self.pages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_repeatedly(&self, pod_addresses: &PodAddresses, log: &File) {
        let started = Instant::now();
        while !self.stopped.load(Ordering::Relaxed) {
            thread::sleep(PAUSE);
            self.read_all(pod_addresses, log, started);
        }
    }

    fn read_all(&self, pod_addresses: &PodAddresses, mut log: &File, started: Instant) {
        for pod in pod_addresses.newest() {
            let admin = SocketAddr::new(pod.address, ADMIN_PORT);
            let Ok(response) = http::get_within(admin, "/metrics", READ_LIMIT) else { continue };
            let page = Metrics::parse(&response.body);
            let before = self.pages().insert(pod.uid.clone(), page.clone()).unwrap_or_default();
            let changes = changes(&before, &page);
            if !changes.is_empty() {
                // The log is for people who analyze a run; the scenario does not depend on it.
                let at = started.elapsed().as_millis();
                writeln!(log, "{at} ms {} {}: {}", pod.uid, pod.address, changes.join(" ")).ok();
            }
        }
    }
}

fn changes(before: &Metrics, now: &Metrics) -> Vec<String> {
    let before: BTreeMap<&str, f64> = before.iter().collect();
    let mut changes = Vec::new();
    for (series, value) in now.iter().filter(|(series, _)| series.starts_with("groupcache_")) {
        let was = before.get(series).copied().unwrap_or_default();
        if was != value && UNRELATED.iter().all(|part| !series.contains(part)) {
            changes.push(format!("{series} {was}->{value}"));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_has_only_series_that_changed() {
        let before = Metrics::parse("groupcache_a 1\ngroupcache_b 2\n");
        let now = Metrics::parse("groupcache_a 1\ngroupcache_b 5\n");

        assert_eq!(changes(&before, &now), ["groupcache_b 2->5"]);
    }
}
