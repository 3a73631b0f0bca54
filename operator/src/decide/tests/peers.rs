//! The model with a network that drops connections between nodes, which have only read-through groups. Such nodes
//! become ready without a lease, so nothing else keeps a rollout from replacing those that work.

use groupcache_control::peer_check::Fault;
use kube::ResourceExt;

use super::*;
use crate::decide::peers::revision;
use crate::names::SKIP_PEER_CHECK;

const CUTS: [Denied; 2] = [Denied::Egress, Denied::Ingress];

fn healthy(replicas: i32) -> World {
    let mut world = World::without_pods(0);
    world.cluster.spec.replicas = replicas;
    assert!(world.heals_within(30));
    world
}

/// Denies this to all present and future pods.
fn deny(world: &mut World, denied: Denied) {
    world.denied = denied;
    world.pods.values_mut().for_each(|pod| pod.denied = denied);
}

/// Skips the check for the current template.
fn skip_the_check(world: &mut World) {
    let revision = revision(&world.statefulset()).expect("a revision").to_owned();
    world.cluster.annotations_mut().insert(SKIP_PEER_CHECK.to_owned(), revision);
}

/// The ordinals of the pods that own keys and hold a lease.
fn caching(world: &World) -> Vec<usize> {
    let members = world.ledger.as_ref().expect("a ledger").snapshot.members();
    let is_active = |pod: &Pod| members.iter().any(|m| m.pod_uid == pod.uid && m.state == State::Active);
    let caching = world.pods.iter().filter(|(_, pod)| is_active(pod) && pod.copied > 0);
    caching.map(|(ordinal, _)| *ordinal).collect()
}

fn is_active(world: &World, name: &str) -> bool {
    let member = world.ledger.as_ref().expect("a ledger").snapshot.member(name);
    member.is_some_and(|member| member.state == State::Active)
}

/// Whether a lasting fault names this pod.
fn is_named(world: &World, pod: &str) -> bool {
    let Health::Failed(faults) = &world.peers.health else { return false };
    faults.iter().any(|fault| match fault {
        Fault::Unreached { from, to, .. } => from == pod || to.iter().any(|name| name == pod),
        Fault::NoLease(name) | Fault::NoReport(name) => name == pod,
    })
}

/// Catches: a rollout that replaces every pod of a warm cache with one that caches nothing.
#[tokio::test]
async fn a_rollout_stops_at_the_first_pod_that_does_not_reach_its_peers() {
    for replicas in [2, 3] {
        for denied in CUTS {
            for max_surge in [0, 1] {
                let mut world = healthy(replicas);
                world.cluster.spec.rollout.max_surge = max_surge;
                deny(&mut world, denied);
                world.resize(100);
                let old = usize::try_from(replicas).expect("a count") - usize::from(max_surge == 0);
                let case = format!("{replicas} replicas, {denied:?}, surge {max_surge}");

                assert!(!world.heals_within(70), "{case}");
                assert!(is_named(&world, &format!("c-{old}")), "{case}: {:?}", world.peers);
                assert_eq!(fewest_ready(&mut world), old, "{case}");
                assert_eq!(world.ready(), old, "{case}");
                assert_eq!(caching(&world), Vec::from_iter(0..old), "{case}");

                deny(&mut world, Denied::Nothing);
                assert!(world.heals_within(120), "{case}");
            }
        }
    }
}

#[tokio::test]
async fn a_rollout_stops_at_a_pod_that_reaches_its_peers_but_gets_no_lease() {
    let mut world = World { image: Image::WithoutLease, ..healthy(3) };
    assert!(!world.heals_within(300));
    assert_eq!(caching(&world), [0, 1, 2]);
    assert!(is_named(&world, "c-3"), "{:?}", world.peers);
    world.image = Image::Good;
    assert!(world.heals_within(120), "{:#?}", world.facts());
}

/// Catches: a check of only one direction.
#[tokio::test]
async fn a_pod_that_is_cut_off_in_one_direction_owns_no_keys() {
    for denied in CUTS {
        let mut world = World { denied, ..healthy(3) };
        world.cluster.spec.replicas = 4;
        assert!(!world.heals_within(300));
        assert!(!is_active(&world, "c-3") && world.ready() == 3, "{denied:?}");
    }
}

#[tokio::test]
async fn a_first_install_without_any_connection_serves_and_reports_it() {
    for replicas in [2, 3] {
        let mut world = World { denied: Denied::Egress, ..World::without_pods(0) };
        world.cluster.spec.replicas = replicas;
        assert!(!world.heals_within(25));
        assert_eq!(world.ready(), world.replicas());
        assert!(!world.heals_within(45));
        assert!(is_named(&world, "c-0") && is_named(&world, "c-1"), "{:?}", world.peers);
        deny(&mut world, Denied::Nothing);
        assert!(world.heals_within(5));
    }
}

#[tokio::test]
async fn a_rollout_goes_on_where_no_node_works() {
    let mut world = World { image: Image::Isolated, ..World::without_pods(0) };
    assert!(!world.heals_within(70));
    world.image = Image::Good;
    assert!(world.heals_within(180), "{:#?}", world.facts());
}

