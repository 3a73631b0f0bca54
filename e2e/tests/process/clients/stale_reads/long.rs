//! The check for stale reads from near caches for ten minutes, also with pauses, gossip and scaling.
//!
//! Guarantee: P13.

use std::time::Duration;

use groupcache_e2e::contract::STALE_READS;
use groupcache_e2e::fault::Fault;
use groupcache_e2e::node::Discovery;

use crate::clients::stale_reads::{BASIC, Disruption, LONG, run};

/// Shorter than a lease.
const BRIEF: Duration = Duration::from_millis(700);
/// Long enough for gossip to remove a node, and for connections to time out.
const VERY_LONG: Duration = Duration::from_secs(10);

#[test]
fn near_caches_return_no_removed_value_for_ten_minutes() {
    let mut disruptions = vec![
        Disruption::Scale,
        Disruption::Node(Fault::Pause(LONG)),
        Disruption::PauseClients(LONG),
        Disruption::Node(Fault::Stop(Duration::ZERO)),
        Disruption::CutClients(BRIEF),
        Disruption::Node(Fault::Cut(VERY_LONG)),
        Disruption::PauseClients(BRIEF),
        Disruption::Node(Fault::Kill(LONG)),
        Disruption::CutClients(VERY_LONG),
        Disruption::Node(Fault::InboundCut(LONG)),
    ];
    disruptions.extend(BASIC);
    run(
        "clients_stale_reads_long",
        STALE_READS.supported(),
        4,
        Discovery::Gossip,
        &disruptions,
        Duration::from_secs(600),
    );
}
