//! The steps of one Remove, in order.
//!
//! 1. Purge every member. If all acknowledge within the window (R1) or have no lease (R8), continue with step 5.
//! 2. Have the voters fence the others (R2).
//! 3. Wait until their leases have expired. If one of them answers meanwhile, start again with step 1 (R6).
//! 4. Purge again, and have the voters confirm their fences (R3) and log the purge (S2).
//! 5. Wait for the clients that the members have reported as holders of copies (N4).
//!
//! With a static member list, it also waits for the leases under other lists before step 5 (M1).
//!
//! [`Removal::attempt`] is steps 1 to 4, and [`Removal::wait_for_clients`] is step 5. The other modules in this
//! directory each do one step, and do not decide what comes next.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::pin::pin;

use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::peer::{PurgeRound, PurgeTarget};
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::invalidation::remove::clients::HeldKeys;
use crate::invalidation::remove::fencing::{Fences, wait_for_leases};
use crate::invalidation::remove::round::Rounds;
use crate::invalidation::remove::round_limit::RoundLimit;
use crate::invalidation::remove::scope::{AttemptError, Scope};
use crate::invalidation::remove::set_purge::SetPurge;

/// A running Remove, Set or Flush.
pub(super) struct Removal {
    scope: Scope,
    rounds: Rounds,
    fences: Fences,
    /// True if it has waited for other writes or another member list, has skipped a member, or this node was paused.
    was_delayed: bool,
    /// True if it has failed, and a member may have missed it.
    is_incomplete: bool,
}

impl Removal {
    pub(super) fn new(scope: Scope, rounds: Rounds) -> Self {
        Removal { scope, rounds, fences: Fences::default(), was_delayed: false, is_incomplete: false }
    }

    /// Records that it has waited for other writes.
    pub(super) fn note_delay(&mut self) {
        self.was_delayed = true;
    }

    /// The result for the Set of this key, after [`Removal::coordinate`].
    pub(super) fn purge_of_set(&self, key: &Key) -> SetPurge {
        let view = &self.scope.view;
        SetPurge {
            generation: view
                .owner(key.as_bytes())
                .and_then(|owner| self.rounds.generation_at(view.name_of(owner))),
            view: view.clone(),
            was_delayed: self.was_delayed || self.fences.has_fenced(),
            route: None,
        }
    }

    /// The same for the Set at this position in a batch.
    pub(super) fn purge_of_batched_set(&self, position: usize) -> SetPurge {
        let view = self.scope.view.clone();
        SetPurge {
            generation: self.rounds.generation_in_batch(position, &view),
            view,
            was_delayed: true,
            route: None,
        }
    }

    /// What it purges and the source's version, if it has failed and a member may have missed it.
    pub(super) fn unfinished(&self) -> Option<(&PurgeTarget, Option<u64>)> {
        if self.is_incomplete { Some((&self.rounds.what, self.rounds.source_version)) } else { None }
    }

    /// Runs the Remove, and unfences the nodes that it fenced.
    pub(super) async fn coordinate(&mut self) -> Result<(), RemoveError> {
        let result = self.run_everywhere().await;
        self.fences.unfence_all(&self.scope);
        result.map_err(RemoveError::Partial)
    }

    /// The keys that clients still hold during [`Removal::wait_for_clients`]; `None` if there is nobody to wait for.
    pub(super) fn held_keys(&mut self) -> Option<watch::Receiver<HeldKeys>> {
        if self.rounds.clients.is_empty() { None } else { Some(self.rounds.clients.subscribe()) }
    }

    /// Waits until no client serves an old copy, after [`Removal::coordinate`] has succeeded. Hold no permit meanwhile,
    /// or a frozen client would delay the Removes of other keys.
    pub(super) async fn wait_for_clients(&mut self) -> Result<(), RemoveError> {
        if self.rounds.clients.is_empty() {
            return Ok(());
        }
        Box::pin(self.rounds.clients.wait(&self.scope)).await
    }

    /// Runs the Remove on the nodes, and at the Go processes that share the ring.
    ///
    /// Go processes have no generation check, so the order matters. The key's owner is purged first, so that what nodes
    /// fetch from it after their own purge is new. The other Go processes come last, because they refill their copies
    /// from owners.
    async fn run_everywhere(&mut self) -> Result<(), Vec<NodeFailure>> {
        if self.scope.view.go_processes().is_empty() {
            return self.run().await;
        }
        let mut failures = self.rounds.purge_go_processes(&self.scope, true).await;
        let purged = self.run().await;
        failures.extend(self.rounds.purge_go_processes(&self.scope, false).await);
        self.rounds.note_go_processes(&self.scope);
        failures.extend(purged.err().unwrap_or_default());
        if failures.is_empty() { Ok(()) } else { Err(failures) }
    }

    /// Runs the Remove, and restarts it while there is time if its second round fails. A Remove that starts later gives
    /// at least the same guarantee.
    async fn run(&mut self) -> Result<(), Vec<NodeFailure>> {
        loop {
            match self.attempt().await {
                Ok(()) => return self.wait_for_other_lists().await,
                Err(AttemptError::LateAnswer) => {}
                Err(AttemptError::Retry(_)) if Instant::now() + self.scope.window < self.scope.deadline => {}
                Err(AttemptError::Retry(failures) | AttemptError::Failed(failures)) => {
                    self.is_incomplete = true;
                    return Err(failures);
                }
            }
        }
    }

