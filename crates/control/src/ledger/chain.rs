//! The memberships that are still in effect, oldest first: the settled one and all later ones.
//!
//! Consecutive versions with the same quorums count as one membership, identified by the first of them. Its predecessor
//! is dropped once nodes have adopted that version or a later one, so a configuration change does not restart the wait.

use std::collections::HashSet;
use std::time::Duration;

use groupcache_ring::{Member, PreviousMembership, State, Version};

use crate::ledger::Ledger;

/// All memberships in effect. The last is the current one.
#[must_use]
pub fn memberships(ledger: &Ledger) -> Vec<PreviousMembership> {
    let mut chain = ledger.snapshot.previous_memberships().to_vec();
    // Early operators stored no previous memberships. In their ledgers the settled version may be later than the last
    // member change.
    let version = ledger.membership_since.max(ledger.snapshot.settled());
    chain.push(PreviousMembership { version, ..ledger.snapshot.as_previous() });
    chain
}

/// The memberships that remain in effect once `settled` has settled. The last is the current one.
#[must_use]
pub fn since(ledger: &Ledger, settled: Version) -> Vec<PreviousMembership> {
    let mut chain = memberships(ledger);
    chain.drain(..position(&chain, settled).unwrap_or(0));
    chain
}

/// The previous memberships for the version after `ledger`, given the settled version by then. `has_same_quorums` says
/// whether the new version has the same quorums as `ledger`.
///
/// Memberships in which no member may cache are omitted, because no node ever served under them.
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
    chain.retain(has_caching_members);
    chain
}

/// The uids of the pods that are Joining in the settled membership and all later ones, and so may own keys now (G6).
///
/// Every node that can serve or complete a Remove uses one of these memberships, and therefore knows these pods.
#[must_use]
pub fn known_joining(ledger: &Ledger, settled: Version) -> HashSet<String> {
    let chain = memberships(ledger);
    let Some(position) = position(&chain, settled) else { return HashSet::new() };
    let joining = |membership: &PreviousMembership| -> HashSet<String> {
        let joining = membership.members.iter().filter(|member| member.state == State::Joining);
        joining.map(|member| member.pod_uid.clone()).collect()
    };
    let first = &chain[position];
    let later = &chain[position + 1..];
    later.iter().fold(joining(first), |uids, membership| &uids & &joining(membership))
}

/// The uids of the Draining pods that the settled membership and all later ones list, and so may own keys again (G6).
#[must_use]
pub fn known_draining(ledger: &Ledger, settled: Version) -> HashSet<String> {
    let chain = memberships(ledger);
    let Some(position) = position(&chain, settled) else { return HashSet::new() };
    let is_known = |uid: &String| {
        chain[position..]
            .iter()
            .all(|membership| membership.members.iter().any(|member| member.pod_uid == *uid))
    };
    let draining = ledger.snapshot.members().iter().filter(|member| member.state == State::Draining);
    draining.map(|member| member.pod_uid.clone()).filter(is_known).collect()
}

/// The uid of the only Joining member of a ring with two owners, once every member of every membership in effect has
/// adopted the current one. It may then own keys before that membership has settled (G6).
///
/// Any Remove that is unaware of this member has purged the others before it caches anything. Only the third owner is
/// promoted early: it ends the ring's dependence on a single voter, and the other two form a majority while it cannot
/// grant leases yet (G4). `has_adopted` says whether a pod has at least that version, or has terminated.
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
    let in_effect = since(ledger, settled);
    let version = in_effect.last()?.version;
    let mut members = in_effect.iter().flat_map(|membership| &membership.members);
    members.all(|member| has_adopted(&member.pod_uid, version)).then(|| third.pod_uid.clone())
}

/// Whether these members, voters and staleness bound are the same membership as in `ledger`.
///
/// A new pod with an old name is a different member, because nodes that know its predecessor do not know it. A shorter
/// bound starts a new membership, because every node must adopt it before others can rely on it.
#[must_use]
pub fn has_same_quorums(ledger: &Ledger, members: &[Member], voters: &[String], bound: Duration) -> bool {
    let other = PreviousMembership {
        version: Version::PROVISIONAL,
        voters: voters.to_vec(),
        members: members.to_vec(),
    };
    let same_pods =
        ledger.snapshot.members().iter().map(|m| &m.pod_uid).eq(members.iter().map(|m| &m.pod_uid));
    ledger.snapshot.as_previous().has_same_quorum(&other) && same_pods && bound >= ledger.bound()
}

/// Whether any member may cache entries in this membership, that is, is Active or Draining.
#[must_use]
pub fn has_caching_members(membership: &PreviousMembership) -> bool {
    membership.members.iter().any(|member| member.state != State::Joining)
}

/// The position of the settled membership. `None` if it was lost, or omitted because no member could cache in it.
fn position(chain: &[PreviousMembership], settled: Version) -> Option<usize> {
    chain.iter().rposition(|membership| membership.version <= settled)
}
