//! One round of a Remove: purges all members, and collects the acknowledgements that arrive within one window.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::{PeerError, Process, PurgeAck, PurgeRequest, PurgeTarget, Reply};
use groupcache_cluster::rules;
use groupcache_cluster::view::{MembershipsInEffect, Place};
use groupcache_ring::Member;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::legacy::proposal::Refusal;
use crate::legacy::removal::coordinator::Removal;
use crate::legacy::removal::round_result::Round;
use crate::legacy::removal::{OLD_RELEASE, TOO_LATE};

/// The delay before a node that rejects the purge or is unreachable is tried again. It may be starting, so it has until
/// the end of the window (R1).
const PAUSE: Duration = Duration::from_millis(50);

/// How long a round waits for a member that was unresponsive in an earlier Remove: enough if it has recovered.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_millis(100);

type PendingPurge = BoxFuture<'static, (String, Result<Reply<PurgeAck>, PeerError>)>;

impl Removal {
    /// Purges this node, then all members concurrently. Members in `optional` are purged but not waited for.
    pub(super) async fn round(&mut self, number: u32, optional: &BTreeSet<String>) -> Round {
        let clock = self.group.leases.clock().clone();
        // Measured on the clock that counts suspended time: a response after the window has closed is not an
        // acknowledgement.
        let window_end = after(clock.now(), self.window);
        let started = Instant::now();
        let deadline = self.deadline.min(after(started, self.window));
        let mut round = self.purge_here(number);
        let mut adopted = self.group.adopted.subscribe();
        let mut pending: FuturesUnordered<PendingPurge> = FuturesUnordered::new();
        let mut contacted = self.contact(None, &pending, number, deadline);
        round.required = self.required(optional);
        let mut timeout = pin!(sleep_until(deadline));
        loop {
            // A single rejection fails the first announcement. Later rounds need all responses, and members that give
            // none are fenced.
            let is_refused = self.refusal().is_some() && !self.proposal.fixed;
            let Some(wait_limit) = self.wait_limit(&round).filter(|_| !is_refused) else { break };
            let wait_end = deadline.min(after(started, wait_limit));
            if wait_end != timeout.deadline() {
                timeout.as_mut().reset(wait_end);
            }
            tokio::select! {
                biased;
                Some((node, ack)) = pending.next() => {
                    // If this task was suspended, an answer and the timeout may be ready at the same time, and the
                    // answer is handled first.
                    let ack = if clock.now() < window_end { ack } else { Err(PeerError::DeadlineExceeded) };
                    self.handle_ack(node, ack, &mut round);
                }
                changed = adopted.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    if self.adopt_newer_view() {
                        contacted = self.contact(Some(&contacted), &pending, number, deadline);
                        round.required = self.required(optional);
                    }
                }
                () = &mut timeout => break,
            }
            if Instant::now() >= wait_end {
                break;
            }
        }
        if pending.iter().next().is_some() {
            // Optional and unresponsive members are still purged until the end of the window (R4).
            tokio::spawn(async move { while pending.next().await.is_some() {} });
        }
        if self.adopt_newer_view() {
            round.required = self.required(optional);
        }
        for node in round.missing() {
            round.reasons.entry(node).or_insert_with(|| PeerError::DeadlineExceeded.to_string());
        }
        round.newer_membership = self.newer_membership();
        round
    }

    /// How long after its start the round waits for answers; `None` if none is missing that may still come.
    fn wait_limit(&self, round: &Round) -> Option<Duration> {
        let leases = &self.group.leases;
        let mut missing =
            round.required.difference(&round.acknowledged).filter(|node| !round.refusing.contains(*node));
        if !missing.clone().all(|node| leases.is_unresponsive(node)) || self.newer_membership().is_some() {
            return Some(self.window);
        }
        // An unresponsive member is tried only once.
        missing.any(|node| !round.reasons.contains_key(node)).then_some(UNRESPONSIVE_TIMEOUT)
    }

    /// Sends the purge to the other members, except those that were contacted `before`. Returns all that are now.
    fn contact(
        &self,
        before: Option<&MembershipsInEffect>,
        pending: &FuturesUnordered<PendingPurge>,
        number: u32,
        deadline: Instant,
    ) -> Arc<MembershipsInEffect> {
        for (name, member) in &self.in_effect.members {
            if name != self.me() && !before.is_some_and(|before| before.members.contains_key(name)) {
                pending.push(self.send_purge(Arc::clone(member), self.what.clone(), number, deadline));
            }
        }
        Arc::clone(&self.in_effect)
    }

    /// The members that must acknowledge.
    fn required(&self, optional: &BTreeSet<String>) -> BTreeSet<String> {
        let names = self.in_effect.members.keys();
        names
            .filter(|node| !optional.contains(*node) && rules::must_purge(|| self.owns(node)))
            .cloned()
            .collect()
    }

    /// True if the node owns one of the purged keys.
    fn owns(&self, node: &str) -> bool {
        let PurgeTarget::Keys(keys) = &self.what else { return true };
        keys.iter().any(|key| match self.view.owner(key.as_bytes()) {
            Some(Place::Peer(owner)) => owner.name == node,
            _ => false,
        })
    }

    /// Purges this node, and begins the round's result with that.
    fn purge_here(&mut self, number: u32) -> Round {
        let me = self.me().to_owned();
        let (mut acknowledged, mut refusing) = (BTreeSet::from([me.clone()]), BTreeSet::new());
        let proposal = &mut self.proposal;
        let ack = self.group.apply_change(&self.what, &proposal.for_round(number));
        proposal.as_of = if number > 1 { self.group.latest_as_of(&self.what, proposal.number) } else { 0 };
        if !proposal.note_answer(&ack) {
            refusing.append(&mut acknowledged);
        }
        let mut confirmed = BTreeMap::new();
        if number > 1 {
            confirmed.insert(me.clone(), self.group.leases.confirm_fences(self.id));
        }
        Round {
            acknowledged,
            refusing,
            reasons: BTreeMap::new(),
            confirmed,
            required: BTreeSet::new(),
            newer_membership: None,
        }
    }

    /// Sends the purge to one member until it acknowledges or the window ends. A member that was unresponsive in an
    /// earlier Remove gets it only once.
    pub(super) fn send_purge(
        &self,
        member: Arc<Member>,
        what: PurgeTarget,
        number: u32,
        deadline: Instant,
    ) -> PendingPurge {
        let group = self.group.clone();
        let request = PurgeRequest {
            what,
            window: self.window,
            source_version: None,
            id: self.id,
            round: number,
            store_follows: false,
            change: Some(self.proposal.for_round(number)),
        };
        let call = group.call_to_peer(self.view.version(), deadline, request);
        Box::pin(async move {
            loop {
                let purge = group.peers.ask(&member, call.clone());
                let ack = timeout_at(deadline, purge).await.unwrap_or(Err(PeerError::DeadlineExceeded));
                if let Ok(ack) = &ack {
                    group.leases.note_alive(Process { node: &member.name, boot: ack.answer.boot });
                }
                let is_refused = ack.as_ref().is_ok_and(|ack| ack.answer.refused);
                let ack = if is_refused { Err(unknown_group_error()) } else { ack };
                let late = Instant::now() + PAUSE >= deadline || group.leases.is_unresponsive(&member.name);
                match ack {
                    Err(PeerError::Unreachable(_) | PeerError::Refused(_)) if !late => sleep(PAUSE).await,
                    ack => return (member.name.clone(), ack),
                }
            }
        })
    }

    fn handle_ack(&mut self, node: String, ack: Result<Reply<PurgeAck>, PeerError>, round: &mut Round) {
        match ack {
            Ok(Reply { version, answer: ack }) => {
                self.note_version(&node, version);
                if self.proposal.basis.is_some() && !ack.checks_basis {
                    self.proposal.refusal = Some(Refusal::Release);
                    round.reasons.insert(node, OLD_RELEASE.to_owned());
                    return;
                }
                if !self.proposal.note_answer(&ack) {
                    round.refusing.insert(node.clone());
                    round.reasons.insert(node, TOO_LATE.to_owned());
                    return;
                }
                if !ack.barred.is_empty() {
                    round.confirmed.insert(node.clone(), ack.barred);
                }
                round.acknowledged.insert(node);
            }
            Err(error) => {
                round.reasons.insert(node, error.to_string());
            }
        }
    }
}

/// The error for a node that answers, but knows the group by other names.
fn unknown_group_error() -> PeerError {
    PeerError::Refused("it has different names for the group: its configuration is older or newer".into())
}
