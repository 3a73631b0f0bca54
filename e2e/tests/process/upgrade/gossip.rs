//! The upgrade and the rollback of nodes that use gossip.
//!
//! Guarantees: P1, P3.

use groupcache_e2e::node::Discovery;

use crate::upgrade::{run, upgrade_and_roll_back};

/// Catches: a gossip message or a state file that one of the two releases cannot read.
#[test]
fn nodes_that_use_gossip_are_upgraded_and_rolled_back() {
    run("upgrade_gossip", |name| upgrade_and_roll_back(name, Discovery::Gossip));
}
