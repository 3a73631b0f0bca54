//! Between the rounds of a Remove: voters fence the unreachable nodes, and the Remove waits for their leases to expire
//! (R2).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::fencing::{FenceClient, FenceReply, reachable_voters};
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::rules;
use groupcache_cluster::view::JOINED_RING_PREFIX;
use groupcache_ring::{Member, Version};
use tokio::time::{Instant, sleep, sleep_until};

use crate::invalidation::remove::scope::{AttemptError, Scope};

/// The delay before an unreachable voter is tried again.
const PAUSE: Duration = Duration::from_millis(50);

type PendingFence = BoxFuture<'static, (String, FenceReply)>;

/// The fences that one Remove has set.
#[derive(Default)]
pub(super) struct Fences {
    /// The voters that were asked to fence nodes.
    fencing_voters: BTreeSet<String>,
    fenced_nodes: BTreeSet<String>,
    /// The nodes that enough voters have fenced in this attempt, and the memberships in effect at that time.
    blocked: Option<(BTreeSet<String>, Vec<Version>)>,
    /// The voters that have reported the remaining leases of those nodes.
    reporting_voters: BTreeSet<String>,
}

impl Fences {
    /// Has enough voters of every membership in effect fence the unreachable nodes. Returns when their last renewals
    /// expire, by the clock of the leases.
    pub(super) async fn fence(
        &mut self,
        scope: &mut Scope,
        unreachable: &BTreeSet<String>,
        reasons: &BTreeMap<String, String>,
    ) -> Result<Instant, AttemptError> {
        scope.cache.leases.note_unresponsive(unreachable);
        let clock = scope.cache.leases.clock().clone();
        let mut fencing_voters: BTreeSet<String> = BTreeSet::new();
        let mut leases_end = clock.now();
        let deadline = scope.step_deadline();
        let mut adopted = scope.cache.adopted.subscribe();
        let mut contacted = BTreeSet::new();
        let mut pending: FuturesUnordered<PendingFence> = FuturesUnordered::new();
        loop {
            for voter in reachable_voters(&scope.in_effect, unreachable) {
                if !unreachable.is_empty() && contacted.insert(voter.name.clone()) {
                    pending.push(self.send_fence(scope, voter, unreachable, deadline));
                }
            }
            if scope.newer_membership().is_none()
                && scope.are_blocked(unreachable, |voter| fencing_voters.contains(voter))
            {
                break;
            }
            tokio::select! {
                biased;
                Some((voter, ack)) = pending.next() => if let Ok(ack) = ack {
                    scope.note_version(&voter, ack.version);
                    leases_end = leases_end.max(after(clock.now(), ack.answer));
                    fencing_voters.insert(voter);
                },
                changed = adopted.changed() => {
                    if changed.is_err() {
                        return Err(AttemptError::Failed(fencing_failures(scope, unreachable, reasons)));
                    }
                    scope.adopt_newer_view();
                }
                () = sleep_until(deadline) => return Err(AttemptError::Failed(fencing_failures(scope, unreachable, reasons))),
            }
        }
        self.note_blocked(scope, unreachable);
        self.reporting_voters = fencing_voters;
        Ok(leases_end)
    }

    fn send_fence(
        &mut self,
        scope: &Scope,
        voter: Arc<Member>,
        unreachable: &BTreeSet<String>,
        deadline: Instant,
    ) -> PendingFence {
        self.fencing_voters.insert(voter.name.clone());
        self.fenced_nodes.extend(unreachable.iter().cloned());
        let nodes: Arc<[String]> = unreachable.iter().cloned().collect();
        let client = client(scope);
        let mut attempt = client.fence(&voter, &nodes, deadline);
        Box::pin(async move {
            loop {
                let ack = attempt.await;
                let late = Instant::now() + PAUSE >= deadline;
                match ack {
                    Err(PeerError::Unreachable(_) | PeerError::Refused(_)) if !late => sleep(PAUSE).await,
                    ack => return (voter.name.clone(), ack),
                }
                attempt = client.fence(&voter, &nodes, deadline);
            }
        })
    }

    /// True if the Remove has waited for this voter's renewals. Only then does its confirmation count: another voter's
    /// fence may have come so late that its last renewal is still valid.
    pub(super) fn has_waited_for(&self, voter: &str) -> bool {
        self.reporting_voters.contains(voter)
    }