#[tokio::test]
async fn a_cluster_of_one_replica_is_rolled_out_although_its_surge_pod_is_cut_off() {
    for denied in CUTS {
        let mut world = healthy(1);
        deny(&mut world, denied);
        world.resize(100);
        assert!(!world.heals_within(40));
        assert!(!is_active(&world, "c-1"), "the network may only be late");
        assert!(world.heals_within(240), "{:#?}", world.facts());
    }
}

#[tokio::test]
async fn only_an_annotation_for_the_current_template_admits_a_pod_that_the_old_ones_cannot_reach() {
    let mut world = healthy(3);
    world.pods.values_mut().for_each(|pod| pod.denied = Denied::Egress);
    skip_the_check(&mut world);
    world.resize(100);
    assert!(!world.heals_within(100));
    assert!(!is_active(&world, "c-3"), "the annotation is that of an earlier rollout");
    skip_the_check(&mut world);
    assert!(world.heals_within(180), "{:#?}", world.facts());
}

/// Catches: a held pod that is admitted because the members have no lease for a moment, or have not reported yet.
#[tokio::test]
async fn a_hold_outlasts_a_restart_of_the_only_voter_and_of_the_operator() {
    let mut world = World { denied: Denied::Egress, ..healthy(2) };
    world.resize(100);
    assert!(!world.heals_within(100));

    world.pods.get_mut(&0).expect("the voter").starts = world.now + 20;
    assert!(!world.heals_within(60));
    assert!(!is_active(&world, "c-2"));

    let uid = world.pods[&2].uid.clone();
    world.state = ReconcileState::default();
    world.reports.retain(|reporting, _| *reporting == uid);
    world.update_ring();
    assert!(world.peers.held.contains(&uid));
    assert!(matches!(world.peers.health, Health::Failed(_)), "the condition stays");
}

#[tokio::test]
async fn a_member_that_is_down_or_cut_off_blocks_nobody() {
    for is_down in [false, true] {
        let mut world = healthy(3);
        let pod = world.pods.get_mut(&2).expect("a pod");
        pod.starts = world.now + if is_down { 1000 } else { 2 };
        pod.denied = Denied::Egress;
        assert!(!world.heals_within(20));
        world.cluster.spec.replicas = 4;
        assert!(!world.heals_within(15));
        assert!(is_active(&world, "c-3"), "{is_down}");
    }
}

#[tokio::test]
async fn a_scale_down_onto_a_held_pod_ends() {
    let mut world = World { denied: Denied::Egress, ..healthy(3) };
    world.lose_pods(1);
    assert!(!world.heals_within(100));
    assert!(!is_active(&world, "c-0"));
    world.cluster.spec.replicas = 1;
    assert!(world.heals_within(150), "{:#?}", world.facts());
}

/// The seconds until the cluster has healed, during which no fault may count as lasting.
fn time_to_heal(mut world: World) -> u64 {
    let began = world.now;
    while !world.heals_within(1) {
        assert!(!matches!(world.peers.health, Health::Failed(_)), "{:?}", world.peers);
        assert!(world.now < began + 300);
    }
    world.now - began
}

/// Catches: a check that slows down what works, and a condition that flaps.
#[tokio::test]
async fn without_a_fault_in_the_network_nothing_is_slower_than_without_the_check() {
    let events: [fn(&mut World); 5] = [
        |world| world.resize(100),
        |world| world.lose_pods(1),
        // A lost majority, and a start from nothing.
        |world| world.lose_pods(2),
        |world| world.lose_pods(3),
        |world| world.cluster.spec.replicas += 2,
    ];
    for replicas in 1..=3 {
        for (kind, event) in events.iter().enumerate() {
            let [checked, skipped] = [false, true].map(|skips| {
                let mut world = healthy(replicas);
                event(&mut world);
                if skips {
                    skip_the_check(&mut world);
                }
                time_to_heal(world)
            });
            assert_eq!(checked, skipped, "event {kind} with {replicas} replicas");
        }
    }
}

/// Catches: a circular wait between holds, readiness, demotions and the rollout.
#[tokio::test]
async fn a_cluster_heals_after_any_series_of_faults_once_the_network_works() {
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = healthy(random.random_range(1..=3));
        for _ in 0..30 {
            let denied = [Denied::Nothing, Denied::Egress, Denied::Ingress][random.random_range(0..3)];
            match random.random_range(0..6) {
                0 => deny(&mut world, denied),
                1 => world.denied = denied,
                _ => world.inject_fault(&mut random, true),
            }
            // Old pods with this image would need the annotation.
            if world.image == Image::Isolated {
                world.image = Image::Good;
            }
            (0..random.random_range(0..20)).for_each(|_| world.tick());
        }
        world.image = Image::Good;
        world.room = u64::MAX;
        deny(&mut world, Denied::Nothing);
        assert!(world.heals_within(550), "seed {seed}: {:#?}\n{:#?}", world.facts(), world.peers);
    }
}
