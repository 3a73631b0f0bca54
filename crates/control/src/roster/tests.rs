//! Steps of one cluster: endpoints and acknowledgements, and the resulting members.

mod returning;

use super::*;
use crate::report::Applied;

const V: Version = Version::new(1, 5);

fn endpoint(name: &str) -> Endpoint {
    Endpoint {
        name: name.into(),
        pod_uid: format!("{name}-uid"),
        address: format!("{name}:8081"),
        zone: String::new(),
        machine: String::new(),
        serving: true,
        terminating: false,
    }
}

impl Endpoint {
    fn not_serving(self) -> Self {
        Endpoint { serving: false, ..self }
    }
    fn terminating(self) -> Self {
        Endpoint { terminating: true, ..self }
    }
    fn of_pod(self, uid: &str) -> Self {
        Endpoint { pod_uid: uid.into(), ..self }
    }
    fn at(self, address: &str) -> Self {
        Endpoint { address: address.into(), ..self }
    }
}

fn member(name: &str, state: State) -> Member {
    Member { pod_uid: format!("{name}-uid"), boot: 1, state, ..Member::active(name, format!("{name}:8081")) }
}

/// One cluster over time: each step uses the members of the step before.
struct World {
    now: Instant,
    members: Vec<Member>,
    timers: RosterTimers,
    reports: HashMap<String, Report>,
    known_joining: HashSet<String>,
    replicas: usize,
    staying: usize,
    last: Roster,
}

impl World {
    fn of(members: Vec<Member>) -> Self {
        let mut world = World {
            now: Instant::now(),
            replicas: members.len(),
            staying: usize::MAX,
            members,
            timers: RosterTimers::default(),
            reports: HashMap::new(),
            known_joining: HashSet::new(),
            last: Roster::default(),
        };
        for uid in world.members.iter().map(|m| m.pod_uid.clone()).collect::<Vec<_>>() {
            world.acknowledge(&uid);
        }
        world
    }

    fn active(names: &[&str]) -> Self {
        World::of(names.iter().map(|name| member(name, State::Active)).collect())
    }

    fn scaled_to(mut self, replicas: usize) -> Self {
        self.replicas = replicas;
        self
    }

    fn acknowledge(&mut self, uid: &str) {
        let applied = Some(Applied { version: V, ring_hash: 1, boot: 1 });
        self.reports.insert(uid.into(), Report { applied, ..Report::default() });
    }

    /// The membership settles: all acting nodes know the current Joining members.
    fn settle(&mut self) {
        let joining = self.members.iter().filter(|member| member.state == State::Joining);
        self.known_joining = joining.map(|member| member.pod_uid.clone()).collect();
    }

    fn after(&mut self, time: Duration) -> &mut Self {
        self.now += time;
        self
    }

    /// The members as `name=State`, after a step with these endpoints.
    fn step(&mut self, endpoints: &[Endpoint]) -> String {
        let input = RosterInput {
            now: self.now,
            before: &self.members,
            version: V,
            known_joining: &self.known_joining,
            held: &HashSet::new(),
            endpoints,
            reports: &self.reports,
            replicas: self.replicas,
            staying: self.staying,
        };
        self.last = roster(&input, &mut self.timers);
        self.members = self.last.members.clone();
        let states: Vec<String> = self.members.iter().map(|m| format!("{}={}", m.name, m.state)).collect();
        states.join(" ")
    }
}

#[tokio::test]
async fn a_pod_owns_keys_after_it_has_joined_a_settled_membership_and_acknowledged() {
    let mut world = World::active(&["a"]).scaled_to(2);
    let both = [endpoint("a"), endpoint("b").not_serving()];
    assert_eq!(world.step(&both), "a=Active b=Joining");
    world.acknowledge("b-uid");
    let long = Duration::from_secs(3600);
    assert_eq!(world.after(long).step(&both), "a=Active b=Joining", "the membership has not settled");
    assert_eq!(world.last.recheck_after, None);
    world.settle();
    world.reports.remove("b-uid");
    assert_eq!(world.step(&both), "a=Active b=Joining", "b has not acknowledged");
    world.acknowledge("b-uid");
    assert_eq!(world.step(&both), "a=Active b=Active", "b need not be ready");
}

#[tokio::test]
async fn a_joining_member_does_not_wait_for_the_acknowledgements_of_others() {
    let mut world = World::active(&["a"]).scaled_to(2);
    world.reports.clear();
    let both = [endpoint("a"), endpoint("b")];
    world.step(&both);
    world.settle();
    world.acknowledge("b-uid");
    assert_eq!(
        world.step(&both),
        "a=Active b=Active",
        "the membership has settled although a cannot be reached"
    );
}

