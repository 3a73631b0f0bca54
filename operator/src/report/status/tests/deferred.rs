//! The status during a pause, or while a configuration waits for pods with more memory or for Secrets.

use groupcache_crds::management::ManagementState;

use super::*;

fn pause(world: &mut World) {
    world.cluster.spec.management_state = ManagementState::Paused;
}

#[test]
fn a_pause_is_reported_with_its_effects() {
    let paused = World::healthy().with(pause);
    assert_eq!(paused.differs(), ["Progressing=False/Paused", "Paused=True/Paused"]);
    let deferred = paused.with(|w| w.deferred = Some(Deferral::Paused));
    let expected = ["Progressing=False/Paused", "ConfigurationApplied=False/Paused", "Paused=True/Paused"];
    assert_eq!(deferred.differs(), expected);
}

#[test]
fn the_errors_of_a_spec_are_reported_before_a_pause() {
    let world = World::healthy().with(pause).with(|w| {
        w.deferred = Some(Deferral::Paused);
        w.spec_errors = vec!["no URL".into()];
    });
    assert!(world.differs().contains(&"ConfigurationApplied=False/Invalid".to_owned()));
}

#[test]
fn pods_with_too_little_memory_for_the_budgets_are_named() {
    let world = World::healthy()
        .with(|w| w.deferred = Some(Deferral::PodsTooSmall(vec!["c-0".into(), "c-1".into()])));
    assert_eq!(world.differs(), ["ConfigurationApplied=False/MemoryPending"]);
    assert!(
        world
            .message(CONFIGURATION_APPLIED)
            .starts_with("the groups' budgets need more memory than c-0, c-1 have")
    );
}

#[test]
fn nodes_that_lack_a_secret_are_named() {
    let world = World::healthy().with(|w| w.deferred = Some(Deferral::SecretsMissing(vec!["c-0".into()])));
    assert_eq!(world.differs(), ["ConfigurationApplied=False/SecretPending"]);
    let expected = "the Secrets of databases and loaders have not reached c-0 yet; the previous";
    assert!(world.message(CONFIGURATION_APPLIED).starts_with(expected));
    let missing = world.with(|w| w.pending = vec!["the Secret shop does not exist".into()]);
    assert!(
        missing.message(CONFIGURATION_APPLIED).starts_with("the Secret shop does not exist; the previous")
    );
}
