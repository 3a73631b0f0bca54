//! The linearizability check for ten minutes, also with gossip, a broken link, restarts and scaling.
//!
//! Guarantees: P3, P9.

use std::time::Duration;

use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::{Group, Setup};
use groupcache_e2e::node::Discovery;

use crate::linearizable::{BASIC, BOUND, Disruption, LONG, run};

const DURATION: Duration = Duration::from_secs(300);
/// Long enough for gossip to remove the node.
const VERY_LONG: Duration = Duration::from_secs(10);

pub(super) fn run_with_static_list(name: &'static str, groups: &'static [Group]) {
    let setup = Setup { nodes: 3, discovery: Discovery::List, bound: BOUND };
    let mut disruptions =
        vec![Disruption::Fault(Fault::BrokenLink(LONG)), Disruption::Fault(Fault::Stop(Duration::ZERO))];
    disruptions.extend(BASIC);
    run(name, setup, groups, disruptions, DURATION);
}

pub(super) fn run_with_gossip(name: &'static str, groups: &'static [Group]) {
    let setup = Setup { nodes: 4, discovery: Discovery::Gossip, bound: BOUND };
    let mut disruptions = vec![
        // The first fault hits the leader, which is also the seed.
        Disruption::Outage(Fault::Kill(VERY_LONG)),
        Disruption::Scale,
        Disruption::Outage(Fault::Cut(VERY_LONG)),
        Disruption::Fault(Fault::BrokenLink(VERY_LONG)),
        Disruption::Fault(Fault::Stop(Duration::ZERO)),
        Disruption::Fault(Fault::Pause(VERY_LONG)),
    ];
    disruptions.extend(BASIC);
    run(name, setup, groups, disruptions, DURATION);
}

#[test]
fn histories_are_linearizable_for_five_minutes_with_a_static_member_list() {
    run_with_static_list("linearizable_long_static", &Group::WITH_FREE_MEMORY);
}

/// Catches: the same while the ring changes, and deleted keys that come back with a node that gossip had removed.
#[test]
fn histories_are_linearizable_for_five_minutes_with_gossip() {
    run_with_gossip("linearizable_long_gossip", &Group::WITH_FREE_MEMORY);
}
