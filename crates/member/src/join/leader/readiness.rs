//! Delays readiness until this process is an owner and the ring can tolerate the loss of another member.
//!
//! A rolling restart stops the next member as soon as this one is ready.

use std::time::Duration;

use groupcache_control::configuration::immutable_change;
use groupcache_control::leader::{missing_electors, tolerates_losses};
use groupcache_process::readiness::Condition;
use groupcache_ring::{Member, Snapshot, State};
use tokio::time::{Instant, sleep, timeout};

use crate::join::gossip::process::Process;
use crate::join::leader::bootstrap::{self, EarlierRing, at_seeds};
use crate::join::leader::liveness::{has_ended, is_alive};
use crate::join::leader::{IDLE_PAUSE, Leader};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Joining a ring takes 12 s at most. After this time, the log says what this process waits for.
const FIRST_WARNING: Duration = Duration::from_secs(20);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Meets the condition once this process is an owner and the ring can tolerate the loss of another member. It then
/// stays met for as long as the process is in the ring, because callers need the remaining members of a degraded
/// ring. The degradation is reported as a remark.
pub(crate) async fn update(leader: &Leader, condition: Condition) {
    let mut in_force = leader.membership.subscribe();
    loop {
        let mut next_warning = Instant::now() + FIRST_WARNING;
        while let Some(reason) = waits_for(leader) {
            if Instant::now() >= next_warning {
                next_warning += WARN_EVERY;
                tracing::warn!("not ready yet: {reason}");
            }
            condition.unmet(reason);
            sleep(CHECK_INTERVAL).await;
        }
        while !must_join_again(leader) {
            condition.met_despite(missing_majority(leader));
            let _ = timeout(IDLE_PAUSE, in_force.changed()).await;
        }
    }
}

/// Whether the ring has moved on without this process while it was paused or partitioned.
fn must_join_again(leader: &Leader) -> bool {
    leader.membership.ring().is_some_and(|ring| {
        !ring.view.may_keep() && ring.view.snapshot().members().iter().any(|m| m.state == State::Active)
    })
}

/// Why there is no quorum to bootstrap or change a ring; `None` if there is one.
fn missing_majority(leader: &Leader) -> Option<String> {
    let alive = leader.alive.borrow().clone();
    let Some(ring) = leader.membership.ring() else { return Some(missing_ring(leader, &alive)) };
    let missing = missing_electors(ring.view.snapshot(), |member| is_alive(member, &alive));
    let missing = missing.into_iter().collect::<Vec<_>>().join(", ");
    (!missing.is_empty())
        .then(|| format!("the ring cannot change until more of these members respond: {missing}; if they are gone for good, run `groupcache-node forget`"))
}

/// What this process waits for; `None` if it is ready.
fn waits_for(leader: &Leader) -> Option<String> {
    let alive = leader.alive.borrow().clone();
    let Some(ring) = leader.membership.ring() else { return Some(missing_ring(leader, &alive)) };
    if let Some(reason) = missing_majority(leader) {
        return Some(reason);
    }
    // This stops a rolling restart at its first node.
    if let Some(own) = &leader.own_configuration
        && let Some(change) = immutable_change(ring.configuration(), own)
    {
        return Some(format!("the ring refuses this node's --config: {change}"));
    }
    let snapshot = ring.view.snapshot();
    let is_alive = |member: &Member| is_alive(member, &alive);
    if ring.view.my_state() != Some(State::Active) {
        return Some("the ring does not count this node as an owner of keys yet".to_owned());
    }
    let is_ready = tolerates_losses(snapshot, is_alive);
    (!is_ready).then(|| "the ring is changing, and cannot tolerate the loss of another member yet".to_owned())
}

/// The number of unresponsive processes, while the ring lacks a quorum to bootstrap or change; otherwise 0.
#[must_use]
pub(crate) fn missing_processes(leader: &Leader) -> usize {
    let alive = leader.alive.borrow().clone();
    if let Some(ring) = leader.membership.ring() {
        return missing_electors(ring.view.snapshot(), |member| is_alive(member, &alive)).len();
    }
    if let Some(earlier) = bootstrap::unresponsive_ring(leader, &alive) {
        return unresponsive_members(&earlier.snapshot, &alive).count();
    }
    let seeds = bootstrap::seeds(leader, &alive);
    let present = at_seeds(&alive, &seeds).count();
    let count = seeds.count();
    if present * 2 > count { 0 } else { count - present }
}

fn missing_ring(leader: &Leader, alive: &[Process]) -> String {
    if let Some(EarlierRing { snapshot, file }) = bootstrap::unresponsive_ring(leader, alive) {
        let unresponsive = unresponsive_members(snapshot, alive).collect::<Vec<_>>().join(", ");
        return format!(
            "this node has restarted, and its ring may still be running on {unresponsive}, which do not respond: start them again, or restore the network to them; if they are gone for good, delete {} and restart this node",
            file.display()
        );
    }
    let seeds = bootstrap::seeds(leader, alive);
    let present = at_seeds(alive, &seeds).count();
    let count = seeds.count();
    if present * 2 > count {
        return "there is no ring yet: the seeds are bootstrapping one; if this persists, give all of them the same addresses"
            .to_owned();
    }
    format!(
        "there is no ring yet: processes answer at {present} of the {count} seed addresses, and more than half are needed"
    )
}

/// The names of the members that do not respond, and have not restarted.
fn unresponsive_members<'a>(ring: &'a Snapshot, alive: &'a [Process]) -> impl Iterator<Item = &'a str> {
    let is_unresponsive = |member: &&Member| !is_alive(member, alive) && !has_ended(member, alive);
    ring.members().iter().filter(is_unresponsive).map(|member| member.name.as_str())
}
