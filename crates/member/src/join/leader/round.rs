//! One round of the leader: it asks all live processes to follow it, and writes the first or next membership.

use std::collections::HashSet;
use std::time::Duration;

use crate::join::gossip::process::Process;
use futures::future::join_all;
use groupcache_cluster::view::JOINED_RING_PREFIX;
use groupcache_control::leader::{self as election, has_majority_of, missing_electors};
use groupcache_control::ledger::chain;
use groupcache_control::ledger::recovery::recovered;
use groupcache_control::ledger::settle::SettleInput;
use groupcache_control::ledger::{Ledger, LedgerError, ObservedVersions, Seal};
use groupcache_control::step::{Step, StepInput, step};
use groupcache_proto::cluster::{FollowRequest, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot, Version};
use tokio::time::Instant;

use crate::join::leader::liveness::is_alive;
use crate::join::leader::state::{Bootstrap, LeaderState};
use crate::join::leader::{ACTIVE_PAUSE, IDLE_PAUSE, Leader};
use crate::join::leader::{bootstrap, follow, observation};
use crate::membership::{AdoptedSnapshot, Outcome};

/// How long a quorum may be missing before a warning. A ring needs a few seconds to recover from a crash.
const WARN_AFTER: Duration = Duration::from_secs(10);
/// Minimum wait before bootstrapping, to hear from an existing ring. Its members contact lost members every second.
const MIN_WAIT: Duration = Duration::from_secs(3);
/// The wait if some processes do not respond, or belong to a ring, whose leader should contact this process within a
/// second.
const MIN_WAIT_FOR_LEADER: Duration = Duration::from_secs(10);

/// Asks all processes to follow, and writes the next membership if a majority does. Returns the pause until the
/// next round.
pub(super) async fn run(
    leader: &Leader,
    ring: &AdoptedSnapshot,
    alive: &[Process],
    state: &mut LeaderState,
) -> Duration {
    state.bootstrap = None;
    request_followers(leader, Some(&ring.signed), alive, state).await;
    let current = ring.view.snapshot();
    let Some(ledger) = newest_membership(leader, ring, alive, state).await else { return ACTIVE_PAUSE };
    let me = leader.me.uid();
    let elected = election::leader(&ledger.snapshot, |member| is_alive(member, alive));
    if ledger.version() > current.version() && elected.is_none_or(|member| member.pod_uid != me) {
        // As of that version, another process is the leader. Asking for a higher epoch again would only delay it.
        state.later = Some(ledger.snapshot);
        return ACTIVE_PAUSE;
    }
    // A previous membership may have settled, but its only voter died before that was written. If that voter was
    // the leader, it never reported its version, but having sent it proves that it adopted it.
    if let Some((uid, version)) = &leader.following.lock().last_sent {
        state.settling.note(uid, *version);
    }
    let reports = observation::reports(current.cluster_uid(), &state.statuses);
    let gone = leader.gone.lock().clone();
    let acting = observation::acting(Some(&ledger), alive, &gone);
    let seen = SettleInput { now: Instant::now(), ledger: &ledger, reports: &reports, alive: &acting };
    let in_effect = chain::since(&ledger, state.settling.update(&seen).settled);
    let follows = |member: &Member| state.is_followed_by(&member.pod_uid, &me);
    if !has_majority_of(in_effect, follows) && !gone.all_others_follow(&ledger.snapshot, follows) {
        warn_if_blocked(leader, &ledger.snapshot, state);
        return ACTIVE_PAUSE;
    }
    state.blocked_since = None;
    let known = ObservedVersions {
        claimed_epoch: state.epoch - 1,
        written: state.written(),
        // A new leader must rewrite the membership: its followers reject snapshots of earlier epochs, and some may
        // not have it.
        recovered: state.written() != Some(ledger.version()),
        ..ObservedVersions::default()
    };
    write_next(leader, current.cluster_uid().to_owned(), Some(ledger), known, alive, state)
}

