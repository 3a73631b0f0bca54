//! The condition ChangesFollowed.

use groupcache_control::report::FeedReport;

use super::*;

#[test]
fn a_feed_that_is_not_caught_up_is_named_with_its_nodes_and_the_fix() {
    let world = |at: &[(&str, bool, &[&str])]| {
        World::healthy().with(|w| {
            for (node, caught_up, findings) in at {
                let findings = findings.iter().map(|finding| (*finding).to_owned()).collect();
                w.report(node).feeds.insert("shop".into(), FeedReport { caught_up: *caught_up, findings });
            }
        })
    };
    let condition = |world: &World| {
        let conditions = world.status().conditions;
        let found = conditions.into_iter().find(|condition| condition.type_ == "ChangesFollowed");
        found.map(|condition| format!("{} {}: {}", condition.status, condition.reason, condition.message))
    };
    assert_eq!(condition(&World::healthy()), None);
    let caught_up = world(&[("c-0", true, &[]), ("c-1", true, &[])]);
    assert_eq!(condition(&caught_up).as_deref(), Some("True Following: all change feeds are caught up"));
    let advice = "run: alter table users replica identity full";
    let incomplete = world(&[("c-0", true, &[advice]), ("c-1", true, &[])]);
    assert_eq!(condition(&incomplete), Some(format!("True SetupIncomplete: shop: {advice}")));
    let missed =
        world(&[("c-0", false, &["it is down"]), ("c-1", true, &[]), ("c-2", false, &["it is down"])]);
    assert_eq!(
        condition(&missed).as_deref(),
        Some("False ChangesMissed: shop: invalidations are delayed or missed on c-0, c-2; it is down")
    );
}

#[test]
fn findings_about_queries_are_a_condition_while_there_are_any() {
    assert!(
        World::healthy().status().conditions.iter().all(|condition| condition.type_ != "QueriesVerified")
    );
    let finding = "group users: the query reads public.plans";
    let world = World::healthy().with(|w| {
        for node in ["c-0", "c-1"] {
            w.report(node).query_findings.push(finding.to_owned());
        }
    });
    let conditions = world.status().conditions;
    let found = conditions.iter().find(|condition| condition.type_ == "QueriesVerified").unwrap();
    assert_eq!((&*found.status, &*found.reason, &*found.message), ("False", "RowsAtRisk", finding));
}
