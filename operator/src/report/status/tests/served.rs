//! The parts of the status for applications.

use groupcache_control::configuration::to_wire;
use groupcache_control::ledger::{self, ObservedVersions, WantedLedger};
use groupcache_control::report::Reach;

use super::*;

#[test]
fn a_group_counts_its_nodes_and_the_answers_of_its_loader() {
    let reach = |w: &mut World, node: &str, reach: Reach| {
        w.report(node).loaders.insert(("users".into(), "people".into()), reach);
    };
    let world = World::healthy().with(|w| {
        let settings = json!({
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
            "groups": [
                {"name": "users", "maxBytes": "1Mi"},
                {"name": "rights", "maxBytes": "1Mi"},
                {"name": "sessions", "mode": "Replicated", "maxBytes": "1Mi"},
            ],
        });
        w.configuration = to_wire(&serde_json::from_value(settings).expect("settings"));
        reach(w, "c-0", Reach::Answers);
        reach(w, "c-1", Reach::Fails("it is down".into()));
        // This node does not have the current configuration yet, so its report is about another one.
        reach(w, "c-2", Reach::Answers);
        w.report("c-2").applied = None;
    });
    let groups: Vec<_> = world.status().groups;
    let counts = |at: usize| (groups[at].applied, groups[at].loader_answers, groups[at].loader_fails);
    let name = |at: usize| (groups[at].name.as_str(), groups[at].loader.as_str());
    assert_eq!((name(0), counts(0)), (("users", "people"), (2, 1, 1)));
    assert_eq!((groups[1].name.as_str(), counts(1)), ("rights", (2, 0, 0)));
    assert_eq!((name(2), counts(2)), (("sessions", ""), (2, 0, 0)));
}

#[test]
fn the_endpoints_have_the_names_of_the_services() {
    let world = World::healthy().with(|w| w.cluster.metadata.namespace = Some("shop".into()));
    let endpoints = world.status().endpoints.expect("endpoints");
    assert_eq!(
        (endpoints.client.as_str(), endpoints.balanced.as_str()),
        ("c.shop.svc:8080", "c-lb.shop.svc:8080")
    );
}

/// Catches: a ledger without a configuration that differs from the expected one.
#[test]
fn a_cluster_without_a_valid_first_spec_is_not_available() {
    let wanted = WantedLedger {
        cluster_uid: "uid".into(),
        members: Vec::new(),
        nodes: ledger::voters::Nodes::default(),
        configuration: None,
        settled: Version::PROVISIONAL,
        signer: None,
    };
    let ledger =
        ledger::next(None, wanted, ObservedVersions::default()).expect("sound").expect("something to write");
    let world = World::healthy().with(|w| w.configuration = ledger.configuration);
    let invalid = world.with(|w| w.spec_errors = vec!["x".into()]);
    assert_eq!(invalid.differs(), ["Available=False/NeverConfigured", "ConfigurationApplied=False/Invalid"]);
    let corrected = invalid.with(|w| {
        w.spec_errors.clear();
        w.deferred = Some(Deferral::PodsTooSmall(vec!["c-0".into()]));
    });
    assert_eq!(
        corrected.differs(),
        ["Available=False/NeverConfigured", "ConfigurationApplied=False/MemoryPending"]
    );
}

#[test]
fn a_rejected_membership_is_the_cause_of_unavailability() {
    let world = World::healthy().with(|w| {
        w.endpoints.iter_mut().for_each(|endpoint| endpoint.serving = false);
        w.report("c-0").refusal = Some(Refusal { version: V, faults: vec!["no URL".into()] });
    });
    assert_eq!(world.message("Available"), "no node of the ring is ready: c-0 rejects version 2.4: no URL");
}
