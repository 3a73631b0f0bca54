//! The checker distinguishes nodes that may serve stale copies from those that may not.

use std::sync::Arc;

use groupcache_ring::{Member, Snapshot, Version};
use groupcache_sim::messages::delivery::Delivery;
use groupcache_sim::messages::exemption::Exemption;
use groupcache_sim::messages::host::Host;
use groupcache_sim::network::Pod;
use groupcache_sim::plan::Plan;
use groupcache_sim::shared::Shared;
use parking_lot::Mutex;

/// A membership of two nodes with one voter.
fn membership(voter: &str, sequence: u64) -> Arc<Snapshot> {
    let version = Version::new(1, sequence);
    let members = ["n0", "n1"].map(|name| Member::active(name, format!("{name}:1"))).to_vec();
    Arc::new(Snapshot::new("uid", version, version, vec![voter.into()], members).expect("a membership"))
}

/// Fails if every node without a lease is exempt.
#[test]
fn only_a_node_whose_lease_has_expired_may_serve_stale_copies() {
    let plan = Plan { serve_stale: true, ..Plan::of(1) };
    let shared = Shared::new(plan, false);
    let mut host = Host::new(0, 0, 0);
    let pod = Pod::new(0, 0);
    *pod.disk.lock() = Some(membership("n0", 1));
    host.start(&shared, &Arc::new(Mutex::new(Delivery::new(&shared))), &pod);
    let serves = |host: &Host| host.with_node(|node| node.groups.leases().serves(node.clock.now())).unwrap();
    let may_be_stale = |host: &Host| host.with_node(|node| Exemption::at_call(node).applies(node)).unwrap();
    // A new voter initially renews no lease, not even its own.
    while !serves(&host) {
        assert!(!may_be_stale(&host));
        shared.advance();
        host.tick();
    }
    assert!(!may_be_stale(&host));
    // The new voter never answers.
    host.with_node(|node| node.adopt(&membership("n1", 2)));
    let adopted = shared.now();
    while !may_be_stale(&host) {
        assert!(!serves(&host) && shared.now() <= adopted + shared.plan.bound);
        shared.advance();
        host.tick();
    }
    assert!(shared.now() > adopted + shared.plan.bound / 2, "it waits for a lease");
}
