//! Tests the conditions that kstatus-based tools wait for.

use super::*;
use crate::report::conditions::{READY, RECONCILING, STALLED};

/// How kstatus, the library that Helm and Flux use, classifies an object with this generation and status.
fn kstatus(generation: i64, status: &CacheClusterStatus) -> &'static str {
    let is = |type_: &str, value: &str| {
        status.conditions.iter().any(|condition| condition.type_ == type_ && condition.status == value)
    };
    match status.observed_generation {
        // A status without the field counts as up to date.
        Some(observed) if observed != generation => "InProgress",
        _ if is(RECONCILING, "True") => "InProgress",
        _ if is(STALLED, "True") => "Failed",
        _ if is(READY, "False") || is(READY, "Unknown") => "InProgress",
        _ => "Current",
    }
}

/// Catches: tools that consider a cluster ready too early; a transient failure that makes them give up.
#[test]
fn tools_see_when_a_cluster_matches_its_spec() {
    let no_image = |w: &mut World| {
        w.pods[2].ready = false;
        w.pods[2].problem = Some(Problem { reason: IMAGE_PULL_FAILED, text: "ErrImagePull".into() });
    };
    let after = |minutes: i64| {
        move |w: &mut World| {
            w.cluster.status = Some(World::healthy().with(no_image).status());
            w.now += jiff::SignedDuration::from_mins(minutes);
        }
    };
    let zero = |w: &mut World| {
        w.cluster.spec.replicas = 0;
        (w.pods, w.endpoints, w.members) = Default::default();
    };
    let paused = |w: &mut World| {
        w.cluster.spec.management_state = groupcache_crds::management::ManagementState::Paused;
    };
    let table = [
        ("nothing is missing", World::healthy(), "Current"),
        ("no nodes are wanted", World::healthy().with(zero), "Current"),
        ("it is paused", World::healthy().with(paused), "Current"),
        (
            "it is paused, and its spec has changed",
            World::healthy().with(paused).with(|w| w.deferred = Some(Deferral::Paused)),
            "InProgress",
        ),
        ("pods have the old template", World::healthy().with(|w| w.outdated = 1), "InProgress"),
        ("a node lacks the groups", World::healthy().with(|w| w.report("c-1").applied = None), "InProgress"),
        (
            "a Secret is missing",
            World::healthy().with(|w| w.pending = vec!["no Secret".into()]),
            "InProgress",
        ),
        ("an image is missing", World::healthy().with(no_image), "InProgress"),
        ("an image is missing for 9 minutes", World::healthy().with(no_image).with(after(9)), "InProgress"),
        ("an image is missing for 10 minutes", World::healthy().with(no_image).with(after(10)), "Failed"),
        ("it was there after 10 minutes", World::healthy().with(after(10)), "Current"),
        ("the spec cannot work", World::healthy().with(|w| w.spec_errors = vec!["no".into()]), "Failed"),
    ];
    for (name, world, expected) in table {
        assert_eq!(kstatus(7, &world.status()), expected, "{name}");
        assert_eq!(kstatus(8, &world.status()), "InProgress", "{name}, and the spec has changed since");
    }
    let world = World::healthy().with(no_image);
    assert_eq!(world.message(READY), "Progressing: c-2 ErrImagePull");
}

/// Catches: a cluster that cannot be created and counts as ready because of its earlier status.
#[test]
fn a_cluster_without_a_ledger_is_not_ready() {
    let mut world = World::healthy();
    let problem = [Problem { reason: NAME_TAKEN, text: "ConfigMap c-ledger already exists".to_owned() }];
    world.cluster.status = Some(world.status());
    let status = without_ledger(&world.cluster, &problem, world.now);
    assert_eq!(kstatus(7, &status), "InProgress");
    world.cluster.status = Some(status);
    world.now += jiff::SignedDuration::from_mins(10);
    assert_eq!(kstatus(7, &without_ledger(&world.cluster, &problem, world.now)), "Failed");
    assert_eq!(kstatus(7, &world.status()), "Current");
}

/// Catches: `helm upgrade --wait` that fails at once with the fix, because the broken pod is still there.
#[test]
fn a_new_spec_gets_the_whole_deadline() {
    for minutes_before_the_fix in [9, 10, 600] {
        let mut world = World::healthy();
        world.pods[2].ready = false;
        world.pods[2].problem = Some(Problem { reason: IMAGE_PULL_FAILED, text: "ErrImagePull".into() });
        after_minutes(&mut world, 0);
        let before = after_minutes(&mut world, minutes_before_the_fix);
        assert_eq!(before == "Failed", minutes_before_the_fix >= 10);

        world.cluster.metadata.generation = Some(8);
        let states = [0, 0, 9, 1, 1].map(|minutes| after_minutes(&mut world, minutes));
        assert_eq!(states, ["InProgress", "InProgress", "InProgress", "Failed", "Failed"]);
    }
}

/// Writes the status after this time, and returns what kstatus makes of it.
fn after_minutes(world: &mut World, minutes: i64) -> &'static str {
    world.now += jiff::SignedDuration::from_mins(minutes);
    let status = world.status();
    let state = kstatus(world.cluster.metadata.generation.expect("a generation"), &status);
    world.cluster.status = Some(status);
    state
}