    /// Waits until no node with another static member list holds a lease (M1).
    async fn wait_for_other_lists(&mut self) -> Result<(), Vec<NodeFailure>> {
        let leases = &self.scope.cache.leases;
        let lists = leases.other_lists();
        if lists.have_no_leases(leases.clock()) {
            return Ok(());
        }
        self.was_delayed = true;
        Box::pin(lists.wait_for_leases(self.scope.me(), leases.clock(), self.scope.deadline)).await
    }

    /// Succeeds if all members acknowledge the first round (R1). Otherwise fences the missing ones, waits for their
    /// leases to expire (R2), and purges all other members again (R3).
    async fn attempt(&mut self) -> Result<(), AttemptError> {
        let Removal { scope, rounds, fences, was_delayed, .. } = self;
        scope.restart();
        fences.restart();
        let mut first = rounds.run(scope, PurgeRound::First, &[].into(), RoundLimit::usual(scope)).await;
        // Only once, so that a node that is always late still gets past members that are really unreachable.
        if first.was_paused && !first.is_complete() && Instant::now() < scope.deadline {
            *was_delayed = true;
            first =
                Box::pin(rounds.run(scope, PurgeRound::First, &[].into(), RoundLimit::usual(scope))).await;
        }
        if first.is_complete() {
            *was_delayed |= first.has_skipped;
            scope.cache.count_many(Count::RemovesAfterFencing, u64::from(first.has_skipped));
            return Ok(());
        }
        if Instant::now() >= scope.deadline {
            return Err(AttemptError::Failed(first.failures(&BTreeMap::new())));
        }
        let mut unreachable = first.missing();
        let mut reasons = first.reasons;
        let mut ended_early = first.ended_early;
        loop {
            let leases_end = Box::pin(fences.fence(scope, &unreachable, &reasons)).await?;
            if take(&mut ended_early) && Box::pin(repeat_first_round(scope, rounds, leases_end)).await {
                return Ok(());
            }
            Box::pin(wait_for_leases_or_answer(scope, rounds, leases_end, &unreachable, &reasons)).await?;
            if !rules::needs_second_round() {
                return Ok(());
            }
            let second = rounds.run(scope, PurgeRound::Second, &unreachable, RoundLimit::usual(scope)).await;
            // A node that acknowledges the second round is no longer fenced (R4).
            let acknowledged: Vec<String> = unreachable.intersection(&second.acknowledged).cloned().collect();
            unreachable.retain(|node| !second.acknowledged.contains(node));
            fences.unfence(scope, &acknowledged);
            if !second.is_complete() {
                return Err(AttemptError::Retry(second.failures(&reasons)));
            }
            if scope.are_blocked(&unreachable, |voter| {
                fences.has_waited_for(voter) && second.confirms(voter, &unreachable)
            }) {
                scope.cache.count_many(Count::RemovesAfterFencing, u64::from(!unreachable.is_empty()));
                return Ok(());
            }
            // Either a voter has lost its fence, or newer memberships are in effect. The latter needs more voters, so
            // fence the nodes again.
            if fences.has_blocked(scope, &unreachable) {
                return Err(AttemptError::Retry(second.failures(&reasons)));
            }
            reasons.extend(second.reasons);
        }
    }
}

/// A member that was presumed absent but holds a lease is probably running, and only slow to answer. The time until
/// `leases_end` is therefore used for another first round that waits for it. Returns true if all members acknowledge.
async fn repeat_first_round(scope: &mut Scope, rounds: &mut Rounds, leases_end: Instant) -> bool {
    let remaining = leases_end.saturating_duration_since(scope.cache.leases.clock().now());
    // A failure must still reach the caller before its deadline.
    let time = remaining.min(scope.deadline.saturating_duration_since(Instant::now()) / 2);
    !time.is_zero()
        && rounds
            .run(scope, PurgeRound::First, &[].into(), RoundLimit::for_all(scope, time))
            .await
            .is_complete()
}

/// Waits for the leases of the unreachable members (R2), unless one of them answers while there is time to start again.
/// Its fence stays, so its lease runs out at the same time if it misses the new round, too (R6).
async fn wait_for_leases_or_answer(
    scope: &Scope,
    rounds: &Rounds,
    leases_end: Instant,
    unreachable: &BTreeSet<String>,
    reasons: &BTreeMap<String, String>,
) -> Result<(), AttemptError> {
    let mut leases = pin!(wait_for_leases(scope, leases_end, unreachable, reasons));
    tokio::select! {
        biased;
        result = &mut leases => return result,
        () = rounds.wait_for_late_answer(scope, unreachable) => {}
    }
    // A new attempt may need a window for each of its rounds.
    if after(Instant::now(), scope.window * 2) < scope.deadline {
        return Err(AttemptError::LateAnswer);
    }
    leases.await
}

/// A Remove that is cancelled also unfences the nodes that it fenced.
impl Drop for Removal {
    fn drop(&mut self) {
        if Handle::try_current().is_ok() {
            self.fences.unfence_all(&self.scope);
        }
    }
}