#[tokio::test]
async fn the_first_members_wait_for_each_other_for_a_limited_time() {
    let both = [endpoint("a"), endpoint("b")];
    let mut world = World::of(Vec::new()).scaled_to(2);
    assert_eq!(world.step(&both), "a=Joining b=Joining");
    world.settle();
    world.acknowledge("a-uid");
    assert_eq!(world.step(&both), "a=Joining b=Joining");
    assert_eq!(world.last.recheck_after, Some(FIRST_MEMBERS_WAIT));
    world.acknowledge("b-uid");
    assert_eq!(world.step(&both), "a=Active b=Active");
    assert_eq!(world.members[0].boot, 1, "the boot id is from the acknowledgement");

    let mut world = World::of(Vec::new()).scaled_to(2);
    world.step(&both);
    world.settle();
    world.acknowledge("a-uid");
    world.step(&both);
    assert_eq!(world.after(FIRST_MEMBERS_WAIT).step(&both), "a=Active b=Joining");
}

#[tokio::test]
async fn a_terminating_member_drains_immediately_and_is_removed_with_its_pod() {
    let mut world = World::active(&["a", "b", "c"]).scaled_to(2);
    let leaving = [endpoint("a"), endpoint("b"), endpoint("c").terminating()];
    assert_eq!(world.step(&leaving), "a=Active b=Active c=Draining");
    assert_eq!(world.step(&leaving[..2]), "a=Active b=Active");
}

/// Catches: a guard that keeps terminating members as owners, so that they do not hand off.
#[tokio::test]
async fn most_members_may_drain_together_but_not_all() {
    let mut world = World::active(&["a", "b", "c"]);
    let leaving = ["a", "b", "c"].map(|name| endpoint(name).terminating());
    let two = [endpoint("a"), leaving[1].clone(), leaving[2].clone()];
    assert_eq!(world.step(&two), "a=Active b=Draining c=Draining");
    assert!(world.last.guarded.is_empty());

    let mut world = World::active(&["a", "b", "c"]);
    assert_eq!(world.step(&leaving), "a=Active b=Active c=Active");
}

#[tokio::test]
async fn a_member_loses_its_keys_only_after_the_grace_period() {
    let mut world = World::active(&["a", "b", "c"]);
    let not_ready = [endpoint("a"), endpoint("b"), endpoint("c").not_serving()];
    let ready = [endpoint("a"), endpoint("b"), endpoint("c")];
    assert_eq!(world.step(&not_ready), "a=Active b=Active c=Active");
    assert_eq!(world.last.recheck_after, Some(GRACE_PERIOD));
    world.after(GRACE_PERIOD / 2).step(&ready);
    assert_eq!(
        world.after(GRACE_PERIOD / 2).step(&not_ready),
        "a=Active b=Active c=Active",
        "it was ready meanwhile, so the grace period starts again"
    );
    assert_eq!(world.after(GRACE_PERIOD).step(&not_ready), "a=Active b=Active c=Joining");
    assert_eq!(world.step(&ready), "a=Active b=Active c=Joining", "it joins again like a new member");
    world.settle();
    assert_eq!(
        world.step(&not_ready),
        "a=Active b=Active c=Joining",
        "it must be ready to get its keys back"
    );
    assert_eq!(world.step(&ready), "a=Active b=Active c=Active");
}

#[tokio::test]
async fn of_two_pods_with_one_name_the_newer_is_the_member() {
    let old_and_new = [endpoint("a"), endpoint("b").terminating(), endpoint("b").of_pod("new").at("new:1")];
    let reversed = [old_and_new[2].clone(), old_and_new[1].clone(), old_and_new[0].clone()];
    for endpoints in [old_and_new, reversed] {
        let mut world = World::active(&["a", "b"]);
        assert_eq!(world.step(&endpoints), "a=Active b=Joining");
        assert_eq!(world.members[1].pod_uid, "new");
        assert_eq!(world.members[1].boot, 0, "the boot id of the old pod is not used");
    }
    let mut world = World::active(&["a", "b"]);
    world.step(&[endpoint("a"), endpoint("b"), endpoint("b").of_pod("zzz")]);
    assert_eq!(world.members[1].pod_uid, "zzz", "neither terminates, so the unknown pod is the newer one");
}

