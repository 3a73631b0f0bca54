//! Single checks of a ring of the members `a` and `b`. The operator's model runs whole rollouts.

use super::*;
use crate::examples::{V, ledger};
use crate::report::Applied;

struct World {
    now: Instant,
    ledger: Ledger,
    reports: HashMap<String, Report>,
    check: PeerCheck,
}

fn report(boot: u64, has_lease: bool, reached: &[u64]) -> Report {
    Report {
        applied: Some(Applied { version: V, ring_hash: 1, boot }),
        connectivity: Some(Connectivity { has_lease, reached: reached.to_vec(), ..Connectivity::default() }),
        ..Report::default()
    }
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint {
        name: name.into(),
        pod_uid: name.into(),
        address: format!("{name}:8081"),
        zone: String::new(),
        machine: String::new(),
        serving: true,
        terminating: false,
    }
}

impl World {
    fn new(state_of_b: State, a: Report, b: Report) -> Self {
        World {
            now: Instant::now(),
            ledger: ledger([State::Active, state_of_b], V),
            reports: [("a".to_owned(), a), ("b".to_owned(), b)].into(),
            check: PeerCheck::default(),
        }
    }

    /// Checks after this many seconds. Every node with a report has a ready pod.
    fn after(&mut self, seconds: u64) -> PeerCheckOutcome {
        self.now += Duration::from_secs(seconds);
        let endpoints: Vec<Endpoint> = self.reports.keys().map(|name| endpoint(name)).collect();
        self.check.update(&PeerCheckInput {
            now: self.now,
            ledger: Some(&self.ledger),
            endpoints: &endpoints,
            reports: &self.reports,
            limit: HoldLimit::UntilReached,
            is_reported: false,
        })
    }
}

#[tokio::test]
async fn the_members_decide_about_a_node_that_does_not_probe() {
    let without_probes = Report { connectivity: None, ..report(2, false, &[]) };
    let mut world = World::new(State::Joining, report(1, true, &[]), without_probes);
    assert!(world.after(0).held.contains("b"));
    world.reports.insert("a".into(), report(1, true, &[2]));
    assert_eq!(world.after(1), PeerCheckOutcome::default());
}

#[tokio::test]
async fn a_missing_lease_is_lasting_after_an_uninterrupted_delay() {
    let mut world = World::new(State::Active, report(1, true, &[2]), report(2, false, &[1]));
    let faults = vec![Fault::NoLease("b".into())];
    let first = world.after(0);
    assert_eq!(first.health, Health::Pending(faults.clone()));
    assert_eq!(first.recheck_after, Some(Duration::from_secs(45)));

    world.reports.insert("b".into(), report(2, true, &[1]));
    assert_eq!(world.after(44), PeerCheckOutcome::default());
    world.reports.insert("b".into(), report(2, false, &[1]));
    world.after(1);
    assert_eq!(world.after(44).health, Health::Pending(faults.clone()));
    assert_eq!(world.after(1).health, Health::Failed(faults));
}

/// Catches: a false alarm in an old cluster, whose members have had no time to probe a restarted process.
#[tokio::test]
async fn a_restarted_process_must_be_reached_again_and_gets_the_whole_delay() {
    let mut world = World::new(State::Active, report(1, true, &[2]), report(2, true, &[1]));
    world.after(0);
    world.reports.insert("b".into(), report(3, true, &[1]));

    let faults = vec![Fault::Unreached { from: "a".into(), to: vec!["b".into()], error: String::new() }];
    assert_eq!(world.after(3600).health, Health::Pending(faults.clone()));
    assert_eq!(world.after(45).health, Health::Failed(faults));
}

#[tokio::test]
async fn the_lease_of_a_lone_voter_protects_it_only_if_it_has_reached_most_members() {
    for (reached, is_held) in [(&[2][..], true), (&[], false)] {
        let mut world = World::new(State::Active, report(1, true, reached), report(2, false, &[]));
        world.reports.insert("new".into(), report(3, false, &[]));
        assert!(world.after(0).held.contains("new"));
        assert_eq!(world.after(45).held.contains("new"), is_held);
    }
}

#[tokio::test]
async fn only_a_joining_node_needs_the_operator() {
    let silent = Report { unreachable: Some("timed out".into()), ..report(2, true, &[1]) };
    for (state, health) in [
        (State::Active, Health::Working),
        (State::Draining, Health::Working),
        (State::Joining, Health::Failed(vec![Fault::NoReport("b".into())])),
    ] {
        let mut world = World::new(state, report(1, true, &[2]), silent.clone());
        world.after(0);
        assert_eq!(world.after(45).health, health, "{state}");
    }
}
