//! The status when children, or the ledger, cannot be created.

use super::*;

#[test]
fn an_object_that_cannot_be_created_is_reported_although_all_pods_run() {
    let world = World::healthy().with(|w| {
        let text = "Service c-lb already exists".to_owned();
        w.problems.push(Problem { reason: crate::observe::pods::NAME_TAKEN, text });
    });
    assert_eq!(world.differs(), ["Progressing=False/Stalled", "Degraded=True/NameTaken"]);
    assert_eq!(world.message("Degraded"), "Service c-lb already exists");
}

#[test]
fn without_a_ledger_the_status_has_the_cause_and_keeps_the_rest() {
    let mut world = World::healthy();
    world.cluster.status = Some(world.status());
    let problem = Problem { reason: NAME_TAKEN, text: "ConfigMap c-ledger already exists".to_owned() };
    let status = without_ledger(&world.cluster, &[problem], world.now);
    assert_eq!(differences(&status), ["Progressing=False/Stalled", "Degraded=True/NameTaken"]);
    let kept = World::healthy().status().conditions.into_iter().map(|condition| condition.type_);
    assert!(kept.into_iter().all(|type_| status.conditions.iter().any(|condition| condition.type_ == type_)));

    world.cluster.status = None;
    let first = conditions(&without_ledger(&world.cluster, &[], world.now));
    assert_eq!(first[0], "Available=False/NoNodeServes");
}
