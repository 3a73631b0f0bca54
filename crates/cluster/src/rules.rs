//! The rules of the invalidation protocol, each as a function that is called where the rule applies.
//!
//! `docs/design/invalidation.md` states the rules, which comments refer to by letter and number (K, T, G, R and S).
//! The simulation disables them here one at a time, to verify that its checkers notice.

use tokio::time::Instant;

use crate::simulation::{Rule, is_off};

/// K1: the purge raises the generation first, and only then drops copies.
#[inline]
pub fn raises_generation_first() -> bool {
    !is_off(Rule::RaiseAtOnce)
}

/// K1: may a result be cached? `is_current`: no purge came since its flight began, and no newer version of the source
/// is known.
#[inline]
pub fn may_keep_result(is_current: bool) -> bool {
    is_current || is_off(Rule::GenerationCheck)
}

/// K2: is the key's window open?
#[inline]
pub fn is_in_window(is_open: bool) -> bool {
    is_open && !is_off(Rule::Window)
}

/// K2: may a Get join a running fetch?
#[inline]
pub fn may_join_fetch(in_window: bool) -> bool {
    !in_window || is_off(Rule::JoinInWindow)
}

/// K2: may a peer's copy be peeked at or handed off?
#[inline]
pub fn may_peek(in_window: bool) -> bool {
    !in_window || is_off(Rule::WindowedPeeks)
}

/// K3: may the result of a load be cached? `with_lease`: this node held a lease when the load was sent.
#[inline]
pub fn may_keep_started(with_lease: bool) -> bool {
    with_lease || is_off(Rule::CacheOnlyUnderLease)
}

/// K4: the windows that a process begins with.
#[inline]
pub fn initial_window<T: Default>(after_a_purge: T) -> T {
    if is_off(Rule::FirstWindow) { T::default() } else { after_a_purge }
}

/// K6: may a hot copy answer?
#[inline]
pub fn may_answer_from_hot(is_client: bool) -> bool {
    is_client || is_off(Rule::PeersReadMainCache)
}

/// K6: must this node answer itself, whichever member owns the key?
#[inline]
pub fn must_answer_locally(is_peer: bool) -> bool {
    is_peer && !is_off(Rule::ForwardOnce)
}

/// T2: is the result of a load outdated? `is_purged`: one of its tags or prefixes was purged since it was sent.
#[inline]
pub fn is_load_outdated(is_purged: bool) -> bool {
    is_purged && !is_off(Rule::TaggedLoad)
}

/// T3: must a Get start over? `is_purged`: the flight that it joined is older than a purge that matches the result.
#[inline]
pub fn must_start_over(is_purged: bool) -> bool {
    is_purged && !is_off(Rule::TaggedJoin)
}

/// T4: is an entry from a peer outdated? `in_window`: it was requested before the window of a matching purge closed.
#[inline]
pub fn is_fetch_outdated(in_window: bool) -> bool {
    in_window && !is_off(Rule::TaggedHotCopy)
}

/// T5: does an entry keep its tags when it is handed off?
#[inline]
pub fn hands_off_tags() -> bool {
    !is_off(Rule::TaggedHandoff)
}

/// G1: may copies be served?
#[inline]
pub fn may_serve(has_lease: bool) -> bool {
    has_lease || is_off(Rule::ReadLeases)
}

/// G1: are renewals needed from a majority of this membership's voters?
#[inline]
pub fn needs_majority_of(is_newest: bool) -> bool {
    is_newest || !is_off(Rule::EveryMajority)
}

/// G3: the time from which a renewal counts.
#[inline]
pub fn lease_runs_from(asked: Instant, answered: impl FnOnce() -> Instant) -> Instant {
    if is_off(Rule::FromSending) { answered() } else { asked }
}

/// G3: must a voter reject this node?
#[inline]
pub fn must_reject(is_fenced: bool) -> bool {
    is_fenced && !is_off(Rule::Fencing)
}

/// G4: must a voter withhold all renewals?
#[inline]
pub fn must_withhold_leases(has_just_started: bool) -> bool {
    has_just_started && !is_off(Rule::VoterStartupDelay)
}

/// G6: may a node keep entries while it is joining?
#[inline]
pub fn may_keep_while_joining() -> bool {
    is_off(Rule::JoiningKeeps)
}

/// R1: does the Remove need an acknowledgement of this member?
#[inline]
pub fn must_purge(owns_a_key: impl FnOnce() -> bool) -> bool {
    !is_off(Rule::PurgeAll) || owns_a_key()
}

/// R1: does the membership in an acknowledgement extend the Remove?
#[inline]
pub fn extends_remove(is_newer: bool) -> bool {
    is_newer && !is_off(Rule::Learn)
}

/// R2: must the Remove keep waiting for leases to expire?
#[inline]
pub fn must_wait_for_leases(may_still_run: bool) -> bool {
    may_still_run && !is_off(Rule::WaitOut)
}

/// R3: is there a second round?
#[inline]
pub fn needs_second_round() -> bool {
    !is_off(Rule::SecondRound)
}

/// S2: must a voter log a purge for a node, because the coordinator may not count it as a member?
#[inline]
pub fn must_log_for(may_be_unlisted: bool) -> bool {
    may_be_unlisted && !is_off(Rule::LogUnlisted)
}

/// S4: does a suspended node apply the purges in a voter's log?
#[inline]
pub fn applies_missed_purges() -> bool {
    !is_off(Rule::CatchUp)
}

/// S5: does a node keep its entries when its suspension ends?
#[inline]
pub fn keeps_entries(has_proof: bool) -> bool {
    has_proof || is_off(Rule::DropWithoutProof)
}

/// S5: do the renewals of these witnesses count as a proof?
#[inline]
pub fn is_proof(has_majorities: bool) -> bool {
    has_majorities && !is_off(Rule::KeepWithProof)
}

/// Must a caller wait for another caller's fill lock?
#[inline]
pub fn must_wait_for_lock(is_taken: bool) -> bool {
    is_taken && !is_off(Rule::ExclusiveFillLock)
}

/// Request coalescing, not an invalidation rule: does a Get join a running load of its key?
#[inline]
pub fn joins_loads() -> bool {
    !is_off(Rule::OneLoad)
}

/// Are loads and fetches in separate tables? In one table, a peer's Get could join a fetch that waits for this very
/// Get.
#[inline]
pub fn has_separate_tables() -> bool {
    !is_off(Rule::TwoTables)
}

/// How many owners of a key are asked before this node loads it.
#[inline]
pub fn owners_to_ask(ranked: usize) -> usize {
    if is_off(Rule::SecondOwner) { 1 } else { ranked }
}

/// The source version of a purge that is repeated (R7) or read from a log (S4). Without one, it would clear the version
/// that a later Remove has stated meanwhile. No result is older than version 0.
#[must_use]
pub fn version_of_late_purge(stated: Option<u64>) -> Option<u64> {
    stated.or(Some(0))
}
