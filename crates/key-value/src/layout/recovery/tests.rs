//! A table of cases for each rule of recovery.

use groupcache_ring::{State, Version};

use super::*;
use crate::layout::fixtures::Event::{self, *};
use crate::layout::fixtures::{SECOND, epoch, poll};

use Recovered::{Continues, StartsEmpty};

#[derive(Debug, PartialEq)]
enum Recovered {
    /// The layout with this number.
    Continues(u64),
    StartsEmpty,
}

fn assert_bases(members: &str, cases: &[(&str, &[Event], Recovered)]) {
    for (case, events, expected) in cases {
        let recovered = match base(&poll(members, events)) {
            Base::Layout(layout) => Continues(layout.epoch.number),
            Base::Empty => StartsEmpty,
        };
        assert_eq!(recovered, *expected, "{members}: {case}");
    }
}

fn assert_obstacles(members: &str, cases: &[(&str, &[Event], Option<Obstacle>)]) {
    for (case, events, expected) in cases {
        let cluster = poll(members, events);
        assert_eq!(obstacle(&cluster, base(&cluster)), *expected, "{members}: {case}");
    }
}

#[test]
fn l3_one_unbroken_lease_proves_a_layout_the_latest() {
    assert_bases(
        "abc",
        &[
            ("all is well", &[], Continues(1)),
            ("a majority has restarted", &[Restarted("bc", 1)], Continues(1)),
            ("the last holder has a gap", &[Restarted("bc", 1), Expired("a", 10)], StartsEmpty),
            ("all have restarted", &[Restarted("abc", 1)], StartsEmpty),
        ],
    );
}

#[test]
fn l3_half_of_the_members_prove_a_layout_the_latest() {
    let expired = Expired("ab", 10);
    assert_bases(
        "abc",
        &[
            ("two of three", &[expired, Silent("c")], Continues(1)),
            ("one of three", &[expired, Restarted("b", 1), Silent("c")], StartsEmpty),
        ],
    );
    assert_bases("abcd", &[("two of four", &[expired, Restarted("cd", 1)], Continues(1))]);
    assert_bases(
        "abcde",
        &[
            ("two of five", &[expired, Restarted("cde", 1)], StartsEmpty),
            (
                "two of five participants",
                &[expired, Restarted("cde", 1), InState("de", State::Joining)],
                StartsEmpty,
            ),
        ],
    );
}

#[test]
fn l3_a_node_without_the_layout_is_a_witness_if_it_was_a_member_throughout_the_gap() {
    let expired = Expired("a", 64);
    let clock_paused = Reports("a", |status| status.active = Some(Held { epoch: epoch(1), gap: None }));
    assert_bases(
        "abc",
        &[
            ("since before the gap", &[expired, Restarted("bc", 66)], Continues(1)),
            ("within the clock drift", &[expired, Restarted("bc", 65)], StartsEmpty),
            ("the gap is unknown", &[clock_paused, Restarted("bc", 1000)], StartsEmpty),
            (
                "it has an abandoned layout",
                &[expired, Restarted("bc", 66), Installed("bc", "abc")],
                StartsEmpty,
            ),
        ],
    );
    let slow_poll = ClusterStatus { spread: SECOND, ..poll("abc", &[expired, Restarted("bc", 66)]) };
    assert_eq!(base(&slow_poll), Base::Empty, "within the time between the answers");
}

#[test]
fn l3_a_pending_layout_counts_unless_it_cannot_have_been_activated() {
    assert_bases(
        "abc",
        &[
            ("all have installed it", &[Installed("abc", "abc")], Continues(2)),
            ("one has activated it", &[Installed("abc", "abc"), Activated("b")], Continues(2)),
            ("a participant is silent", &[Installed("ab", "abc"), Silent("c")], Continues(2)),
            ("a participant has restarted", &[Installed("ab", "abc"), Restarted("c", 1)], Continues(2)),
            ("a participant lacks it", &[Installed("ab", "abc"), Expired("c", 1)], Continues(1)),
            ("a lease holder lacks it", &[Installed("ab", "ab")], Continues(1)),
            ("a fenced node lacks it", &[Installed("ab", "ab"), Expired("c", 1)], Continues(2)),
            ("an answer predates it", &[Installed("ab", "abc"), Activated("b")], Continues(2)),
        ],
    );
}

#[test]
fn l3_a_node_with_a_later_layout_is_no_witness_for_an_earlier_one() {
    let events = [Installed("bc", "bc"), Activated("bc"), Expired("ab", 10), Restarted("c", 1)];
    assert_bases("abc", &[("neither layout has two witnesses", &events, StartsEmpty)]);
}

#[test]
fn l1_a_round_needs_a_majority_of_the_members_and_of_the_voters() {
    let blocked = Some(Obstacle::NoMajority);
    assert_obstacles(
        "ab",
        &[("one of two", &[Silent("b")], blocked), ("the other has stopped", &[Stopped("b")], None)],
    );
    assert_obstacles("abcd", &[("half of the members", &[Silent("cd")], blocked)]);
    assert_obstacles(
        "abcde",
        &[
            ("three members and two voters", &[Silent("ce")], None),
            ("three members and one voter", &[Silent("bc")], blocked),
            ("stopped voters do not count", &[Stopped("bc")], blocked),
            ("two members and two voters", &[Silent("cde")], blocked),
            ("joining members are not needed", &[Silent("cde"), InState("de", State::Joining)], None),
        ],
    );
}

#[test]
fn l1_a_round_needs_the_newest_membership() {
    let blocked = Some(Obstacle::NewerMembership);
    let newer: fn(&mut Status) = |status| status.view = Version::new(1, 2);
    assert_obstacles(
        "abc",
        &[
            ("at another node", &[Reports("b", newer)], blocked),
            ("adopted during the poll", &[Reports("a", newer)], blocked),
            ("in the layout", &[LaidOut(|layout| layout.view = Version::new(1, 2))], blocked),
            ("another node is behind", &[Reports("b", |status| status.view = Version::PROVISIONAL)], None),
        ],
    );
}

#[test]
fn a_round_needs_every_participant_while_static_lists_differ() {
    let blocked = Some(Obstacle::MixedMemberLists);
    let other_list = Reports("b", |status| status.roster = 7);
    let unlisted = LaidOut(|layout| layout.participants[2].name = "z".to_owned());
    assert_obstacles(
        "abc",
        &[
            ("all answer", &[other_list], None),
            ("one has stopped", &[other_list, Stopped("c")], None),
            ("one is silent", &[other_list, Silent("c")], blocked),
            ("one was not asked", &[other_list, unlisted], blocked),
            (
                "they differed in the last round",
                &[LaidOut(|layout| layout.roster = None), Silent("c")],
                blocked,
            ),
            (
                "the layout is from another list",
                &[LaidOut(|layout| layout.roster = Some(7)), Silent("c")],
                blocked,
            ),
        ],
    );
}

#[test]
fn l3_a_node_cannot_be_fenced_while_too_few_other_voters_are_running() {
    for (not_running, expected) in [("", false), ("d", false), ("c", true), ("bc", true)] {
        let mut cluster = poll("abcd", &[Silent("bcd")]);
        cluster.not_running.extend(not_running.chars().map(String::from));
        assert_eq!(cluster.is_unfenceable(), expected, "{not_running:?}");
    }
}
