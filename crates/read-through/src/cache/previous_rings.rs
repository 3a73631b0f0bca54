//! Tracks previous rings, to find the members that may still cache keys that this node now owns.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::view::View;
use groupcache_ring::{Member, Placement, State};
use groupcache_store::value::Key;
use parking_lot::RwLock;
use tokio::time::Instant;

/// How long a previous ring is remembered at least. Keys in use were requested again by then.
pub(crate) const PREVIOUS_RING_LIFETIME: Duration = Duration::from_secs(60);

/// How long it is remembered after each step of a handoff: longer than the wait for the next one.
const PROLONGATION: Duration = Duration::from_secs(30);

/// How many previous rings are remembered: replacing a pod changes the ring twice.
const MAX_PREVIOUS_RINGS: usize = 2;

/// The previous rings, the latest one first. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct PreviousRings(Arc<[PreviousRing]>);

#[derive(Clone)]
struct PreviousRing {
    ring: Placement,
    members: Arc<[Member]>,
    /// When the ring is forgotten.
    until: Arc<RwLock<Instant>>,
}

impl PreviousRing {
    fn is_active(&self, now: Instant) -> bool {
        now < *self.until.read()
    }

    /// `None` also for a Go process, which is not among the members and does not answer peeks.
    fn owner(&self, key: &[u8]) -> Option<&Member> {
        self.members.get(self.ring.owner(key)?)
    }
}

impl PreviousRings {
    /// The previous rings after `view` comes into force; `None` if the ring does not change, so that no key moves.
    ///
    /// A process that has just started knows no earlier ring. It uses the newest different membership that the snapshot
    /// names.
    pub(crate) fn after_adopting(&self, before: Option<&View>, view: &View, now: Instant) -> Option<Self> {
        let other = |ring: Placement, members: &[Member]| {
            (ring.hash() != view.ring_hash()).then(|| (ring, Arc::from(members)))
        };
        let (ring, members) = match before {
            Some(before) => other(before.ring().clone(), before.snapshot().members()),
            None => {
                let mut previous_memberships = view.unsettled().iter().rev();
                previous_memberships
                    .find_map(|previous| other(view.ring_of(&previous.members), &previous.members))
            }
        }?;
        let until = Arc::new(RwLock::new(after(now, PREVIOUS_RING_LIFETIME)));
        let latest = PreviousRing { ring, members, until };
        let still = self.0.iter().filter(|former| former.is_active(now)).cloned();
        Some(PreviousRings([latest].into_iter().chain(still).take(MAX_PREVIOUS_RINGS).collect()))
    }

    /// True if a previous ring is still remembered.
    pub(crate) fn any_active(&self, now: Instant) -> bool {
        self.0.iter().any(|former| former.is_active(now))
    }

    /// The key's previous owners, without this node, with their present addresses; the latest one first.
    pub(crate) fn owners(&self, key: &Key, view: &View, now: Instant) -> Vec<Member> {
        let mut owners: Vec<Member> = Vec::new();
        for former in self.0.iter().filter(|former| former.is_active(now)) {
            let Some(Member { name, .. }) = former.owner(key.as_bytes()) else { continue };
            if owners.iter().all(|owner| owner.name != *name) {
                owners.extend(donor(name, view).cloned());
            }
        }
        owners
    }

    /// Keeps the rings for a while longer, because a handoff is still running.
    pub(crate) fn prolong(&self, now: Instant) {
        for former in self.0.iter().filter(|former| former.is_active(now)) {
            let mut until = former.until.write();
            *until = after(now, PROLONGATION).max(*until);
        }
    }

    /// True if this member owned the key just before the current ring.
    pub(crate) fn was_last_owner(&self, name: &str, key: &[u8]) -> bool {
        self.0.first().and_then(|former| former.owner(key)).is_some_and(|owner| owner.name == name)
    }

    /// The names of the members from which keys may have moved to this node with the current ring.
    pub(crate) fn donors(&self, view: &View) -> Vec<String> {
        let Some(former) = self.0.first() else { return Vec::new() };
        // Rendezvous hashing moves no key between two members that are owners in both rings.
        let is_rendezvous = matches!((&former.ring, view.ring()), (Placement::Own(_), Placement::Own(_)));
        let stays = |member: &Member| {
            member.state == State::Active
                && view.snapshot().member(&member.name).is_some_and(|now| now.state == State::Active)
        };
        let gains_from_all =
            !is_rendezvous || !former.members.iter().any(|it| it.name == view.me() && stays(it));
        let members = former.members.iter().filter(|member| member.state != State::Joining);
        let losing = members.filter(|member| gains_from_all || !stays(member));
        losing.filter_map(|member| Some(donor(&member.name, view)?.name.clone())).collect()
    }
}

/// The member of that name, unless it is this node or has nothing yet, because it is joining.
pub(crate) fn donor<'a>(name: &str, view: &'a View) -> Option<&'a Member> {
    let member = view.member(name).filter(|_| name != view.me())?;
    (member.state != State::Joining).then_some(member)
}

