//! The rules of invalidation, which keep a removed value from coming back.
//!
//! Each rule is a function with a telling name, which is called where the rule decides. Comments elsewhere refer to a
//! rule by its letter and number. `tests/model/README.md` shows what goes wrong without each rule. The simulation
//! switches the rules off here, one at a time, to check that its judges notice.
//!
//! **K, a key at one node**
//!
//! * K1: a purge raises the key's generation before it drops the copies, and a result is kept only if no purge came
//!   since its flight began.
//! * K2: in the window after a purge, nothing that comes from another node is kept, shared with other Gets or taken
//!   over: that node may not have been purged yet.
//! * K3: the result of a load or fetch that a node started without grants is not kept.
//! * K4: a process begins as if every key had just been purged.
//! * K5: a node whose grants have run out drops all copies, because it cannot know what was removed meanwhile.
//! * K6: hot copies answer only clients, and a peer's request is never forwarded.
//!
//! **G, the right to serve copies**
//!
//! * G1: a node serves copies only while it has grants from a majority of the grantors of every binding membership.
//! * G2: a grant runs for one staleness bound.
//! * G3: a grant runs from the moment when it was requested, and a barred node gets none.
//! * G4: a grantor that has just started grants nothing for one bound, because it does not know which nodes it had
//!   barred.
//! * G5: a membership binds until the next one has settled (decided by the operator).
//! * G6: a node that is joining keeps nothing, because some nodes that coordinate Removes may not know it yet. It
//!   becomes an owner once a membership that names it has settled, or all members have adopted one.
//!
//! **R, a Remove**
//!
//! * R1: it succeeds only when every member of every binding membership has purged. If it learns of a newer membership
//!   meanwhile, that one counts, too.
//! * R2: it also succeeds if the unreachable members are barred, and their last grants have run out.
//! * R3: in that case there is a second round, for entries that were loaded meanwhile.
//! * R4: a bar belongs to the Remove that set it, and is lifted once the barred node has acknowledged the second round.
//! * R5: a bar ends unless its Remove renews it, so that a coordinator that died does not bar a node forever.
//!
//! **W, a group without a loader**
//!
//! * W1: of two changes of a key, the one with the higher number wins at every node, whichever arrives last.
//! * W2: every reachable member knows a change's number before any member makes the change. So all later changes have
//!   higher numbers.
//! * W3: if a coordinator dies, the nodes that have made its change complete it, with the same number.
//! * W4: a node answers by itself only while it holds the whole group. Otherwise it could answer "no such key" for
//!   entries that it lacks.
//! * W5: a node that was without grants copies the group anew, unless a majority of the grantors has not barred it
//!   meanwhile: then it has missed no change.
//! * W6: one caller at a time has the turn to fill a missing key in.
//! * W7: a change gets its number while its caller waits, and keeps it. So a change that was called after another one
//!   had ended has the higher number, also if the caller of that one had only given up.
//! * W8: an atomic change names the change whose result it was computed from. A node refuses it after a later change,
//!   and refuses changes in between after it. So of two such changes, at most one succeeds.
//! * W9: a change that one node has made prevails at the others over atomic changes that are only announced: that node
//!   refuses them. With a new number it would take effect twice, because callers may have seen it.
//!
//! **S, an Owned group without a loader, of which each node holds a share**
//!
//! The rules W hold, too. A node is whole if it has missed no change, so that each of its entries is the latest.
//!
//! * S1: the holders of a key store its value before other nodes drop their older entries. The next node in the key's
//!   ranking stands in for a holder that is barred or not whole.
//! * S2: a key is missing only if a holder says so that has its whole share, or if no member has it.
//! * S3: a holder that learns of a value which it has not got fetches it. Its coordinator had another membership.
//! * S4: a node drops entries that it need not hold only when all Active members have their shares.
//! * S5: a node that has a value refuses an atomic change that was computed from a missing key.
//! * S6: in place of a copy (W5), a node that may have missed changes drops the entries that other nodes name as
//!   changed, or all if they do not remember.

use tokio::time::Instant;

use crate::simulation::{Rule, is_off};

/// K1: the purge raises the generation first, and only then drops copies.
pub(crate) fn raises_generation_first() -> bool {
    !is_off(Rule::RaiseAtOnce)
}

/// K1: may a result be kept? `is_current`: no purge came since its flight began, and no newer version of the source is
/// known.
#[inline]
pub(crate) fn may_keep_result(is_current: bool) -> bool {
    is_current || is_off(Rule::GenerationCheck)
}

/// K2: is the key's window open?
#[inline]
pub(crate) fn is_in_window(is_open: bool) -> bool {
    is_open && !is_off(Rule::Window)
}

/// K2: may a Get join a running fetch?
pub(crate) fn may_join_fetch(in_window: bool) -> bool {
    !in_window || is_off(Rule::JoinInWindow)
}

/// K2: may another node's copy be peeked at, or taken over?
pub(crate) fn may_peek(in_window: bool) -> bool {
    !in_window || is_off(Rule::WindowedPeeks)
}

/// K3: may the result of a load be kept? `with_lease`: this node had grants when the load was sent.
pub(crate) fn may_keep_started(with_lease: bool) -> bool {
    with_lease || is_off(Rule::KeepWithout)
}

