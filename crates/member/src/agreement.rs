//! Detects nodes whose static memberships differ, and reports nodes that reject each other's calls.
//!
//! Each node reads its own member list and configuration file, so only the nodes can compare them. Nodes that differ
//! reject each other's calls. Otherwise a Remove could succeed without reaching a node or group that only one of them
//! knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_cluster::peer::PeerError;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_process::readiness::Condition;
use groupcache_ring::hash::xxh64;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::configuration::{LoaderSettings, ValidConfiguration};
use crate::membership::FIXED_CLUSTER_UID;

/// Reasons for rejecting a node's calls. Peers match on these strings, so they must not change.
const DIFFERS: &str = "it was started with another list of members, or with groups or times that differ";
pub(crate) const SAME_NAME: &str = "two processes have the same name";

/// Interval for updating the readiness condition.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The hash of this node's static membership, and the members whose hash differs.
#[derive(Debug, Default)]
pub struct Agreement {
    /// 0: the membership comes from an operator, so there is nothing to compare.
    own_hash: AtomicU64,
    /// The nodes that reject this node's calls or whose calls it rejects, with the reason and the time of the last
    /// call.
    refusals: Mutex<BTreeMap<String, (&'static str, Instant)>>,
}

impl Agreement {
    /// Updates the hash for a new membership.
    pub fn set_membership(&self, view: &View, configuration: &ValidConfiguration) {
        let fixed = view.snapshot().cluster_uid() == FIXED_CLUSTER_UID;
        self.own_hash.store(if fixed { hash(view, configuration) } else { 0 }, Ordering::Relaxed);
    }

    /// The hash of everything that nodes must agree on for invalidation to be safe; 0 if there is nothing to compare.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.own_hash.load(Ordering::Relaxed)
    }

    /// Compares the hash of a calling node with this node's.
    ///
    /// # Errors
    /// If they differ: the reason for rejecting the call.
    pub fn check(&self, node: &str, theirs: u64) -> Result<(), String> {
        let own_hash = self.number();
        if own_hash == theirs || own_hash == 0 || theirs == 0 {
            return Ok(());
        }
        self.note_refusal(node, DIFFERS);
        Err(format!("the fixed memberships of two nodes differ: {DIFFERS}"))
    }

    /// Updates the state of a node from its response to a heartbeat or an announcement.
    pub fn learn<T>(&self, node: &str, answer: &Result<T, PeerError>) {
        match answer {
            Err(PeerError::Refused(why)) => {
                if let Some(reason) = [DIFFERS, SAME_NAME].into_iter().find(|reason| why.contains(reason)) {
                    self.note_refusal(node, reason);
                }
            }
            Ok(_) => drop(self.refusals.lock().remove(node)),
            Err(_) => {}
        }
    }

    fn note_refusal(&self, node: &str, reason: &'static str) {
        if self.refusals.lock().insert(node.to_owned(), (reason, Instant::now())).is_none() {
            let advice = match reason {
                SAME_NAME => "unless one of them is stopping, give each a unique name",
                _ => "start all nodes with the same members and configuration",
            };
            tracing::warn!(node, "this node and another reject each other's calls: {reason}; {advice}");
        }
    }

    /// Maintains a readiness condition that is met unless this node is in conflict with at least half of the members. A
    /// rejected call is remembered for `memory`.
    pub async fn update_readiness(
        &self,
        condition: Condition,
        view: impl Fn() -> Option<Arc<View>>,
        memory: impl Fn() -> Duration,
    ) {
        loop {
            self.refusals.lock().retain(|_, (_, last)| last.elapsed() < memory() + UPDATE_INTERVAL);
            let view = view();
            let members = view.as_ref().map_or(&[][..], |view| view.snapshot().members());
            let refusals = self.refusals.lock().clone();
            let refused = members.iter().filter_map(|member| refusals.get_key_value(&member.name));
            let (names, reasons): (Vec<&str>, Vec<&str>) =
                refused.map(|(name, (reason, _))| (name.as_str(), *reason)).unzip();
            match reasons.first() {
                Some(reason) if names.len() * 2 >= members.len() => condition
                    .unmet(format!("{} and this node reject each other's calls: {reason}", names.join(", "))),
                _ => condition.met(),
            }
            sleep(UPDATE_INTERVAL).await;
        }
    }
}

/// Hashes the members, group names and timeouts. Node-local settings, such as a TTL, a size or a loader address, may
/// differ.
fn hash(view: &View, configuration: &ValidConfiguration) -> u64 {
    let mut members: Vec<&str> = view.snapshot().members().iter().map(|member| &*member.name).collect();
    members.sort_unstable();
    let known_as = |(group, loader): &(Settings, Option<LoaderSettings>)| {
        (group.named(loader.is_some()).known_as(), group.purge_timeout)
    };
    let mut groups: Vec<(u64, Duration)> = configuration.groups.iter().map(known_as).collect();
    groups.sort_unstable();
    xxh64(format!("{members:?} {groups:?} {:?}", configuration.staleness_bound).as_bytes()).max(1)
}
