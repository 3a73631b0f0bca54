//! The choice of the voters for given members.

mod histories;

use groupcache_ring::Version;

use super::*;

/// Established nodes `c-0`, `c-1` and so on. Each word is a zone's letter and a machine's digit, such as `a1`.
fn cluster(places: &str) -> (Vec<Member>, Nodes) {
    let mut members = Vec::new();
    let mut nodes = Nodes::default();
    for (ordinal, place) in places.split_whitespace().enumerate() {
        let name = format!("c-{ordinal}");
        nodes.0.insert(name.clone(), Node { machine: place.to_owned(), health: Health::Established });
        let member = Member::active(&name, format!("{name}:1"));
        members.push(Member { pod_uid: name, zone: place[..1].to_owned(), ..member });
    }
    (members, nodes)
}

fn on_one_machine(count: usize) -> (Vec<Member>, Nodes) {
    cluster(&"a1 ".repeat(count))
}

fn snapshot(voters: &[&str], members: &[Member]) -> Snapshot {
    let voters = voters.iter().map(ToString::to_string).collect();
    Snapshot::new("uid", Version::new(1, 1), Version::new(1, 1), voters, members.to_vec()).unwrap()
}

fn set_health(nodes: &mut Nodes, names: &[&str], health: Health) {
    for name in names {
        nodes.0.get_mut(*name).unwrap().health = health;
    }
}

#[test]
fn the_number_of_voters_is_odd_and_seven_at_most() {
    let clusters = (0..=9).map(on_one_machine);
    let counts: Vec<usize> = clusters.map(|(members, nodes)| choose(&members, &nodes, None).len()).collect();
    assert_eq!(counts, [0, 1, 1, 3, 3, 5, 5, 7, 7, 7]);
}

#[test]
fn voters_stay_until_they_drain() {
    let (mut nine, nodes) = on_one_machine(9);
    let first = snapshot(&["c-2", "c-3", "c-4", "c-5", "c-6", "c-7", "c-8"], &nine);
    assert_eq!(choose(&nine, &nodes, Some(&first)), first.voters(), "although others are first by name");
    nine[2].state = State::Draining;
    assert_eq!(choose(&nine, &nodes, Some(&first)), ["c-0", "c-3", "c-4", "c-5", "c-6", "c-7", "c-8"]);
}

#[test]
fn formerly_active_members_are_preferred_to_new_ones() {
    let (mut members, nodes) = on_one_machine(4);
    let mut before = members.clone();
    before[0].state = State::Joining;
    before[1].pod_uid = "a former pod".into();
    let before = snapshot(&["c-3"], &before);
    assert_eq!(choose(&members, &nodes, Some(&before)), ["c-0", "c-2", "c-3"]);
    members[0].state = State::Joining;
    assert_eq!(choose(&members, &nodes, Some(&before)), ["c-1", "c-2", "c-3"]);
}

#[test]
fn zones_count_before_machines_and_both_before_the_number_of_voters() {
    for (places, expected) in [
        ("a1 a2 b1 c1", &["c-0", "c-2", "c-3"][..]),
        ("a1 a2 a3 b1 c1", &["c-0", "c-3", "c-4"]),
        ("a1 a1 a2 a3", &["c-0", "c-2", "c-3"]),
        ("a1 a1 a1 a2 b1", &["c-0", "c-3", "c-4"]),
        ("a1 a1 a2 b1 b2 c1", &["c-0", "c-2", "c-3", "c-4", "c-5"]),
        // Fewer voters would not help.
        ("a1 a2 a3 b1 b2", &["c-0", "c-1", "c-2", "c-3", "c-4"]),
        ("a1 a1 a1 a2 a2", &["c-0", "c-1", "c-2", "c-3", "c-4"]),
    ] {
        let (members, nodes) = cluster(places);
        assert_eq!(choose(&members, &nodes, None), expected, "{places}");
    }
}

/// Catches: a cluster of an earlier release that keeps its voters, or exchanges more of them than it must.
#[test]
fn every_set_of_voters_in_three_even_zones_becomes_a_good_one_with_the_fewest_changes() {
    for size in 3..=15 {
        let places: Vec<String> = (0..size).map(|at| format!("{}{at}", ["a", "b", "c"][at % 3])).collect();
        let (members, nodes) = cluster(&places.join(" "));
        let count = (size - 1 + size % 2).min(MAX_VOTERS);
        let in_each_zone = |voters: &[String]| {
            ["a", "b", "c"].map(|zone| {
                members.iter().filter(|member| member.zone == zone && voters.contains(&member.name)).count()
            })
        };
        for set in (0..1_u32 << size).filter(|set| set.count_ones() as usize == count) {
            let voters = (0..size).filter(|at| set >> at & 1 == 1).map(|at| members[at].name.as_str());
            let before = snapshot(&voters.collect::<Vec<_>>(), &members);
            let chosen = choose(&members, &nodes, Some(&before));
            assert_eq!(chosen.len(), count);
            assert!(
                in_each_zone(&chosen).iter().all(|lost| count - lost > count / 2),
                "{chosen:?} of {size}"
            );
            let too_many = in_each_zone(before.voters()).map(|voters| voters.saturating_sub(count / 2));
            let added = chosen.iter().filter(|name| !before.voters().contains(name)).count();
            assert_eq!(added, too_many.iter().sum::<usize>(), "{chosen:?} after {:?}", before.voters());
        }
    }
}

#[test]
fn the_voters_of_unchanged_members_move_only_while_all_are_established() {
    let (members, mut nodes) = cluster("a1 a2 b1 c1");
    let before = snapshot(&["c-0", "c-1", "c-2"], &members);
    assert_eq!(choose(&members, &nodes, Some(&before)), ["c-0", "c-2", "c-3"]);
    set_health(&mut nodes, &["c-2"], Health::Responding);
    assert_eq!(choose(&members, &nodes, Some(&before)), before.voters());
    assert_eq!(choose(&members, &Nodes::default(), Some(&before)), before.voters(), "a new leader");
}

/// Catches: leases that expire because most of the new voters have only just started (G4).
#[test]
fn new_members_do_not_become_the_majority_of_the_voters_at_once() {
    let (members, mut nodes) = cluster("a1 a2 a3 b1 c1");
    let before = snapshot(&["c-0", "c-1", "c-2"], &members[..3]);
    set_health(&mut nodes, &["c-3", "c-4"], Health::Responding);
    assert_eq!(choose(&members, &nodes, Some(&before)).len(), 5);
}

#[test]
fn a_member_that_does_not_respond_is_not_added_for_its_zone() {
    let (members, mut nodes) = cluster("a1 a2 b1 c1");
    let before = snapshot(&["c-0", "c-1", "c-2"], &members[..3]);
    set_health(&mut nodes, &["c-3"], Health::Unknown);
    assert_eq!(choose(&members, &nodes, Some(&before)), before.voters());
}