/// Asks all processes to follow, and writes the first membership once a majority of the seeds follow and no ring
/// with a leader has been seen. Returns the pause until the next round.
pub(super) async fn bootstrap_ring(leader: &Leader, alive: &[Process], state: &mut LeaderState) -> Duration {
    request_followers(leader, None, alive, state).await;
    let seeds = bootstrap::seeds(leader, alive);
    let me = leader.me.uid();
    let follows = |process: &&Process| state.is_followed_by(&process.uid(), &me);
    let following = bootstrap::at_seeds(alive, &seeds).filter(follows).count();
    if following * 2 <= seeds.count() {
        state.bootstrap = None;
        return ACTIVE_PAUSE;
    }
    let new_bootstrap = || Bootstrap {
        since: Instant::now(),
        cluster_uid: format!("{JOINED_RING_PREFIX}{:016x}", rand::random::<u64>()),
    };
    let bootstrap = state.bootstrap.get_or_insert_with(new_bootstrap).clone();
    let is_ring_known = state.statuses.values().any(|status| !status.cluster_uid.is_empty());
    // A process that is missing from the first membership drops its entries, which may be the last remaining copies.
    let is_one_late = !alive.iter().all(|process| state.statuses.contains_key(&process.uid()));
    if bootstrap.since.elapsed() < if is_ring_known || is_one_late { MIN_WAIT_FOR_LEADER } else { MIN_WAIT } {
        return ACTIVE_PAUSE;
    }
    // Processes may still have versions of an earlier ring: the new one starts above them.
    let before = match state.epoch {
        0 | 1 => Version::PROVISIONAL,
        epoch => Version::new(epoch - 1, 1),
    };
    let known = ObservedVersions { status: before, ..ObservedVersions::default() };
    tracing::info!(
        ring = bootstrap.cluster_uid,
        "bootstrapping a ring, because no live process belongs to one with a leader"
    );
    write_next(leader, bootstrap.cluster_uid, None, known, alive, state)
}

/// Logs which members are missing for a majority, if that has lasted for some time.
fn warn_if_blocked(leader: &Leader, ring: &Snapshot, state: &mut LeaderState) {
    let since = *state.blocked_since.get_or_insert_with(Instant::now);
    if since.elapsed() < WARN_AFTER || !leader.log_limiter.is_due(since) {
        return;
    }
    let me = leader.me.uid();
    let missing = missing_electors(ring, |member| state.is_followed_by(&member.pod_uid, &me));
    let missing = missing.into_iter().collect::<Vec<_>>().join(", ");
    tracing::warn!(
        missing,
        "the ring cannot change, and Sets and Removes fail, because too few of its members respond: start the missing ones again, restore the network to them, or run `groupcache-node forget` if they are gone for good"
    );
}

/// Asks all live processes to follow this one in its epoch. If necessary, it first chooses a higher one.
async fn request_followers(
    leader: &Leader,
    newest: Option<&SignedSnapshot>,
    alive: &[Process],
    state: &mut LeaderState,
) {
    let uid = leader.me.uid();
    let own_status = follow::status(leader, true, Vec::new());
    let ring = own_status.cluster_uid.clone();
    state.statuses.insert(uid.clone(), own_status);
    let free = observation::free_epoch(&uid, state.epoch, &state.statuses).max(1);
    if free > state.epoch || !follow::try_follow(leader, state.epoch, &uid) {
        state.epoch = free;
        if !follow::try_follow(leader, state.epoch, &uid) {
            // This process has just begun to follow another leader: the next round uses a higher epoch.
            return;
        }
    }
    let version = leader.membership.version();
    let responses = alive.iter().filter(|process| process.id != leader.me.id).map(|process| {
        let known = state.statuses.get(&process.uid());
        let has_it = known.is_some_and(|status| {
            status.cluster_uid == ring && convert::version(status.version.as_ref()) == version
        });
        let request = FollowRequest {
            caller: None,
            pod_uid: uid.clone(),
            epoch: state.epoch,
            snapshot: newest.filter(|_| !has_it).cloned(),
        };
        async move { Some((process.uid(), leader.client.follow(process, request).await?)) }
    });
    let responses = join_all(responses).await;
    state.statuses = responses.into_iter().flatten().collect();
    for (uid, status) in state.statuses.iter().filter(|(_, status)| !status.faults.is_empty()) {
        let node = alive.iter().find(|process| process.uid() == *uid).map(|process| &*process.name);
        let faults = status.faults.join("; ");
        if leader.log_limiter.is_due((uid, &faults)) {
            tracing::warn!(node, faults, "a member rejected the membership");
        }
    }
    state.statuses.insert(uid, follow::status(leader, true, Vec::new()));
}

