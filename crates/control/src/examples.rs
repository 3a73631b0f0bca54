//! A ring of two nodes for tests.

use groupcache_proto::cluster::Configuration;
use groupcache_ring::{Member, Snapshot, State, Version};

use crate::ledger::Ledger;

/// The version of the ring.
pub(crate) const V: Version = Version::new(1, 7);

/// The nodes `a` and `b` in these states; `a` is the voter.
pub(crate) fn ledger(states: [State; 2], settled: Version) -> Ledger {
    let member = |(name, state): (&str, State)| Member {
        state,
        pod_uid: name.to_owned(),
        ..Member::active(name, format!("{name}:8081"))
    };
    let members = ["a", "b"].into_iter().zip(states).map(member).collect();
    let snapshot = Snapshot::new("uid", V, settled, vec!["a".to_owned()], members);
    Ledger::new(snapshot.expect("a valid snapshot"), Configuration::default())
}
