//! Partitioned nodes keep their entries, with the default staleness bound.
//!
//! Guarantee: P14.

use std::time::Duration;

use crate::pauses::{Fault, NODES, run};

/// Catches: the same with the default staleness bound, and connections that have lost packets.
#[test]
fn partitioned_nodes_keep_the_entries_that_were_not_removed() {
    let faults = &[(Fault::Partition, 1), (Fault::Partition, 2), (Fault::Partition, NODES)];
    run("pauses_partitions", Duration::from_secs(5), false, faults).unwrap();
}
