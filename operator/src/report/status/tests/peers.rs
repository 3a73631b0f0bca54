//! Tests the conditions about nodes that do not reach each other.

use groupcache_control::peer_check::{Fault, Health};
use groupcache_crds::management::ManagementState;

use super::*;
use crate::report::conditions::READY;

fn unreached(from: &str, to: &[&str]) -> Fault {
    let to = to.iter().map(|name| (*name).to_owned()).collect();
    Fault::Unreached { from: from.into(), to, error: "c-0 at 10.0.0.1:8081: timed out".into() }
}

fn is_ready(world: &World) -> bool {
    conditions(&world.status()).contains(&"Ready=True/Complete".to_owned())
}

#[test]
fn a_held_pod_is_named_with_the_port_the_error_and_the_annotation() {
    let world = World::healthy().with(|w| {
        w.peers.health = Health::Failed(vec![unreached("c-0", &["c-2"]), unreached("c-2", &["c-0", "c-1"])]);
        w.statefulset.status.get_or_insert_default().update_revision = Some("c-5d9f".into());
        w.peers.held.insert("c-2".into());
        w.pods[2].ready = false;
        w.pods[2].stuck = true;
    });

    assert_eq!(world.differs(), ["Progressing=False/Stalled", "Degraded=True/PeersUnreachable"]);
    let message = world.message(READY);
    for part in [
        "waiting to admit c-2: c-2 has not reached c-0, c-1 on port 8081",
        "NetworkPolicies",
        "groupcache.dev/skipPeerCheck=c-5d9f",
        "10.0.0.1:8081: timed out",
    ] {
        assert!(message.contains(part), "{message}");
    }
}

/// Catches: a cache that caches nothing and is Ready, because all of its pods are.
#[test]
fn a_cluster_with_a_lasting_fault_is_not_ready_even_while_it_is_paused() {
    for state in [ManagementState::Managed, ManagementState::Paused] {
        let mut world = World::healthy().with(|w| w.cluster.spec.management_state = state);
        world.cluster.status = Some(world.status());
        world.peers.health = Health::Failed(vec![Fault::NoLease("c-0".into()), Fault::NoLease("c-1".into())]);

        assert!(!is_ready(&world));
        assert!(world.message(READY).contains("c-0, c-1 cannot cache without a read lease"));
        assert!(!world.message(READY).contains("skipPeerCheck"), "no pod is held");
    }
}

/// Catches: a first install that is Ready until its fault has lasted; a condition that flaps in each failover.
#[test]
fn a_new_fault_delays_ready_but_does_not_end_it() {
    let pending = |w: &mut World| w.peers.health = Health::Pending(vec![unreached("c-1", &["c-0"])]);
    let starting = World::healthy().with(pending);
    assert_eq!(starting.differs(), ["Progressing=True/WaitingForPods"]);
    assert!(!is_ready(&starting));

    let running = World::healthy().with(|w| w.cluster.status = Some(w.status())).with(pending);
    assert_eq!(running.differs(), [""; 0]);
    assert!(is_ready(&running));
}

#[test]
fn the_remedy_fits_into_the_message_of_a_large_cluster() {
    let names: Vec<String> = (0..256).map(|n| format!("a-cache-with-a-rather-long-name-{n}")).collect();
    let all: Vec<&str> = names.iter().map(String::as_str).collect();
    let faults = all.iter().map(|name| unreached(name, &all)).collect();
    let world = World::healthy().with(|w| w.peers.health = Health::Failed(faults));

    let message = world.message(READY);
    assert!(message.contains("(and 253 more)") && message.ends_with("timed out"), "{message}");
}

/// Catches: a first install without the operator's egress, whose conditions only count pods.
#[test]
fn a_pod_that_waits_for_the_operator_is_named_with_the_port() {
    let world = World::healthy().with(|w| {
        for (pod, endpoint) in w.pods.iter_mut().zip(&mut w.endpoints) {
            pod.ready = false;
            pod.stuck = true;
            endpoint.serving = false;
        }
        w.report("c-0").unreachable = Some("timed out".into());
    });

    for type_ in [READY, DEGRADED] {
        let message = world.message(type_);
        assert!(
            message.contains("if c-0 is running, check that the operator may connect to its port 8081"),
            "{message}"
        );
    }
}
