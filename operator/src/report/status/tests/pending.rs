//! What a cluster waits for: Secrets from the user, pods of a deleted cluster, evictions, another cluster.

use super::*;

#[test]
fn a_missing_secret_is_reported_unless_the_spec_is_invalid() {
    let pending = |w: &mut World| w.pending = vec!["the Secret a does not exist".into(), "b lacks c".into()];
    let world = World::healthy().with(pending);
    assert_eq!(world.differs(), ["ConfigurationApplied=False/SecretPending"]);
    let expected = "the Secret a does not exist; b lacks c; running pods are not changed";
    assert_eq!(world.message("ConfigurationApplied"), expected);
    let invalid = World::healthy().with(pending).with(|w| w.spec_errors = vec!["no".into()]);
    assert_eq!(invalid.differs(), ["ConfigurationApplied=False/Invalid"]);
}

#[test]
fn a_cluster_that_was_deleted_and_recreated_names_the_pods_that_it_waits_for() {
    let world = World::healthy().with(|w| {
        (w.pods, w.endpoints, w.members) = Default::default();
        w.leftover = vec!["c-0".into(), "c-1".into()];
    });
    let waits = "waiting for pods of a deleted cluster to end: c-0, c-1; ";
    assert!(world.message("Available").contains(waits), "{}", world.message("Available"));
    assert!(world.message("Progressing").contains(waits), "{}", world.message("Progressing"));
}

#[test]
fn a_blocked_rollout_has_its_cause_in_the_message() {
    let world = World::healthy().with(|w| w.outdated = 2);
    assert_eq!(world.differs(), ["Progressing=True/RollingOut"]);
    assert_eq!(world.message("Progressing"), "pods with an old template: 2; c-2 may not be evicted now");
    let world = World::healthy().with(|w| {
        w.outdated = 1;
        w.report("c-0").taking_over = true;
    });
    let expected = "pods with an old template: 1; handoff in progress: c-0";
    assert_eq!(world.message("Progressing"), expected);
}

#[test]
fn the_progress_and_the_losses_of_a_handoff_are_in_the_message() {
    let world = World::healthy().with(|w| {
        w.outdated = 1;
        w.report("c-0").taking_over = true;
        w.report("c-0").handoff.percent = 40;
    });
    assert!(world.message("Progressing").contains("handoff in progress: c-0 (40%)"));
    let world = World::healthy().with(|w| {
        w.report("c-0").handoff.left_behind = 5;
        w.report("c-1").handoff.left_behind = 7;
    });
    assert!(world.message("Progressing").ends_with("; entries left behind by the last handoff: 12"));
}

/// Catches: a cluster that counts as not ready, although nothing in its spec has changed.
#[test]
fn a_new_image_that_waits_for_another_cluster_is_reported_and_changes_no_condition() {
    let world = World::healthy().with(|w| w.new_image = Some("the new image follows later"));
    assert_eq!(world.differs(), [""; 0]);
    assert_eq!(world.message("Progressing"), "3 nodes are in the ring; the new image follows later");
}
