//! A member that lost its keys, and cannot be ready without them.

use super::*;
use crate::roster::grace_period::RETRY_PAUSE;

const WITH_KEYS: &str = "a=Active b=Active c=Active";
const WITHOUT_KEYS: &str = "a=Active b=Active c=Joining";

fn unready() -> [Endpoint; 3] {
    [endpoint("a"), endpoint("b"), endpoint("c").not_serving()]
}

/// A ring in which `c` has just lost its keys and waits for its entries.
fn demoted() -> World {
    let mut world = World::active(&["a", "b", "c"]);
    report(&mut world).taking_over = true;
    world.step(&unready());
    assert_eq!(world.after(GRACE_PERIOD).step(&unready()), WITHOUT_KEYS);
    world.settle();
    world
}

fn report(world: &mut World) -> &mut Report {
    world.reports.get_mut("c-uid").expect("a report")
}

#[tokio::test]
async fn a_node_that_waits_for_its_entries_gets_its_keys_back_once_it_responds() {
    let mut world = demoted();
    report(&mut world).unreachable = Some("refused".into());
    assert_eq!(world.after(GRACE_PERIOD * 10).step(&unready()), WITHOUT_KEYS);
    report(&mut world).unreachable = None;
    assert_eq!(world.step(&unready()), WITH_KEYS);
}

/// Catches: a copy that is always interrupted, and a broken node that never loses its keys.
#[tokio::test]
async fn each_attempt_to_copy_has_twice_as_long_and_a_pause_follows() {
    let mut world = demoted();
    assert_eq!(world.step(&unready()), WITH_KEYS);
    for limit in [GRACE_PERIOD * 2, GRACE_PERIOD * 4] {
        assert_eq!(world.step(&unready()), WITH_KEYS);
        assert_eq!(world.last.recheck_after, Some(limit));
        assert_eq!(world.after(limit).step(&unready()), WITHOUT_KEYS);
        assert_eq!(world.step(&unready()), WITHOUT_KEYS);
        assert_eq!(world.last.recheck_after, Some(RETRY_PAUSE));
        assert_eq!(world.after(RETRY_PAUSE).step(&unready()), WITH_KEYS);
    }
    world.step(&["a", "b", "c"].map(endpoint));
    world.step(&unready());
    assert_eq!(world.last.recheck_after, Some(GRACE_PERIOD), "it was ready meanwhile");
}

/// Catches: a node that loses its entries again and again while its kubelet is down.
#[tokio::test]
async fn a_node_that_has_copied_its_entries_keeps_them_while_it_responds() {
    let mut world = demoted();
    assert_eq!(world.step(&unready()), WITH_KEYS);
    report(&mut world).taking_over = false;
    world.step(&unready());
    assert_eq!(world.after(GRACE_PERIOD * 100).step(&unready()), WITH_KEYS);
    report(&mut world).unreachable = Some("refused".into());
    assert_eq!(world.step(&unready()), WITH_KEYS);
    assert_eq!(world.after(GRACE_PERIOD).step(&unready()), WITHOUT_KEYS);
}
