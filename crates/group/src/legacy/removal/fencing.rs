//! Between the rounds of a Remove: voters fence the unreachable nodes, and the Remove waits for their leases to expire
//! (R2).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::peer::{BarRequest, PeerError, Reply};
use groupcache_cluster::rules;
use groupcache_ring::Member;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::legacy::removal::coordinator::{AttemptError, Removal};

/// The delay before an unreachable voter is tried again.
const PAUSE: Duration = Duration::from_millis(50);

type PendingFence = BoxFuture<'static, (String, Result<Reply<Duration>, PeerError>)>;

impl Removal {
    /// Returns once enough voters of every membership in effect have fenced the unreachable nodes, and their last
    /// renewals have expired.
    pub(super) async fn fence(
        &mut self,
        unreachable: &BTreeSet<String>,
        reasons: &BTreeMap<String, String>,
    ) -> Result<(), AttemptError> {
        self.group.leases.note_unresponsive(unreachable);
        let clock = self.group.leases.clock().clone();
        let mut fencing_voters: BTreeSet<String> = BTreeSet::new();
        let mut leases_end = clock.now();
        let deadline = self.deadline.min(after(Instant::now(), self.window));
        let mut adopted = self.group.adopted.subscribe();
        let mut contacted = BTreeSet::new();
        let mut pending: FuturesUnordered<PendingFence> = FuturesUnordered::new();
        loop {
            for voter in self.voters_to_ask(unreachable, &contacted) {
                contacted.insert(voter.name.clone());
                pending.push(self.send_fence(voter, unreachable, deadline));
            }
            if self.newer_membership().is_none()
                && self.are_blocked(unreachable, |voter| fencing_voters.contains(voter))
            {
                break;
            }
            tokio::select! {
                biased;
                Some((voter, ack)) = pending.next() => if let Ok(ack) = ack {
                    self.note_version(&voter, ack.version);
                    leases_end = leases_end.max(after(clock.now(), ack.answer));
                    fencing_voters.insert(voter);
                },
                changed = adopted.changed() => {
                    if changed.is_err() {
                        return Err(AttemptError::Failed(self.fencing_failures(unreachable, reasons)));
                    }
                    self.adopt_newer_view();
                }
                () = sleep_until(deadline) => return Err(AttemptError::Failed(self.fencing_failures(unreachable, reasons))),
            }
        }
        let remaining = leases_end.saturating_duration_since(clock.now());
        if after(Instant::now(), remaining) >= self.deadline {
            return Err(AttemptError::Failed(deadline_failures(unreachable, reasons, remaining)));
        }
        // One sleep is usually enough. More are needed if the host is suspended, which stops the runtime's clock.
        while rules::must_wait_for_leases(clock.now() < leases_end) {
            sleep(leases_end.saturating_duration_since(clock.now()).max(Duration::from_millis(1))).await;
        }
        self.note_blocked(unreachable);
        Ok(())
    }

    /// The reachable voters that have not been asked to fence the nodes yet.
    fn voters_to_ask(&self, unreachable: &BTreeSet<String>, contacted: &BTreeSet<String>) -> Vec<Member> {
        let names: BTreeSet<&String> =
            self.in_effect.previous_memberships.iter().flat_map(|previous| &previous.grantors).collect();
        if unreachable.is_empty() {
            return Vec::new();
        }
        let names =
            names.into_iter().filter(|name| !unreachable.contains(*name) && !contacted.contains(*name));
        names
            .filter_map(|name| self.in_effect.members.get(name))
            .map(|member| Member::clone(member))
            .collect()
    }

    fn send_fence(
        &mut self,
        voter: Member,
        unreachable: &BTreeSet<String>,
        deadline: Instant,
    ) -> PendingFence {
        self.fencing_voters.insert(voter.name.clone());
        self.fenced_nodes.extend(unreachable.iter().cloned());
        let nodes: Arc<[String]> = unreachable.iter().cloned().collect();
        let version = self.view.version();
        if voter.name == self.me() {
            let answer = self.group.leases.fence(self.id, &nodes, false);
            return Box::pin(std::future::ready((voter.name, Ok(Reply { version, answer }))));
        }
        let group = self.group.clone();
        let call = group.call_to_peer(version, deadline, BarRequest { id: self.id, nodes, lift: false });
        Box::pin(async move {
            loop {
                let fence = group.peers.ask(&voter, call.clone());
                let ack = timeout_at(deadline, fence).await.unwrap_or(Err(PeerError::DeadlineExceeded));
                let late = Instant::now() + PAUSE >= deadline;
                match ack {
                    Err(PeerError::Unreachable(_) | PeerError::Refused(_)) if !late => sleep(PAUSE).await,
                    ack => return (voter.name, ack),
                }
            }
        })
    }

    fn fencing_failures(
        &self,
        unreachable: &BTreeSet<String>,
        reasons: &BTreeMap<String, String>,
    ) -> Vec<NodeFailure> {
        if let Some(failure) = self.newer_membership() {
            return vec![failure];
        }
        let consequence = "and too few voters are reachable to fence it";
        failures(unreachable, reasons, consequence)
    }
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