    /// True if it had to fence nodes.
    pub(super) fn has_fenced(&self) -> bool {
        !self.fencing_voters.is_empty()
    }

    /// Records that enough voters of every membership in effect have fenced these nodes.
    fn note_blocked(&mut self, scope: &Scope, nodes: &BTreeSet<String>) {
        self.blocked = Some((nodes.clone(), scope.in_effect.versions().collect()));
    }

    /// True if that was recorded for all these nodes, and no newer membership has taken effect since.
    pub(super) fn has_blocked(&self, scope: &Scope, nodes: &BTreeSet<String>) -> bool {
        self.blocked.as_ref().is_some_and(|(blocked, versions)| {
            nodes.is_subset(blocked) && scope.in_effect.versions().eq(versions.iter().copied())
        })
    }

    /// Removes this Remove's fences on nodes that have acknowledged (R4), without waiting for the voters.
    pub(super) fn unfence(&mut self, scope: &Scope, nodes: &[String]) {
        if nodes.is_empty() || self.fencing_voters.is_empty() {
            return;
        }
        for node in nodes {
            self.fenced_nodes.remove(node);
        }
        let client = client(scope);
        let nodes = Arc::from(nodes);
        for voter in self.fencing_voters.iter().filter_map(|name| scope.in_effect.members.get(name)) {
            client.unfence(voter, &nodes);
        }
    }

    /// Removes all fences when the Remove ends.
    pub(super) fn unfence_all(&mut self, scope: &Scope) {
        let nodes: Vec<String> = std::mem::take(&mut self.fenced_nodes).into_iter().collect();
        self.unfence(scope, &nodes);
    }

    /// Forgets which nodes are blocked, because a new attempt starts.
    pub(super) fn restart(&mut self) {
        self.blocked = None;
    }
}

/// Waits until the leases of the fenced nodes have expired, or fails at once if that is after the deadline.
pub(super) async fn wait_for_leases(
    scope: &Scope,
    leases_end: Instant,
    unreachable: &BTreeSet<String>,
    reasons: &BTreeMap<String, String>,
) -> Result<(), AttemptError> {
    let clock = scope.cache.leases.clock();
    let remaining = leases_end.saturating_duration_since(clock.now());
    if after(Instant::now(), remaining) >= scope.deadline {
        return Err(AttemptError::Failed(deadline_failures(unreachable, reasons, remaining)));
    }
    // One sleep is usually enough. More are needed if the host is suspended, which stops the runtime's clock.
    while rules::must_wait_for_leases(clock.now() < leases_end) {
        sleep(leases_end.saturating_duration_since(clock.now()).max(Duration::from_millis(1))).await;
    }
    Ok(())
}

fn client(scope: &Scope) -> FenceClient {
    FenceClient {
        id: scope.id,
        view: scope.view.clone(),
        peers: scope.cache.peers.clone(),
        leases: scope.cache.leases.clone(),
    }
}

fn fencing_failures(
    scope: &Scope,
    unreachable: &BTreeSet<String>,
    reasons: &BTreeMap<String, String>,
) -> Vec<NodeFailure> {
    if let Some(failure) = scope.newer_membership() {
        return vec![failure];
    }
    let consequence = if scope.view.snapshot().cluster_uid().starts_with(JOINED_RING_PREFIX) {
        "and too few voters are reachable to fence it (if it is gone for good, run `groupcache-node forget`)"
    } else {
        "and too few voters are reachable to fence it"
    };
    failures(unreachable, reasons, consequence)
}

fn deadline_failures(
    unreachable: &BTreeSet<String>,
    reasons: &BTreeMap<String, String>,
    remaining: Duration,
) -> Vec<NodeFailure> {
    let consequence = format!(
        "and its read lease lasts another {} ms, past the deadline: use a longer timeout",
        remaining.as_millis()
    );
    failures(unreachable, reasons, &consequence)
}

fn failures(
    unreachable: &BTreeSet<String>,
    reasons: &BTreeMap<String, String>,
    consequence: &str,
) -> Vec<NodeFailure> {
    let reason = |node: &String| reasons.get(node).map_or("no answer", String::as_str);
    let failure = |node: &String| NodeFailure {
        node: node.clone(),
        reason: format!("{}, {consequence}", reason(node)),
    };
    unreachable.iter().map(failure).collect()
}