/// The newest membership that any process of this ring has adopted. It may be newer than a new leader's own.
async fn newest_membership(
    leader: &Leader,
    ring: &AdoptedSnapshot,
    alive: &[Process],
    state: &LeaderState,
) -> Option<Ledger> {
    let ring_uid = ring.view.snapshot().cluster_uid();
    let own_version = ring.view.version();
    let ahead = state.statuses.iter().filter(|(_, status)| status.cluster_uid == ring_uid);
    let version =
        |status: &groupcache_proto::cluster::FollowResponse| convert::version(status.version.as_ref());
    let ahead =
        ahead.max_by_key(|(_, status)| version(status)).filter(|(_, status)| version(status) > own_version);
    if let Some((ahead, status)) = ahead {
        let process = alive.iter().find(|process| process.uid() == *ahead)?;
        let signed = leader.client.snapshot(process).await?;
        return recovered(None, ring_uid, [&signed]).filter(|ledger| ledger.version() >= version(status));
    }
    let written = state.ledger.clone().filter(|ledger| ledger.version() == own_version);
    written.or_else(|| recovered(None, ring_uid, [&ring.signed]))
}

/// Writes the membership that should follow `ledger`, if there is a change. This process adopts it first; the next
/// round passes it to the others.
fn write_next(
    leader: &Leader,
    cluster_uid: String,
    ledger: Option<Ledger>,
    known: ObservedVersions,
    alive: &[Process],
    state: &mut LeaderState,
) -> Duration {
    let now = Instant::now();
    let third_owner_early = ledger.as_ref().is_some_and(|ledger| state.are_first_windows_closed(ledger, now));
    let mut endpoints = observation::endpoints(
        &cluster_uid,
        ledger.as_ref(),
        (alive, &state.statuses),
        &mut state.unresponsive,
        now,
        &leader.log_limiter,
    );
    if ledger.is_none() {
        let outdated = bootstrap::outdated(leader, &state.statuses);
        endpoints.iter_mut().for_each(|endpoint| endpoint.serving &= !outdated.contains(&endpoint.pod_uid));
    }
    let seen = StepInput {
        now,
        ledger: ledger.as_ref(),
        known,
        endpoints: &endpoints,
        reports: &observation::reports(&cluster_uid, &state.statuses),
        alive: &observation::acting(ledger.as_ref(), alive, &leader.gone.lock()),
        held: &HashSet::new(),
        // There is no desired number of members, so none is excess.
        replicas: usize::MAX,
        staying: usize::MAX,
        third_owner_early,
        configuration: observation::configuration(ledger.as_ref(), &state.statuses),
        signer: Some(leader.authority.fingerprint()),
        cluster_uid,
    };
    match step(seen, &mut state.settling, &mut state.timers) {
        Ok(Step { next: Some(next), .. }) => publish(leader, next, state),
        Ok(Step { next: None, .. }) => {
            let is_settling =
                ledger.is_some_and(|ledger| ledger.snapshot.settled() < ledger.membership_since);
            if is_settling { ACTIVE_PAUSE } else { IDLE_PAUSE }
        }
        Err(LedgerError::Deposed { .. }) => {
            state.epoch = 0;
            ACTIVE_PAUSE
        }
        Err(refused) => {
            if leader.log_limiter.is_due(refused.to_string()) {
                tracing::warn!(%refused, "the next membership cannot be written");
            }
            IDLE_PAUSE
        }
    }
}

fn publish(leader: &Leader, next: Ledger, state: &mut LeaderState) -> Duration {
    if next.version().epoch != state.epoch {
        // In an epoch without followers, another process could write the same version.
        state.epoch = 0;
        return ACTIVE_PAUSE;
    }
    let signature = match leader.authority.sign(&next.to_wire().snapshot) {
        Ok(signature) => signature,
        Err(error) => {
            if leader.log_limiter.is_due(error.to_string()) {
                tracing::warn!(%error, "a membership could not be signed");
            }
            return IDLE_PAUSE;
        }
    };
    let next = Ledger { seal: Some(Seal { signer: leader.authority.fingerprint(), signature }), ..next };
    match leader.membership.offer(next.to_wire()) {
        Outcome::Adopted => {
            state.ledger = Some(next);
            Duration::ZERO
        }
        // `offer` has already logged the reason.
        _ => IDLE_PAUSE,
    }
}