/// K4: the windows that a process begins with.
pub(crate) fn initial_window<T: Default>(after_a_purge: T) -> T {
    if is_off(Rule::FirstWindow) { T::default() } else { after_a_purge }
}

/// K5: does a node drop its copies when its grants have run out?
pub(crate) fn expiry_drops_copies() -> bool {
    !is_off(Rule::LeaseExpiry)
}

/// K5: does a node that served stale copies while it was cut off drop them before it has grants again?
pub(crate) fn regain_drops_copies() -> bool {
    !is_off(Rule::DropMissed)
}

/// K6: may a hot copy answer?
#[inline]
pub(crate) fn may_answer_from_hot(is_client: bool) -> bool {
    is_client || is_off(Rule::HotIsALeaf)
}

/// K6: must this node answer itself, whichever member owns the key?
#[inline]
pub(crate) fn must_answer_locally(is_peer: bool) -> bool {
    is_peer && !is_off(Rule::ForwardOnce)
}

/// G1: may copies be served?
#[inline]
pub(crate) fn may_serve(has_lease: bool) -> bool {
    has_lease || is_off(Rule::Leases)
}

/// G1: are grants needed from a majority of this membership's grantors?
pub(crate) fn needs_majority_of(is_newest: bool) -> bool {
    is_newest || !is_off(Rule::EveryMajority)
}

/// G3: when a grant begins to run.
pub(crate) fn lease_runs_from(asked: Instant, answered: impl FnOnce() -> Instant) -> Instant {
    if is_off(Rule::FromSending) { answered() } else { asked }
}

/// G3: must a grantor refuse this node?
pub(crate) fn must_refuse(is_fenced: bool) -> bool {
    is_fenced && !is_off(Rule::Barred)
}

/// G4: must a grantor refuse all grants?
pub(crate) fn must_keep_silent(has_just_started: bool) -> bool {
    has_just_started && !is_off(Rule::Silence)
}

/// G6: may a node keep entries while it is joining?
pub(crate) fn may_keep_while_joining() -> bool {
    is_off(Rule::JoiningKeeps)
}

/// R1: does the Remove need an acknowledgement of this member?
pub(crate) fn must_purge(owns_a_key: impl FnOnce() -> bool) -> bool {
    !is_off(Rule::PurgeAll) || owns_a_key()
}

/// R1: does the membership in an acknowledgement extend the Remove?
pub(crate) fn extends_remove(is_newer: bool) -> bool {
    is_newer && !is_off(Rule::Learn)
}

/// R2: must the Remove go on waiting for grants to run out?
pub(crate) fn must_wait_for_leases(may_still_run: bool) -> bool {
    may_still_run && !is_off(Rule::WaitOut)
}

/// R3: is there a second round?
pub(crate) fn needs_second_round() -> bool {
    !is_off(Rule::SecondRound)
}

/// W1: is a change superseded? `is_earlier`: a later change of its key is known.
pub(crate) fn is_superseded(is_earlier: bool) -> bool {
    is_earlier && !is_off(Rule::LaterStays)
}

/// W2: does a change need a new number, because a member knows a higher one?
pub(crate) fn must_renumber(knows_higher: bool) -> bool {
    knows_higher && !is_off(Rule::Renumber)
}

/// W3: does a node complete changes of other coordinators?
pub(crate) fn finishes_for_others() -> bool {
    !is_off(Rule::FinishForOthers)
}

/// W4: may a node answer by itself?
#[inline]
pub(crate) fn may_answer_whole(is_whole: bool) -> bool {
    is_whole || is_off(Rule::WholeFirst)
}

/// W5: must a node that has grants again copy the group anew?
pub(crate) fn must_copy_anew(was_fenced: bool) -> bool {
    was_fenced && !is_off(Rule::CopyMissed)
}

/// W6: must a caller wait for another one's turn?
pub(crate) fn must_wait_for_turn(is_taken: bool) -> bool {
    is_taken && !is_off(Rule::OneTurn)
}

/// S1: how many nodes store a value.
pub(crate) fn copies_to_store(copies: usize) -> usize {
    if is_off(Rule::AllCopies) { 1 } else { copies }
}

/// S2: may a holder say that a key is missing?
pub(crate) fn may_answer_missing(has_share: bool) -> bool {
    has_share || is_off(Rule::ShareFirst)
}

/// S3: does a holder fetch a value that it has not got?
pub(crate) fn fetches_skipped() -> bool {
    !is_off(Rule::FetchSkipped)
}

/// S4: may a node drop the entries that it need not hold?
pub(crate) fn may_drop_surplus(all_have_shares: bool) -> bool {
    all_have_shares || is_off(Rule::KeepSurplus)
}

/// S6: does a node drop the entries whose changes it has missed?
pub(crate) fn drops_missed() -> bool {
    !is_off(Rule::DropChanged)
}

/// Not a rule of invalidation, but a promise: does a Get join a running load of its key?
pub(crate) fn joins_loads() -> bool {
    !is_off(Rule::OneLoad)
}

/// Are loads and fetches in separate tables? In one table, a peer's Get could join a fetch that waits for this very
/// Get.
pub(crate) fn has_separate_tables() -> bool {
    !is_off(Rule::TwoTables)
}

/// How many owners of a key are asked before this node loads it.
pub(crate) fn owners_to_ask(ranked: usize) -> usize {
    if is_off(Rule::SecondOwner) { 1 } else { ranked }
}
