//! The linearizability check for ten minutes in full groups: some evict all the time, and others forbid it.
//!
//! Guarantee: P9.

use groupcache_e2e::key_value::{Copies, Fullness, Group};

use crate::linearizable::long::{run_with_gossip, run_with_static_list};

const GROUPS: [Group; 5] = [
    Group { name: "one-evicting", copies: Copies::One, fullness: Fullness::Evicting },
    Group { name: "two-evicting", copies: Copies::Two, fullness: Fullness::Evicting },
    Group { name: "all-evicting", copies: Copies::All, fullness: Fullness::Evicting },
    Group { name: "two-refusing", copies: Copies::Two, fullness: Fullness::Refusing },
    Group { name: "all-refusing", copies: Copies::All, fullness: Fullness::Refusing },
];

/// Catches: a copy that outlives the eviction of its entry; a refused write that has an effect; an entry that is
/// dropped although its group forbids eviction.
#[test]
fn histories_of_full_groups_are_linearizable_with_a_static_member_list() {
    run_with_static_list("linearizable_full_static", &GROUPS);
}

/// Catches: the same while the ring changes.
#[test]
fn histories_of_full_groups_are_linearizable_with_gossip() {
    run_with_gossip("linearizable_full_gossip", &GROUPS);
}
