//! The memberships that still bind, oldest first: the settled one and all later ones. Pure.
//!
//! Successive versions that bind every node alike are one membership, with the number of the first of them. The former
//! membership is dropped when the nodes have adopted that version or a later one. So a change of the configuration
//! meanwhile does not start the wait again.

use std::collections::HashSet;
use std::time::Duration;

use groupcache_ring::{Member, PreviousMembership, State, Version};

use crate::ledger::Ledger;

/// All memberships that bind. The last one is in force.
#[must_use]
pub fn memberships(ledger: &Ledger) -> Vec<PreviousMembership> {
    let mut chain = ledger.snapshot.previous_memberships().to_vec();
    // Early operators stored no earlier memberships. In their ledgers the settled version may be later than the last
    // change of the members.
    let version = ledger.membership_since.max(ledger.snapshot.settled());
    chain.push(PreviousMembership { version, ..ledger.snapshot.as_previous() });
    chain
}

/// The memberships that still bind if `settled` is the settled version by now. The last one is in force.
#[must_use]
pub fn since(ledger: &Ledger, settled: Version) -> Vec<PreviousMembership> {
    let mut chain = memberships(ledger);
    chain.drain(..position(&chain, settled).unwrap_or(0));
    chain
}

/// The earlier memberships for the version after `ledger`, if `settled` is the settled version by then. `has_same_quorums`:
/// whether the new version binds like `ledger`.
///
/// Memberships in which no member may keep copies are left out, because no node ever served by them.
#[must_use]
pub fn previous_memberships(
    ledger: &Ledger,
    settled: Version,
    has_same_quorums: bool,
) -> Vec<PreviousMembership> {
    let mut chain = since(ledger, settled);
    if has_same_quorums {
        chain.pop();
    }
    chain.retain(has_keepers);
    chain
}

/// The uids of the pods that are Joining in the settled membership and in all later ones. They may own keys now (G6).
///
/// Every node that may serve, or may complete a Remove, uses one of these memberships, and so knows these pods.
#[must_use]
pub fn known_joining(ledger: &Ledger, settled: Version) -> HashSet<String> {
    let chain = memberships(ledger);
    let Some(position) = position(&chain, settled) else { return HashSet::new() };
    let joining = |membership: &PreviousMembership| -> HashSet<String> {
        let joining = membership.members.iter().filter(|member| member.state == State::Joining);
        joining.map(|member| member.pod_uid.clone()).collect()
    };
    let (first, later) = (&chain[position], &chain[position + 1..]);
    later.iter().fold(joining(first), |uids, membership| &uids & &joining(membership))
}

/// The uid of the only Joining member of a ring with two owners, once every member of every binding membership has
/// adopted the one in force. It may own keys then, although that membership has not settled (G6).
///
/// Every Remove that does not know this member has purged the others before it keeps anything. Only the third owner
/// comes this early: it ends the time in which the ring depends on one grantor, and the other two are a majority while
/// it still grants nothing (G4). `has_adopted` tells whether a pod has that version or a later one, or has ended.
#[must_use]
pub fn third_owner(
    ledger: &Ledger,
    settled: Version,
    has_adopted: impl Fn(&str, Version) -> bool,
) -> Option<String> {
    let in_state = |state| ledger.snapshot.members().iter().filter(|m| m.state == state).collect::<Vec<_>>();
    let ([third], [_, _]) = (&in_state(State::Joining)[..], &in_state(State::Active)[..]) else {
        return None;
    };
    let binding = since(ledger, settled);
    let version = binding.last()?.version;
    let mut members = binding.iter().flat_map(|membership| &membership.members);
    members.all(|member| has_adopted(&member.pod_uid, version)).then(|| third.pod_uid.clone())
}

/// True if `ledger` binds every node like these members, grantors and staleness bound would.
///
/// A new pod with an old name is another member, because nodes that know its predecessor do not know it. Every node
/// must adopt a shorter bound before other nodes may rely on it.
#[must_use]
pub fn has_same_quorums(ledger: &Ledger, members: &[Member], voters: &[String], bound: Duration) -> bool {
    let other = PreviousMembership {
        version: Version::PROVISIONAL,
        grantors: voters.to_vec(),
        members: members.to_vec(),
    };
    let same_pods =
        ledger.snapshot.members().iter().map(|m| &m.pod_uid).eq(members.iter().map(|m| &m.pod_uid));
    ledger.snapshot.as_previous().has_same_quorum(&other) && same_pods && bound >= ledger.bound()
}

/// True if a member may keep copies in this membership: one that is Active or Draining.
#[must_use]
pub fn has_keepers(membership: &PreviousMembership) -> bool {
    membership.members.iter().any(|member| member.state != State::Joining)
}

/// The position of the settled membership. `None` if it was left out because it has no keepers, or is lost.
fn position(chain: &[PreviousMembership], settled: Version) -> Option<usize> {
    chain.iter().rposition(|membership| membership.version <= settled)
}
