//! Each node's latest report on the snapshots pushed to it. Pushes write the reports and decisions read them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use groupcache_proto::cluster::{Connectivity, HandoffProgress};
use groupcache_proto::inspect::KeyValueGroup;
use groupcache_ring::Version;
use parking_lot::Mutex;

/// The latest report of a node. Empty until the node has been reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The current membership at the node.
    pub applied: Option<Applied>,
    /// Why the node rejected the last snapshot.
    pub refusal: Option<Refusal>,
    /// Why it cannot be reached now.
    pub unreachable: Option<String>,
    /// The fingerprints of its certificate and of the CAs that it trusts.
    pub fingerprints: Option<(String, String)>,
    /// Its read lease, and the members that it has reached. `None` until it has accepted a push.
    pub connectivity: Option<Connectivity>,
    /// Whether it is receiving a handoff from previous owners.
    pub taking_over: bool,
    /// How far its latest handoff has come.
    pub handoff: HandoffProgress,
    /// The machine that it runs on.
    pub machine: String,
    /// Its key-value groups.
    pub key_value_groups: Vec<KeyValueGroup>,
    /// Whether its process is shutting down.
    pub draining: bool,
    /// The names of the Secret files that it has.
    pub secrets: Vec<String>,
    /// Whether the loaders respond to this node, by group and loader.
    pub loaders: BTreeMap<(String, String), Reach>,
    /// Its findings about SQL queries, each with its group.
    pub query_findings: Vec<String>,
    /// Its change feeds, by database.
    pub feeds: BTreeMap<String, FeedReport>,
}

/// The state of a change feed at one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedReport {
    /// Whether the feed is caught up: every change older than a few seconds has been invalidated.
    pub caught_up: bool,
    /// The problems found, with the commands that fix them.
    pub findings: Vec<String>,
}

/// Whether a loader is reachable from one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The node has not called it yet.
    NotAsked,
    /// It responds.
    Answers,
    /// It is failing. Holds the first error since the last success; later errors are dropped to keep the status stable.
    Fails(String),
}

/// The current membership at a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The version.
    pub version: Version,
    /// The hash of its ring.
    pub ring_hash: u64,
    /// The random id of the node's process, which changes with each start.
    pub boot: u64,
}

/// A snapshot that a node rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The version of the snapshot.
    pub version: Version,
    /// The errors that the node found.
    pub faults: Vec<String>,
}

impl Report {
    /// The key-value group of this name.
    #[must_use]
    pub fn key_value_group(&self, name: &str) -> Option<&KeyValueGroup> {
        self.key_value_groups.iter().find(|group| group.name == name)
    }

    /// Whether the node has reported this version or a later one.
    #[must_use]
    pub fn has(&self, version: Version) -> bool {
        self.applied.is_some_and(|applied| applied.version >= version)
    }
}

/// The reports of one cluster's nodes, by pod uid. Cheap to clone; clones share the reports.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    /// Only held briefly, never across an await.
    by_uid: Arc<Mutex<HashMap<String, Report>>>,
}

impl Reports {
    /// Updates the report of a node, and returns whether it changed.
    #[must_use]
    pub fn update(&self, uid: &str, change: impl FnOnce(&mut Report)) -> bool {
        let mut reports = self.by_uid.lock();
        let report = reports.entry(uid.to_owned()).or_default();
        let before = report.clone();
        change(report);
        *report != before
    }

    /// Keeps only the reports whose uid matches `keep`.
    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.by_uid.lock().retain(|uid, _| keep(uid));
    }

    /// A copy of all reports.
    #[must_use]
    pub fn all(&self) -> HashMap<String, Report> {
        self.by_uid.lock().clone()
    }
}

/// The highest version that any of these nodes has adopted.
#[must_use]
pub fn highest(reports: &HashMap<String, Report>) -> Version {
    let applied = reports.values().filter_map(|report| report.applied);
    applied.map(|applied| applied.version).max().unwrap_or_default()
}