#[tokio::test]
async fn a_lost_member_whose_address_another_pod_has_is_not_kept() {
    let mut world = World::active(&["a", "b", "c"]).scaled_to(4);
    // b and c are lost. The guard keeps b, but d has the address of c now.
    assert_eq!(world.step(&[endpoint("a"), endpoint("d").at("c:8081")]), "a=Active b=Active d=Joining");
    assert_eq!(world.last.guarded, ["b"]);
}

#[tokio::test]
async fn the_loss_of_most_members_is_accepted_only_after_a_while() {
    let mut world = World::active(&["a", "b", "c", "d"]);
    assert_eq!(world.step(&[endpoint("a")]), "a=Active b=Active c=Active d=Active");
    assert_eq!(world.last.guarded, ["b", "c", "d"]);
    assert_eq!(world.last.recheck_after, Some(GUARD_TIMEOUT));
    assert_eq!(
        world.step(&[endpoint("a"), endpoint("b")]),
        "a=Active b=Active",
        "the loss of half of them is accepted immediately"
    );

    let mut world = World::active(&["a", "b", "c", "d"]);
    world.step(&[endpoint("a")]);
    assert_eq!(world.after(GUARD_TIMEOUT).step(&[endpoint("a")]), "a=Active", "the loss has lasted");
}

#[tokio::test]
async fn a_scale_down_is_accepted_immediately() {
    let mut world = World::active(&["a", "b", "c", "d"]).scaled_to(1);
    let leaving = [
        endpoint("a"),
        endpoint("b").terminating(),
        endpoint("c").terminating(),
        endpoint("d").terminating(),
    ];
    assert_eq!(world.step(&leaving), "a=Active b=Draining c=Draining d=Draining");
    let mut world = World::active(&["a", "b"]).scaled_to(0);
    assert_eq!(world.step(&[]), "");
}

#[tokio::test]
async fn no_member_loses_its_keys_when_all_become_unready() {
    let mut world = World::active(&["a", "b", "c"]);
    let none = ["a", "b", "c"].map(|name| endpoint(name).not_serving());
    world.step(&none);
    assert_eq!(world.after(GRACE_PERIOD).step(&none), "a=Active b=Active c=Active");
    assert_eq!(world.last.guarded, ["a", "b", "c"]);
}

#[tokio::test]
async fn while_no_member_is_ready_members_with_a_pod_keep_their_keys() {
    let mut world = World::active(&["a", "b", "c", "d"]);
    let none = ["a", "b", "c"].map(|name| endpoint(name).not_serving());
    world.step(&none);
    world.after(GRACE_PERIOD).step(&none);
    // An empty ring would answer no Get. Only d, which has no pod, is removed.
    assert_eq!(world.after(GUARD_TIMEOUT).step(&none), "a=Active b=Active c=Active");
    assert_eq!(world.after(GUARD_TIMEOUT).step(&none), "a=Active b=Active c=Active");
    assert_eq!(world.last.guarded, ["a", "b", "c"]);

    // The members become ready again one after the other.
    let one_ready = [endpoint("a"), none[1].clone(), none[2].clone()];
    assert_eq!(world.step(&one_ready), "a=Active b=Active c=Active");
    assert_eq!(world.after(GUARD_TIMEOUT).step(&one_ready), "a=Active b=Joining c=Joining");
}

#[tokio::test]
async fn no_member_loses_its_keys_when_all_become_unready_one_after_the_other() {
    let ready = ["a", "b", "c"].map(endpoint);
    let none = ready.clone().map(Endpoint::not_serving);
    let mut world = World::active(&["a", "b", "c"]);
    world.step(&[none[0].clone(), ready[1].clone(), ready[2].clone()]);
    let moment = Duration::from_secs(1);
    world.after(moment).step(&none);
    assert_eq!(world.after(GRACE_PERIOD - moment).step(&none), "a=Active b=Active c=Active");
    assert_eq!(world.last.guarded, ["a"], "the grace period of the others is still running");
    assert_eq!(world.after(moment).step(&none), "a=Active b=Active c=Active");
    assert_eq!(world.after(GUARD_TIMEOUT).step(&none), "a=Active b=Active c=Active");

    // They become ready again in the same way. The last one gets a new grace period, once.
    let last = [none[0].clone(), ready[1].clone(), ready[2].clone()];
    world.step(&[none[0].clone(), none[1].clone(), ready[2].clone()]);
    assert_eq!(world.after(moment).step(&last), "a=Active b=Active c=Active");
    assert_eq!(world.last.recheck_after, Some(GRACE_PERIOD));
    assert_eq!(world.after(GRACE_PERIOD).step(&last), "a=Joining b=Active c=Active");

    // When the others recover in time, the only unready member loses its keys as usual.
    let mut world = World::active(&["a", "b", "c"]);
    world.step(&none);
    let one = [none[0].clone(), ready[1].clone(), ready[2].clone()];
    assert_eq!(world.after(GRACE_PERIOD).step(&one), "a=Joining b=Active c=Active");
    // A terminating pod drains even while others are not ready.
    let mut world = World::active(&["a", "b", "c"]);
    let leaves = [endpoint("a").terminating(), none[1].clone(), ready[2].clone()];
    assert_eq!(world.step(&leaves), "a=Draining b=Active c=Active");
}

