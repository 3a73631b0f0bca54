//! The ring by which a cluster places its keys: its own, or one that it shares with Go processes.

use crate::continuum::Continuum;
use crate::fleet::SharedRing;
use crate::member::{Member, State};
use crate::rendezvous::Ring;

/// Ranks the owners of keys. Owners are indexes into the list of members, followed by the Go processes.
#[derive(Clone, Debug)]
pub enum Placement {
    /// The cluster's own ring.
    Own(Ring),
    /// The ring of a Go library, and the number of members that come before the Go processes.
    Shared(Continuum, usize),
}

impl Placement {
    /// The ring of the Active members, and of the Go processes if there is a fleet.
    #[must_use]
    pub fn new(members: &[Member], fleet: Option<&SharedRing>) -> Self {
        let Some(fleet) = fleet else { return Placement::Own(Ring::new(members)) };
        let go_processes = fleet.go_processes(members);
        let all = members.iter().chain(&go_processes).enumerate();
        let active = all.filter(|(_, member)| member.state == State::Active);
        let peers = active.map(|(index, member)| (fleet.hashed_text(member), index)).collect();
        Placement::Shared(Continuum::new(fleet.library, peers), members.len())
    }

    /// The index of the key's owner; `None` if there is none.
    #[must_use]
    pub fn owner(&self, key: &[u8]) -> Option<usize> {
        match self {
            Placement::Own(ring) => ring.owner(key),
            Placement::Shared(ring, _) => ring.owner(key),
        }
    }

    /// The indexes of the key's first `count` owners, best first.
    ///
    /// Go processes are only ranked as the first owner. A Go process forwards a key that it does not own to the owner,
    /// so it cannot stand in for an owner that does not answer.
    #[must_use]
    pub fn ranked(&self, key: &[u8], count: usize) -> Vec<usize> {
        match self {
            Placement::Own(ring) => ring.ranked(key, count),
            Placement::Shared(ring, nodes) => {
                let all = ring.ranked(key).into_iter().enumerate();
                all.filter(|(rank, index)| *rank == 0 || index < nodes)
                    .map(|(_, index)| index)
                    .take(count)
                    .collect()
            }
        }
    }

    /// A hash of the owners, with the meaning of [`Ring::hash`].
    #[must_use]
    pub fn hash(&self) -> u64 {
        match self {
            Placement::Own(ring) => ring.hash(),
            Placement::Shared(ring, _) => ring.hash(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::continuum::Library;

    fn nodes() -> Vec<Member> {
        (1..=3).map(|n| Member::active(format!("n{n}"), format!("10.0.0.{n}:8081"))).collect()
    }

    fn fleet() -> SharedRing {
        let processes = (4..=6).map(|n| format!("http://10.0.0.{n}:8080")).collect();
        SharedRing { library: Library::Mailgun, node_url: "http://{host}:8080".to_owned(), processes }
    }

    #[test]
    fn go_processes_own_keys_and_only_nodes_are_second_owners() {
        let placement = Placement::new(&nodes(), Some(&fleet()));
        let mut owned = [0; 6];
        for n in 0..1_000 {
            let key = format!("key-{n}-{n}");
            let ranked = placement.ranked(key.as_bytes(), 9);
            assert_eq!(ranked.first().copied(), placement.owner(key.as_bytes()));
            assert!(ranked.iter().skip(1).all(|index| *index < 3), "{ranked:?}");
            assert_eq!(ranked.len(), if ranked[0] < 3 { 3 } else { 4 });
            owned[ranked[0]] += 1;
        }
        assert!(owned.iter().all(|owned| *owned > 0), "{owned:?}");
    }

    #[test]
    fn a_node_that_takes_over_the_address_of_a_go_process_takes_over_its_keys() {
        let before = Placement::new(&nodes(), Some(&fleet()));
        let mut more = nodes();
        more.push(Member::active("n4", "10.0.0.4:8081"));
        let after = Placement::new(&more, Some(&fleet()));
        assert!((0..1_000).all(|n: u32| before.owner(&n.to_le_bytes()) == after.owner(&n.to_le_bytes())));
        assert_eq!(before.hash(), after.hash());
    }

    #[test]
    fn without_a_fleet_the_cluster_uses_its_own_ring() {
        let placement = Placement::new(&nodes(), None);
        let ring = Ring::new(&nodes());
        assert_eq!((placement.hash(), placement.ranked(b"k", 3)), (ring.hash(), ring.ranked(b"k", 3)));
        assert_ne!(placement.hash(), Placement::new(&nodes(), Some(&fleet())).hash());
    }
}
