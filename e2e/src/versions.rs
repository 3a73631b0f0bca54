//! Checks that membership versions only increase, at every node and in the status.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use groupcache_launcher::metrics::Metrics;
use serde_json::Value;

use crate::cachecluster::NAME;
use crate::cluster_network::ClusterNetwork;
use crate::fleet::{Fleet, PodAddresses};
use crate::http;
use crate::kubectl::Kubectl;
use crate::scenario::format_count;
use crate::wait;
use crate::watch::Watch;

/// The time between two reads of all nodes.
const PAUSE: Duration = Duration::from_millis(100);
/// The timeout for reading a node's version. A node without a response is skipped.
const READ_LIMIT: Duration = Duration::from_millis(500);
/// The timeout for a new version: enough for a Lease to expire and for the next operator to take over.
const LIMIT: Duration = Duration::from_secs(120);
const ADMIN_PORT: u16 = 9090;
/// The output of the watch for each status.
const LINE: &str = "{.metadata.uid} {.status.membership.epoch} {.status.membership.sequence}";

/// The version of a membership; 0.0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Each new operator increases it.
    pub epoch: u64,
    /// Each change increases it.
    pub sequence: u64,
}

impl Version {
    /// Parses `epoch.sequence`, also with a blank instead of the dot.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (epoch, sequence) = text.trim().split_once(['.', ' '])?;
        Some(Self { epoch: epoch.parse().ok()?, sequence: sequence.parse().ok()? })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.sequence)
    }
}

/// Reads all versions until [`Versions::end`].
#[derive(Debug)]
pub struct Versions {
    stopped: Arc<AtomicBool>,
    reader: JoinHandle<Observations>,
    status: Watch,
}

/// The versions that were read from nodes.
#[derive(Debug, Default)]
struct Observations {
    reads: u64,
    /// The newest version of each pod.
    newest: BTreeMap<String, Version>,
    decreases: Vec<String>,
}

impl Versions {
    /// Starts reading.
    ///
    /// # Errors
    /// When the cluster's network cannot be entered.
    pub fn watch(kubectl: &Kubectl, network: &ClusterNetwork, fleet: &Fleet) -> Result<Self> {
        let status = Watch::begin(kubectl, "versions", &["cc", NAME], LINE)?;
        let stopped = Arc::new(AtomicBool::new(false));
        let reader_stopped = Arc::clone(&stopped);
        let pod_addresses = fleet.pod_addresses();
        let reader = network
            .run_inside(|| Ok(thread::spawn(move || read_versions(&pod_addresses, &reader_stopped))))?;
        Ok(Self { stopped, reader, status })
    }

    /// Ends reading; returns a summary.
    ///
    /// # Errors
    /// When a version decreased, or none was read.
    pub fn end(self) -> Result<String> {
        self.stopped.store(true, Ordering::Relaxed);
        let observations =
            self.reader.join().map_err(|_| anyhow!("the thread that reads versions panicked"))?;
        ensure!(
            observations.decreases.is_empty(),
            "versions decreased at nodes: {}",
            observations.decreases.join("; ")
        );
        let output = self.status.log_text();
        let versions = versions(&output);
        let decreases = decreases(&versions);
        ensure!(decreases.is_empty(), "the status version decreased: {}", decreases.join("; "));
        ensure!(observations.reads > 0 && !versions.is_empty(), "no version was read");
        let first = versions[0].1;
        let last = versions[versions.len() - 1].1;
        Ok(format!(
            "versions only increased, from {first} to {last}, in {} reads of {} pods and in {} statuses",
            format_count(observations.reads),
            observations.newest.len(),
            versions.len()
        ))
    }
}

/// The version of the ledger in the cluster.
///
/// # Errors
/// When there is no ledger, or it has no version.
pub fn ledger_version(kubectl: &Kubectl) -> Result<Version> {
    version_in(&kubectl.get("configmap", &format!("{NAME}-ledger"))?)
}

/// The version in this ledger object.
///
/// # Errors
/// When it has none.
pub fn version_in(ledger: &Value) -> Result<Version> {
    let text = ledger["data"]["version"].as_str().unwrap_or_default();
    Version::parse(text).with_context(|| format!("the ledger is at {text:?}"))
}

/// Waits until the ledger has a higher version; returns it.
///
/// # Errors
/// When the version does not change.
pub fn wait_ledger_above(kubectl: &Kubectl, before: Version) -> Result<Version> {
    wait::until(&format!("a ledger above {before}"), LIMIT, || {
        let now = ledger_version(kubectl)?;
        ensure!(now > before, "{now}");
        Ok(now)
    })
}

fn read_versions(pod_addresses: &PodAddresses, stopped: &AtomicBool) -> Observations {
    let mut observations = Observations::default();
    while !stopped.load(Ordering::Relaxed) {
        for pod in pod_addresses.newest() {
            let admin = SocketAddr::new(pod.address, ADMIN_PORT);
            let page = http::get_within(admin, "/metrics", READ_LIMIT);
            if let Some(version) = page.ok().and_then(|page| in_metrics(&page.body)) {
                observations.note(&pod.uid, version);
            }
        }
        thread::sleep(PAUSE);
    }
    observations
}

impl Observations {
    fn note(&mut self, pod: &str, version: Version) {
        self.reads += 1;
        let newest = self.newest.entry(pod.to_owned()).or_default();
        if version < *newest {
            self.decreases.push(format!("pod {pod} from {newest} to {version}"));
        }
        *newest = version.max(*newest);
    }
}

/// The version in a node's metrics.
fn in_metrics(page: &str) -> Option<Version> {
    let metrics = Metrics::parse(page);
    let gauge = |name| metrics.get(name).map(|value| value as u64);
    Some(Version { epoch: gauge("groupcache_view_epoch")?, sequence: gauge("groupcache_view_sequence")? })
}

/// The versions in the output of the watch, in order, each with the UID of the CacheCluster. A status without a version
/// is left out.
fn versions(output: &str) -> Vec<(&str, Version)> {
    let versions = output.lines().filter_map(|line| line.split_once(' '));
    versions.filter_map(|(uid, version)| Some((uid, Version::parse(version)?))).collect()
}

/// Descriptions of all changes to a lower version. Versions of an object with another UID are not compared.
fn decreases(versions: &[(&str, Version)]) -> Vec<String> {
    let pairs = versions.windows(2).filter(|pair| pair[1].0 == pair[0].0 && pair[1].1 < pair[0].1);
    pairs.map(|pair| format!("from {} to {}", pair[0].1, pair[1].1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_to_a_lower_version_are_reported() {
        assert!(decreases(&versions("a 1 9\na  \na 1 10\na 1 10\na 2 1\nb 1 1\n")).is_empty());
        assert_eq!(decreases(&versions("a 2 1\na 1 10\n")), ["from 2.1 to 1.10"]);

        let mut observations = Observations::default();
        observations.note("a", Version { epoch: 2, sequence: 1 });
        observations.note("b", Version { epoch: 1, sequence: 1 });
        assert!(observations.decreases.is_empty());
        observations.note("a", Version { epoch: 1, sequence: 7 });
        assert_eq!(observations.decreases, ["pod a from 2.1 to 1.7"]);
    }

    #[test]
    fn a_version_is_read_from_metrics() {
        let page = "# TYPE x gauge\ngroupcache_view_epoch 3\ngroupcache_view_sequence 14\n";

        assert_eq!(in_metrics(page), Some(Version { epoch: 3, sequence: 14 }));
        assert_eq!(in_metrics("groupcache_view_epoch 3\n"), None);
    }
}