#[tokio::test]
async fn the_only_member_keeps_its_keys_until_its_successor_joins() {
    let mut world = World::active(&["a"]);
    assert_eq!(world.step(&[endpoint("a").terminating()]), "a=Active");
    assert_eq!(world.step(&[]), "a=Active");
    assert!(world.last.guarded.is_empty(), "a ring of one has no missing members");
    assert_eq!(world.step(&[endpoint("a").of_pod("new")]), "a=Joining");
    world.acknowledge("new");
    world.settle();
    assert_eq!(world.step(&[endpoint("a").of_pod("new")]), "a=Active");
}

#[tokio::test]
async fn a_restarted_process_is_the_same_member_with_a_new_boot_id() {
    let mut world = World::active(&["a", "b"]);
    let applied = Some(Applied { version: V, ring_hash: 1, boot: 99 });
    world.reports.insert("b-uid".into(), Report { applied, ..Report::default() });
    assert_eq!(world.step(&[endpoint("a"), endpoint("b")]), "a=Active b=Active");
    assert_eq!(world.members[1].boot, 99);
}

#[test]
fn without_a_ledger_all_ready_pods_are_members() {
    let endpoints = [
        endpoint("a"),
        endpoint("b").not_serving(),
        endpoint("c").terminating(),
        endpoint("d").terminating(),
        endpoint("d").of_pod("new").at("new:1"),
    ];
    let members = serving_members(&endpoints, &HashMap::new());
    let states: Vec<String> =
        members.iter().map(|m| format!("{}={} {}", m.name, m.state, m.address)).collect();
    assert_eq!(states, ["a=Active a:8081", "d=Active new:1"]);
}

/// Catches: excess pods that end before they have handed off, or that the guard keeps as owners.
#[tokio::test]
async fn excess_pods_drain_while_they_run_and_join_again_if_they_stay() {
    let mut world = World::active(&["c-0", "c-1", "c-10"]).scaled_to(1);
    let all = [endpoint("c-0"), endpoint("c-1"), endpoint("c-10")];
    world.staying = 1;
    assert_eq!(world.step(&all), "c-0=Active c-1=Draining c-10=Draining");
    assert_eq!(world.last.guarded, Vec::<String>::new());
    world.staying = 2;
    assert_eq!(world.step(&all), "c-0=Active c-1=Joining c-10=Draining");
}

/// Catches: a node that drops its entries, and rejects calls on open connections, when a scale-down is undone.
#[tokio::test]
async fn an_excess_pod_that_stays_is_an_owner_again_if_all_nodes_know_it() {
    let mut world = World::active(&["c-0", "c-1"]);
    let all = [endpoint("c-0"), endpoint("c-1").not_serving()];
    world.staying = 1;
    assert_eq!(world.step(&all), "c-0=Active c-1=Draining");
    world.staying = 2;
    world.known_joining.insert("c-1-uid".into());
    assert_eq!(world.step(&all), "c-0=Active c-1=Active");
}

/// Catches: a container that is restarted in place without a handoff; a pod that stays Draining afterwards.
#[tokio::test]
async fn a_process_that_stops_in_a_running_pod_drains_and_its_successor_joins() {
    let restarted =
        Report { applied: Some(Applied { version: V, ring_hash: 1, boot: 2 }), ..Report::default() };
    for is_reachable in [true, false] {
        let mut world = World::active(&["a", "b", "c"]);
        let all = ["a", "b", "c"].map(endpoint);
        let mut report = Report { draining: true, ..world.reports["c-uid"].clone() };
        world.reports.insert("c-uid".into(), report.clone());
        assert_eq!(world.step(&all), "a=Active b=Active c=Draining");
        report.unreachable = Some("connection refused".into());
        world.reports.insert("c-uid".into(), if is_reachable { restarted.clone() } else { report });
        world.known_joining.insert("c-uid".into());
        assert_eq!(world.step(&all), "a=Active b=Active c=Joining");
    }
}
