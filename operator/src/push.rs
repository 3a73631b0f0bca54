//! Pushes the latest snapshot to every node, with one task per pod.
//!
//! Responses are stored in the cluster's [`Reports`], and a changed response triggers a reconcile. Once a node has
//! acknowledged the snapshot, the task long-polls it for up to 30 seconds. An idle node therefore costs about one
//! message per poll, and a restart is noticed immediately because the connection closes.

pub mod ask;
mod connect;
mod node;

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

use groupcache_control::report::Reports;
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_ring::Version;
use groupcache_tls::reloader::Reloader;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::names::Key;
use crate::report::metrics::Metrics;
use crate::triggers::TriggerQueue;

/// The content of the ledger, as it is pushed.
#[derive(Clone, Debug)]
pub struct VersionedSnapshot {
    /// The version of the snapshot.
    pub version: Version,
    /// The signed snapshot.
    pub signed: SignedSnapshot,
    /// The uids of the pods that must not be ready. They are not in the ledger, because each node needs only its own.
    pub held: HashSet<String>,
}

/// A node to push to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The pod's name.
    pub name: String,
    /// The pod's uid.
    pub pod_uid: String,
    /// Host and port of its cluster port.
    pub address: String,
    /// The certificate for the connection; `None` if the port is open.
    pub reloader: Option<Reloader>,
}

impl Target {
    /// Whether it is the same pod at the same address with the same certificate.
    fn is_same(&self, other: &Target) -> bool {
        let key = |target: &Target| (target.pod_uid.clone(), target.address.clone(), target.name.clone());
        key(self) == key(other) && self.reloader.is_some() == other.reloader.is_some()
    }
}

/// Pushes to the nodes of every cluster.
#[derive(Debug)]
pub struct Push {
    clusters: Mutex<HashMap<Key, Cluster>>,
    triggers: TriggerQueue,
    metrics: Metrics,
}

#[derive(Debug)]
struct Cluster {
    newest: watch::Sender<Option<Arc<VersionedSnapshot>>>,
    reports: Reports,
    tasks: HashMap<String, (Target, AbortOnDropHandle<()>)>,
}

impl Push {
    /// Starts without any snapshots. A cluster whose nodes report changes is added to `triggers`.
    #[must_use]
    pub fn new(triggers: TriggerQueue, metrics: Metrics) -> Self {
        Push { clusters: Mutex::default(), triggers, metrics }
    }

    /// The responses of this cluster's nodes.
    #[must_use]
    pub fn reports(&self, key: &Key) -> Reports {
        self.clusters.lock().get(key).map(|cluster| cluster.reports.clone()).unwrap_or_default()
    }

    /// Pushes this snapshot to exactly these pods from now on.
    pub fn publish(&self, key: &Key, snapshot: VersionedSnapshot, targets: Vec<Target>) {
        let mut clusters = self.clusters.lock();
        let cluster = clusters.entry(key.clone()).or_insert_with(|| Cluster {
            newest: watch::Sender::new(None),
            reports: Reports::default(),
            tasks: HashMap::new(),
        });
        cluster.newest.send_if_modified(|newest| {
            let has_changed = newest
                .as_ref()
                .is_none_or(|newest| newest.version != snapshot.version || newest.held != snapshot.held);
            if has_changed {
                *newest = Some(Arc::new(snapshot));
            }
            has_changed
        });
        cluster.tasks.retain(|_, (present, _)| targets.iter().any(|target| target.is_same(present)));
        cluster.reports.retain(|uid| targets.iter().any(|target| target.pod_uid == uid));
        for target in targets {
            if target.address.parse::<SocketAddr>().is_err() || cluster.tasks.contains_key(&target.pod_uid) {
                continue;
            }
            let task = node::Task {
                key: key.clone(),
                target: target.clone(),
                newest: cluster.newest.subscribe(),
                reports: cluster.reports.clone(),
                triggers: self.triggers.clone(),
                metrics: self.metrics.clone(),
            };
            let handle = AbortOnDropHandle::new(tokio::spawn(task.run()));
            cluster.tasks.insert(target.pod_uid.clone(), (target, handle));
        }
    }

    /// Ends the tasks of a deleted cluster and removes its reports.
    pub fn forget(&self, key: &Key) {
        self.clusters.lock().remove(key);
    }
}

#[cfg(test)]
pub(crate) mod mock;
#[cfg(test)]
mod tests;
