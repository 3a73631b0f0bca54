//! The check for stale reads from near caches while the nodes are rolled back to the previous release, and upgraded.
//!
//! Guarantee: P13.

use std::time::Duration;

use groupcache_e2e::contract::RELEASES;
use groupcache_e2e::fault::Fault;
use groupcache_e2e::node::Discovery;

use crate::clients::stale_reads::{Disruption, LONG, run};

const ROLL_BACK: Disruption = Disruption::Replace("PREVIOUS_RELEASE_NODE");
const UPGRADE: Disruption = Disruption::Replace("GROUPCACHE_NODE");
const PAUSE: Disruption = Disruption::Node(Fault::Pause(LONG));

/// Catches: a client that does not work with nodes of the previous release; a lease or a proof that one of the two
/// releases misunderstands, so that a client or a node resumes with removed values.
#[test]
fn near_caches_return_no_removed_value_through_a_rollback_and_an_upgrade() {
    // Each column is a node. The last one is paused first, while both of the others are older.
    let rounds = [
        [ROLL_BACK, ROLL_BACK, PAUSE],
        [Disruption::CutClients(LONG), Disruption::KillClients, ROLL_BACK],
        [UPGRADE, UPGRADE, UPGRADE],
    ];
    run(
        "clients_stale_reads_releases",
        RELEASES.selected(),
        3,
        Discovery::List,
        &rounds.concat(),
        Duration::ZERO,
    );
}
