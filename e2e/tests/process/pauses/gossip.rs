//! Nodes keep their entries although gossip removes them from the membership meanwhile.
//!
//! Guarantee: P14.

use std::time::Duration;

use crate::pauses::{Fault, NODES, run};

/// Catches: a node that drops its entries, or misses Removes, while it is outside the membership.
#[test]
fn nodes_that_gossip_has_declared_down_keep_their_entries() {
    let faults = &[(Fault::Pause, 1), (Fault::Pause, 2), (Fault::Pause, NODES), (Fault::Partition, 1)];
    run("pauses_gossip", Duration::from_secs(5), true, faults).unwrap();
}
