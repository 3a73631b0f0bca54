//! A ring with Go processes: the expected ring hash, and the promises that do not hold.

use groupcache_control::configuration::{fleet, settings};
use groupcache_ring::Placement;

use super::*;

#[test]
fn a_ring_with_go_processes_has_another_hash_and_reports_broken_promises() {
    let peers = r#"{"goPeers": {"library": "Mailgun", "processes": ["http://go:1"]}}"#;
    let shared = |w: &mut World| {
        w.configuration.settings = peers.to_owned();
        let in_force = settings(&w.configuration).expect("sound");
        let fleet = fleet(&in_force);
        let ring_hash = Placement::new(&w.members, fleet.as_ref()).hash();
        w.reports.values_mut().for_each(|r| r.applied.as_mut().expect("reached").ring_hash = ring_hash);
    };
    let condition = |world: &World, type_: &str| {
        let conditions = world.status().conditions;
        let found = conditions.into_iter().find(|condition| condition.type_ == type_);
        found.map(|condition| (condition.reason, condition.message))
    };
    let world = World::healthy().with(shared);
    assert_eq!(condition(&world, RING_CONVERGED).expect("there").0, "Converged");
    let (reason, message) = condition(&world, "PromisesHold").expect("there");
    assert!(reason == "GoPeers" && message.contains("P1 to P4"), "{reason}: {message}");
    assert_eq!(condition(&World::healthy(), "PromisesHold"), None);
    // The nodes report a ring without the Go processes.
    let behind = World::healthy().with(|w| w.configuration.settings = peers.to_owned());
    assert_eq!(condition(&behind, RING_CONVERGED).expect("there").0, "RingsDiffer");
}
