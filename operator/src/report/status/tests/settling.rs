//! Tests the RingConverged condition while previous memberships are still in effect.

use super::*;

#[test]
fn the_ring_has_not_converged_while_a_previous_membership_is_in_effect() {
    let waits = |w: &mut World| {
        w.settled = Version::new(1, 1);
        w.previous_memberships = 2;
        w.waits = Some(Wait::Adoption { version: Version::new(1, 2), by: vec!["c-9".into()] });
    };
    let world = World::healthy().with(waits);
    assert_eq!(world.differs(), ["RingConverged=False/Settling"]);
    assert_eq!(
        world.message(RING_CONVERGED),
        "nodes may still be acting on a membership older than 2.4: waiting for c-9 to adopt 1.2"
    );
    let membership = world.status().membership.expect("a membership");
    assert_eq!((membership.settled.as_deref(), membership.priors), (Some("1.1"), 2));

    let joins = World::healthy().with(waits).with(|w| {
        w.members[2].state = State::Joining;
        let ring_hash = Ring::new(&w.members).hash();
        w.reports.values_mut().for_each(|r| r.applied.as_mut().expect("reached").ring_hash = ring_hash);
    });
    assert_eq!(joins.message(RING_CONVERGED), "c-2 will own keys soon: waiting for c-9 to adopt 1.2");

    let blocked = World::healthy().with(waits).with(|w| w.previous_memberships = 16);
    assert!(
        blocked
            .message(RING_CONVERGED)
            .ends_with("; membership changes are blocked until one of 16 previous memberships has settled")
    );
}

#[test]
fn a_leaving_node_does_not_delay_convergence() {
    let world = World::healthy().with(|w| {
        w.endpoints[2].terminating = true;
        w.members[2].state = State::Draining;
        w.report("c-2").unreachable = Some("gone".into());
        let ring_hash = Ring::new(&w.members).hash();
        for uid in ["c-0", "c-1"] {
            w.report(uid).applied.as_mut().expect("reached").ring_hash = ring_hash;
        }
    });
    assert_eq!(world.differs(), ["Progressing=True/RingChanging"]);
}
