//! Leader election for clusters without an operator. The leader writes the memberships.
//!
//! The leader is the live Active member whose name sorts first. It writes only while a majority of the electors of
//! every membership in effect follow it, and a follower adopts no membership from an earlier leader. If two members
//! both act as leader, nodes therefore serve under the memberships of only one. See `docs/design/membership.md`.

use std::collections::BTreeSet;

use groupcache_ring::{Member, PreviousMembership, Snapshot, State};

/// The leader according to this snapshot.
#[must_use]
pub fn leader(snapshot: &Snapshot, is_alive: impl Fn(&Member) -> bool) -> Option<&Member> {
    let first = |state: State| {
        let members = snapshot.members().iter().filter(|member| member.state == state && is_alive(member));
        members.min_by(|one, other| one.name.cmp(&other.name))
    };
    // A new ring has only Joining members, and one that is shutting down has only Draining members.
    first(State::Active).or_else(|| first(State::Joining)).or_else(|| first(State::Draining))
}

/// Whether a majority of the electors of every membership in effect follow a member. At most one member can have that.
#[must_use]
pub fn has_majority(snapshot: &Snapshot, follows: impl Fn(&Member) -> bool) -> bool {
    has_majority_of(in_effect(snapshot), follows)
}

/// Like [`has_majority`], for the given memberships: a leader may know that older ones are no longer in effect.
#[must_use]
pub fn has_majority_of(
    memberships: impl IntoIterator<Item = PreviousMembership>,
    follows: impl Fn(&Member) -> bool,
) -> bool {
    memberships.into_iter().all(|membership| margin(&membership, &follows).is_some())
}

/// The names of the electors that do not follow a member, in those memberships in effect where it lacks a majority.
#[must_use]
pub fn missing_electors(snapshot: &Snapshot, follows: impl Fn(&Member) -> bool) -> BTreeSet<String> {
    let without_majority = in_effect(snapshot).filter(|membership| margin(membership, &follows).is_none());
    let missing = |membership: PreviousMembership| {
        let missing = electors(&membership).into_iter().filter(|elector| !follows(elector));
        missing.map(|elector| elector.name.clone()).collect::<Vec<_>>()
    };
    without_majority.flat_map(missing).collect()
}

/// Whether the ring already tolerates as many failures as it will once it has settled and all members are alive.
///
/// A ring of three tolerates one failure. After a restart, however, a previous membership of two is still in effect,
/// and losing its only voter would stop the ring.
#[must_use]
pub fn tolerates_losses(snapshot: &Snapshot, is_alive: impl Fn(&Member) -> bool) -> bool {
    let later = margin(&snapshot.as_previous(), &|_| true);
    in_effect(snapshot).all(|membership| margin(&membership, &is_alive) >= later)
}

/// Whether so many electors have terminated that no member can ever get a majority again.
#[must_use]
pub fn has_lost_majority(snapshot: &Snapshot, has_ended: impl Fn(&Member) -> bool) -> bool {
    !has_majority(snapshot, |member| !has_ended(member))
}

/// Whether the members of `other` should join this ring rather than the reverse. The ring with more owners wins, and
/// the lower uid breaks ties.
#[must_use]
pub fn outranks(snapshot: &Snapshot, other: &Snapshot) -> bool {
    let owners =
        |ring: &Snapshot| ring.members().iter().filter(|member| member.state == State::Active).count();
    (owners(snapshot), other.cluster_uid()) > (owners(other), snapshot.cluster_uid())
}

fn in_effect(snapshot: &Snapshot) -> impl Iterator<Item = PreviousMembership> {
    snapshot.previous_memberships().iter().cloned().chain([snapshot.as_previous()])
}

/// How many following electors can be lost without losing the majority; `None` if there is no majority now.
fn margin(membership: &PreviousMembership, follows: &impl Fn(&Member) -> bool) -> Option<usize> {
    let electors = electors(membership);
    let following = electors.iter().filter(|elector| follows(elector)).count();
    following.checked_sub(electors.len() / 2 + 1)
}

/// The members that elect the leader: the voters, because no node holds a lease without a majority of them. If there
/// are no voters yet, all members.
fn electors(membership: &PreviousMembership) -> Vec<&Member> {
    let is_elector =
        |member: &&Member| membership.voters.is_empty() || membership.voters.contains(&member.name);
    membership.members.iter().filter(is_elector).collect()
}