#[cfg(test)]
mod tests {
    use groupcache_ring::{PreviousMembership, Ring, Snapshot, Version};

    use super::*;

    fn members(states: &[(&str, State)]) -> Vec<Member> {
        let member = |(name, state): &(&str, State)| Member {
            state: *state,
            ..Member::active(*name, format!("{name}:1"))
        };
        states.iter().map(member).collect()
    }

    fn view(sequence: u64, states: &[(&str, State)], previous_memberships: Vec<PreviousMembership>) -> View {
        let version = Version::new(1, sequence);
        let settled = previous_memberships.first().map_or(version, |previous| previous.version);
        let snapshot = Snapshot::new("u", version, settled, Vec::new(), members(states)).unwrap();
        View::new("a", Arc::new(snapshot.with_previous(previous_memberships).unwrap()))
    }

    const A: (&str, State) = ("a", State::Active);
    const B: (&str, State) = ("b", State::Active);
    const C: (&str, State) = ("c", State::Active);

    fn names(members: &[Member]) -> Vec<&str> {
        members.iter().map(|member| &*member.name).collect()
    }

    #[test]
    fn a_replaced_ring_is_remembered_for_a_minute() {
        let now = Instant::now();
        let one = view(1, &[B], vec![]);
        let same = view(2, &[B], vec![]);
        let two = view(3, &[A], vec![]);
        let none = PreviousRings::default();
        assert!(none.after_adopting(Some(&one), &same, now).is_none());
        assert!(none.after_adopting(None, &one, now).is_none());
        let rings =
            none.after_adopting(Some(&same), &view(4, &[A, ("b", State::Draining)], vec![]), now).unwrap();
        let key = Key::new("k", 9).unwrap();
        let leaves = view(4, &[A, ("b", State::Draining)], vec![]);
        assert_eq!(names(&rings.owners(&key, &leaves, now)), ["b"]);
        assert_eq!(names(&rings.owners(&key, &two, now)), [] as [&str; 0], "nobody knows it any more");
        assert_eq!(names(&rings.owners(&key, &leaves, now + PREVIOUS_RING_LIFETIME)), [] as [&str; 0]);
    }

    #[test]
    fn two_rings_are_remembered_and_this_node_is_left_out() {
        let now = Instant::now();
        let views = [
            view(1, &[B, ("c", State::Draining)], vec![]),
            view(2, &[A, ("b", State::Draining), C], vec![]),
            view(3, &[A, ("b", State::Draining), ("c", State::Draining)], vec![]),
        ];
        let rings = PreviousRings::default().after_adopting(Some(&views[0]), &views[1], now).unwrap();
        let rings = rings.after_adopting(Some(&views[1]), &views[2], now).unwrap();
        let ring = Ring::new(views[1].snapshot().members());
        for n in 0..50 {
            let key = Key::new(format!("{n}"), 9).unwrap();
            let owners = rings.owners(&key, &views[2], now);
            let was_mine = ring.owner(key.as_bytes()) == Some(0);
            assert_eq!(names(&owners), if was_mine { vec!["b"] } else { vec!["c", "b"] });
        }
        assert_eq!(rings.0.len(), MAX_PREVIOUS_RINGS);
        assert_eq!(rings.donors(&views[2]), ["b", "c"]);
    }

    #[test]
    fn a_new_process_uses_the_newest_different_ring_of_the_snapshot() {
        let previous = |sequence, states: &[(&str, State)]| PreviousMembership {
            version: Version::new(1, sequence),
            voters: Vec::new(),
            members: members(states),
        };
        let previous_memberships = vec![previous(1, &[B]), previous(2, &[B, C]), previous(3, &[A, B, C])];
        let view = view(4, &[A, B, C, ("d", State::Joining)], previous_memberships);
        let rings = PreviousRings::default().after_adopting(None, &view, Instant::now()).unwrap();
        assert_eq!(rings.0.len(), 1);
        assert_eq!(rings.donors(&view), ["b", "c"]);
    }

    #[test]
    fn a_new_owner_asks_all_members_but_the_joining_ones() {
        let now = Instant::now();
        let before = view(1, &[B, C, ("d", State::Joining), ("e", State::Active)], vec![]);
        let after =
            view(2, &[A, B, ("c", State::Draining), ("d", State::Active), ("e", State::Joining)], vec![]);
        let rings = PreviousRings::default().after_adopting(Some(&before), &after, now).unwrap();
        assert_eq!(rings.donors(&after), ["b", "c"]);
    }

    #[test]
    fn an_owner_that_stays_asks_only_the_members_that_leave() {
        let before = view(1, &[A, B, C], vec![]);
        let after = view(2, &[A, B, ("c", State::Draining)], vec![]);
        let rings = PreviousRings::default().after_adopting(Some(&before), &after, Instant::now()).unwrap();
        assert_eq!(rings.donors(&after), ["c"]);
    }
}
