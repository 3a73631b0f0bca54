//! Finds out which members this node can connect to, and keeps the node unready while the operator holds it.
//!
//! Only nodes that an operator asks to do so probe. Each process of another member is probed until it has answered
//! once, and then never again: a new NetworkPolicy leaves open connections alone, so this node would still work with
//! that member. The read lease shows whether it does.
//!
//! A probe uses the connection that fencing needs, and leaves it open. Otherwise a node could not fence a held pod once
//! a policy forbids new connections, and its Removes would fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::view::View;
use groupcache_process::readiness::Condition;
use groupcache_proto::cluster::{ApplyRequest, Connectivity};
use groupcache_ring::{Member, State};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::membership::Membership;
use crate::peers::PeerClient;

/// The timeout of a probe, including the connection and its handshake.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before members that have not answered are probed again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the handshakes of a node that joins a large cluster.
const MAX_CONCURRENT_PROBES: usize = 16;
/// A member is logged after this many failed probes. The first few fail whenever its process is still starting.
const FAILURES_UNTIL_WARNING: u32 = 15;

/// The results of this node's probes, and what the operator has made of them.
#[derive(Debug, Default)]
pub(crate) struct PeerProbes {
    is_requested: watch::Sender<bool>,
    is_held: watch::Sender<bool>,
    /// By pod uid. Only locked briefly, never across an await.
    results: Mutex<BTreeMap<String, ProbeResult>>,
}

#[derive(Debug)]
enum ProbeResult {
    /// This process has answered.
    Reached { boot: u64 },
    /// The latest `count` probes have failed.
    Failed { error: String, count: u32 },
}

impl PeerProbes {
    /// Follows a push whose snapshot is in effect.
    pub(crate) fn note_push(&self, request: &ApplyRequest) {
        set(&self.is_requested, request.probe_peers);
        set(&self.is_held, request.held);
    }

    /// Whether the operator holds this node.
    pub(crate) fn is_held(&self) -> watch::Receiver<bool> {
        self.is_held.subscribe()
    }

    /// The report for the operator; `None` unless it has asked for one.
    pub(crate) fn report(&self, has_lease: bool) -> Option<Connectivity> {
        if !*self.is_requested.borrow() {
            return None;
        }
        let mut report = Connectivity { has_lease, held: *self.is_held.borrow(), ..Connectivity::default() };
        for result in self.results.lock().values() {
            match result {
                ProbeResult::Reached { boot } => report.reached.push(*boot),
                ProbeResult::Failed { error, .. } => report.probe_error.clone_from(error),
            }
        }
        report.reached.sort_unstable();
        Some(report)
    }

    /// Probes the other members once the operator has asked for it, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>, membership: Arc<Membership>, peers: Arc<PeerClient>) {
        // `self` has the sender, so the channel cannot close during the wait.
        let _ = self.is_requested.subscribe().wait_for(|is_requested| *is_requested).await;
        let mut snapshots = membership.subscribe();
        loop {
            let snapshot = snapshots.borrow_and_update().clone();
            let members = snapshot.map(|snapshot| self.unreached(&snapshot.view)).unwrap_or_default();
            let is_done = members.is_empty();
            let probes = stream::iter(members);
            probes.for_each_concurrent(MAX_CONCURRENT_PROBES, |member| self.probe(member, &peers)).await;
            tokio::select! {
                // `membership` has the sender.
                _ = snapshots.changed() => {}
                () = sleep(RETRY_INTERVAL), if !is_done => {}
            }
        }
    }

    /// The members to probe. Forgets those that have left.
    fn unreached(&self, view: &View) -> Vec<Member> {
        let mut results = self.results.lock();
        let mut before = std::mem::take(&mut *results);
        let mut unreached = Vec::new();
        for member in view.others() {
            let result = before.remove(&member.pod_uid);
            let is_reached = matches!(result, Some(ProbeResult::Reached { boot }) if boot == member.boot);
            // Connections are kept by boot id, which the membership has as soon as the operator has reached the pod.
            if !is_reached && (member.state == State::Draining || member.boot == 0) {
                continue;
            }
            if !is_reached {
                unreached.push(member.clone());
            }
            if let Some(result) = result {
                results.insert(member.pod_uid.clone(), result);
            }
        }
        unreached
    }

    async fn probe(&self, member: Member, peers: &PeerClient) {
        let answer = match peers.process_at(&member, Instant::now() + PROBE_TIMEOUT).await {
            Ok((_, boot)) if boot == member.boot => Ok(boot),
            Ok(_) => Err("another process has this address".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        let mut results = self.results.lock();
        let result = match answer {
            Ok(boot) => ProbeResult::Reached { boot },
            Err(error) => {
                let count = match results.get(&member.pod_uid) {
                    Some(ProbeResult::Failed { count, .. }) => count.saturating_add(1),
                    Some(ProbeResult::Reached { .. }) | None => 1,
                };
                if count == FAILURES_UNTIL_WARNING {
                    tracing::warn!(node = member.name, address = member.address, %error, "cannot connect to a member");
                }
                ProbeResult::Failed {
                    error: format!("{} at {}: {error}", member.name, member.address),
                    count,
                }
            }
        };
        results.insert(member.pod_uid, result);
    }
}

/// Maintains a readiness condition that is met unless the operator holds this node.
pub(crate) async fn update_readiness(condition: Condition, mut is_held: watch::Receiver<bool>) {
    loop {
        if *is_held.borrow_and_update() {
            condition
                .unmet("this node and the other members have not reached each other on the cluster port");
        } else {
            condition.met();
        }
        if is_held.changed().await.is_err() {
            return;
        }
    }
}

/// Wakes the receivers only on a change.
fn set(flag: &watch::Sender<bool>, value: bool) {
    flag.send_if_modified(|flag| std::mem::replace(flag, value) != value);
}