#[cfg(test)]
mod tests {
    use groupcache_ring::Version;

    use super::*;

    fn ring(uid: &str, states: &[State], voters: &[&str]) -> Snapshot {
        let name = |at: usize| char::from(b'a' + u8::try_from(at).unwrap()).to_string();
        let member = |(at, state): (usize, &State)| Member {
            state: *state,
            ..Member::active(name(at), format!("{}:1", name(at)))
        };
        let members = states.iter().enumerate().map(member).collect();
        let voters = voters.iter().map(|&name| name.to_owned()).collect();
        Snapshot::new(uid, Version::new(1, 2), Version::new(1, 1), voters, members).unwrap()
    }

    #[test]
    fn the_first_live_owner_writes() {
        let ring = ring("r", &[State::Joining, State::Active, State::Active, State::Draining], &["b"]);
        let leader = |alive: &str| {
            leader(&ring, |member| alive.contains(&member.name)).map(|member| member.name.clone())
        };
        assert_eq!(leader("abcd").as_deref(), Some("b"));
        assert_eq!(leader("acd").as_deref(), Some("c"));
        assert_eq!(leader("ad").as_deref(), Some("a"));
        assert_eq!(leader(""), None);
    }

    /// Catches: a minority that continues with a ring of its own.
    #[test]
    fn two_leaders_never_have_a_majority_each() {
        let active = [State::Active; 5];
        let rings = [
            ring("r", &active, &["a", "b", "c", "d", "e"]),
            ring("r", &active, &["b", "c", "d"]),
            ring("r", &active[..2], &["a"]),
            ring("r", &[State::Joining; 4], &[]),
        ];
        for ring in rings {
            for half in 0..32_u32 {
                let follows = |member: &Member| half >> (member.name.as_bytes()[0] - b'a') & 1 == 1;
                let one = has_majority(&ring, follows);
                let other = has_majority(&ring, |member| !follows(member));
                assert!(!(one && other), "{ring:?} {half:b}");
                assert_eq!(has_lost_majority(&ring, |member| !follows(member)), !one);
            }
            assert!(has_majority(&ring, |_| true));
        }
    }

    /// Catches: a node that counts as ready while the ring depends on one other member.
    #[test]
    fn a_ring_tolerates_losses_once_no_smaller_membership_is_in_effect() {
        let active = [State::Active; 5];
        let after = |size: usize, voters: &[&str], before: &[&str]| {
            let previous = PreviousMembership {
                version: Version::new(1, 1),
                ..ring("r", &[State::Active; 5], before).as_previous()
            };
            ring("r", &[State::Active; 5][..size], voters).with_previous(vec![previous]).unwrap()
        };
        let alive = |names: &'static str| move |member: &Member| names.contains(&member.name);
        let three = ["a", "b", "c"];
        assert!(tolerates_losses(&ring("r", &active[..3], &three), alive("abc")));
        assert!(!tolerates_losses(&ring("r", &active[..3], &three), alive("ab")), "one is lost already");
        let depends_on_b = after(3, &three, &["b"]);
        assert!(!tolerates_losses(&depends_on_b, alive("abc")));
        assert_eq!(missing_electors(&depends_on_b, alive("ac")), ["b".to_owned()].into());
        assert_eq!(missing_electors(&depends_on_b, alive("ab")), [].into());
        assert!(
            !tolerates_losses(&after(5, &["a", "b", "c", "d", "e"], &three), alive("abcde")),
            "only one loss"
        );
        // Two members never tolerate the loss of the voter, however long a node waits.
        assert!(tolerates_losses(&after(2, &["a"], &["a"]), alive("ab")));
    }

    #[test]
    fn the_smaller_of_two_rings_joins_the_larger_one() {
        let large = ring("b", &[State::Active; 3], &["a"]);
        let small = ring("a", &[State::Active; 2], &["a"]);
        assert!(outranks(&large, &small) && !outranks(&small, &large));
        let equal = ring("c", &[State::Active; 3], &["a"]);
        assert!(outranks(&large, &equal) && !outranks(&equal, &large));
        assert!(!outranks(&large, &large));
    }
}
