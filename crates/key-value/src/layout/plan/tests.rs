//! A table of cases for each rule of planning.

use groupcache_store::cache::Size;

use super::*;
use crate::layout::fixtures::Event::{self, *};
use crate::layout::fixtures::{SECOND, epoch, instance, layout, poll, slots};
use crate::layout::{Absence, Shortage, recovery};
use crate::wire::message::MemoryStatus;

const LEAVING: fn(&mut Status) = |status| status.is_leaving = true;
const TRANSFERRED: fn(&mut Status) = |status| status.has_transferred = true;
const NO_LEASE: fn(&mut Status) = |status| {
    status.serves = false;
    status.has_lease = false;
};

/// The node `d` has just become a member.
const D_IS_NEW: Event = LaidOut(|before| *before = layout(1, "abc"));

/// Entries are being copied to `d`.
const D_IS_TARGET: Event = LaidOut(|before| {
    before.current = slots("abc");
    before.target = slots("abcd");
});

/// The next layout of the members `a` to `d`.
fn planned(events: &[Event], intent: Intent, writes: PendingWrites) -> Option<Layout> {
    let cluster = poll("abcd", events);
    let base = recovery::base(&cluster);
    Some(next(&cluster, base, epoch(9), intent, writes)).filter(|next| is_needed(&cluster, base, next))
}

/// The slots, with failed ones in parentheses, and the target of a migration: `abc(d) -> abc`.
fn describe(layout: Option<Layout>) -> String {
    let Some(layout) = layout else { return "no round".to_owned() };
    let name = |slot: &Slot| if slot.has_failed { format!("({})", slot.name) } else { slot.name.clone() };
    let mut text: String = layout.current.iter().map(name).collect();
    if !layout.target.is_empty() {
        text.push_str(" -> ");
        text.extend(layout.target.iter().map(name));
    }
    if layout.generation == layout.epoch {
        text.push_str(", empty");
    }
    text
}

fn assert_plans(intent: Intent, cases: &[(&str, &[Event], &str)]) {
    for (case, events, expected) in cases {
        assert_eq!(describe(planned(events, intent, PendingWrites::AsReported)), *expected, "{case}");
    }
}

#[test]
fn a_node_that_may_lack_entries_keeps_its_slot_as_a_failed_one() {
    assert_plans(
        Intent::FollowMembership,
        &[
            ("silent", &[Silent("d")], "abc(d) -> abc"),
            ("restarted", &[Restarted("d", 1)], "abc(d) -> abcd"),
            ("released its lease", &[Reports("d", |status| status.is_released = true)], "abc(d) -> abc"),
            ("joining again", &[InState("d", State::Joining)], "abc(d) -> abc"),
            ("failed earlier", &[LaidOut(|before| before.current[3].has_failed = true)], "abc(d) -> abcd"),
        ],
    );
}

#[test]
fn entries_move_to_the_active_members_that_serve() {
    let just_now: fn(&mut Status) = |status| status.lease_age = SECOND;
    let no_lease = Reports("d", NO_LEASE);
    assert_plans(
        Intent::FollowMembership,
        &[
            ("a new member", &[D_IS_NEW], "abc -> abcd"),
            ("a new member without a lease", &[D_IS_NEW, no_lease, Reports("d", just_now)], "no round"),
            ("draining", &[InState("d", State::Draining)], "abcd -> abc"),
            ("leaving", &[Reports("d", LEAVING)], "abcd -> abc"),
            ("all are leaving", &[Reports("abcd", LEAVING)], "no round"),
            ("long without a lease", &[no_lease], "abcd -> abc"),
            ("briefly without a lease", &[no_lease, Reports("d", just_now)], "no round"),
            ("leases have only just returned", &[no_lease, Reports("a", just_now)], "no round"),
        ],
    );
}

#[test]
fn l4_a_migration_completes_when_all_entries_have_arrived_and_all_writes_have_committed() {
    let transferred = Reports("abc", TRANSFERRED);
    let writing = [D_IS_TARGET, transferred, Reports("b", |status| status.is_drained = false)];
    assert_plans(
        Intent::FollowMembership,
        &[
            ("all are done", &[D_IS_TARGET, transferred], "abcd"),
            ("one is still copying", &[D_IS_TARGET, Reports("ab", TRANSFERRED)], "no round"),
            ("a write is pending", &writing, "no round"),
            ("the target has restarted", &[D_IS_TARGET, transferred, Restarted("d", 1)], "abc -> abcd"),
            ("the target has failed", &[D_IS_TARGET, transferred, Silent("d")], "abc"),
            ("a holder has failed", &[D_IS_TARGET, transferred, Silent("c")], "ab(c) -> abd"),
            ("the target is outdated", &[D_IS_TARGET, transferred, Reports("c", LEAVING)], "abc -> abd"),
        ],
    );
    let before_the_round = planned(&writing, Intent::FollowMembership, PendingWrites::WillDrain);
    assert_eq!(describe(before_the_round), "abcd", "the round waits for the write");
}

#[test]
fn only_a_flush_or_the_loss_of_all_holders_empties_the_group() {
    let only_d = LaidOut(|before| before.current = slots("d"));
    assert_plans(
        Intent::FollowMembership,
        &[
            ("one holder is left", &[Restarted("bcd", 1)], "a(b)(c)(d) -> abcd"),
            ("no holder is left", &[only_d, Silent("d")], "abc, empty"),
            ("no layout is provably the latest", &[Restarted("bcd", 1), Expired("a", 9)], "abcd, empty"),
            ("no node can hold entries", &[Restarted("abcd", 1), Reports("abcd", NO_LEASE)], "no round"),
        ],
    );
    assert_plans(
        Intent::Flush,
        &[
            ("all is well", &[], "abcd, empty"),
            ("no migration is needed", &[Silent("d")], "abc, empty"),
            ("all are leaving", &[Reports("abcd", LEAVING)], "abcd, empty"),
        ],
    );
}

#[test]
fn l2_a_node_that_waits_for_a_round_gets_one_although_no_entries_move() {
    assert_plans(
        Intent::FollowMembership,
        &[
            ("none waits", &[], "no round"),
            ("a lease was regained", &[Expired("d", 1)], "abcd"),
            ("a layout is pending", &[Installed("d", "abcd")], "abcd"),
            ("a node starts to listen", &[Reports("d", |status| status.listens = true)], "abcd"),
            ("the member lists differ", &[Reports("d", |status| status.roster = 7)], "abcd"),
        ],
    );
}

#[test]
fn l6_one_end_of_a_lasting_broken_link_is_excluded() {
    let broken = CannotReach("b", "c");
    assert_plans(
        Intent::FollowMembership,
        &[
            ("it has only just broken", &[broken], "no round"),
            ("a new member stays out", &[D_IS_NEW, CannotReach("d", "b")], "no round"),
        ],
    );
    assert_plans(
        Intent::Resolve(BrokenLink { from: instance('b'), to: instance('c') }),
        &[
            ("the last by name", &[broken], "ab(c)d -> abd"),
            ("both directions", &[broken, CannotReach("c", "b")], "ab(c)d -> abd"),
            ("the one with more broken links", &[broken, CannotReach("d", "b")], "a(b)cd -> acd"),
            ("the one without entries", &[broken, LaidOut(|before| before.current = slots("acd"))], "acd"),
            ("one link at a time", &[broken, CannotReach("a", "d")], "ab(c)d -> abd"),
            ("it works again", &[], "no round"),
        ],
    );
}

#[test]
fn a_node_without_entries_takes_part_while_it_has_clients() {
    let draining = InState("d", State::Draining);
    let leaving = Reports("d", LEAVING);
    let cases: &[(&str, &[Event], bool)] = &[
        ("draining", &[draining], true),
        ("without a lease", &[draining, Reports("d", NO_LEASE)], false),
        ("leaving", &[leaving], false),
        ("leaving with tracking clients", &[leaving, Reports("d", |status| status.listens = true)], true),
    ];
    for (case, events, expected) in cases {
        let next = planned(events, Intent::Flush, PendingWrites::AsReported).unwrap();
        assert!(!next.uses("d"), "{case}");
        assert_eq!(next.includes(instance('d')), *expected, "{case}");
    }
}

#[test]
fn the_coordinator_serves_holds_entries_and_reaches_the_most_others() {
    let cases: &[(&str, &[Event], Option<&str>)] = &[
        ("the first by name", &[], Some("a")),
        ("with a lease", &[Reports("a", NO_LEASE)], Some("b")),
        ("with entries", &[Restarted("a", 1)], Some("b")),
        ("a third node", &[CannotReach("a", "b"), CannotReach("b", "a")], Some("c")),
        ("none serves", &[Reports("abc", NO_LEASE)], None),
    ];
    for (case, events, expected) in cases {
        assert_eq!(coordinator(&poll("abc", events)), *expected, "{case}");
    }
}

/// A group with two copies, whose nodes are full to this percentage.
fn filled<const PERCENT: u64>(status: &mut Status) {
    status.memory = MemoryStatus {
        used: Size { bytes: PERCENT << 20, entries: 1 },
        limit: Size { bytes: 100 << 20, entries: 1 << 30 },
        copies: Some(2),
        may_evict: true,
        is_migration_stalled: false,
    };
}

#[test]
fn e5_a_slot_stays_vacant_while_its_copies_do_not_fit() {
    let half = Reports("abcd", filled::<50>);
    let full = Reports("abcd", filled::<90>);
    let survivors = |report| Reports("abc", report);
    let is_restoring = LaidOut(|before| {
        before.current[3].has_failed = true;
        before.target = slots("abc");
    });
    let stalled = survivors(|status| status.memory.is_migration_stalled = true);
    let has_replacement =
        LaidOut(|before| before.shortage = Some(Shortage { nodes: 3, cause: Absence::Failure }));
    assert_plans(
        Intent::FollowMembership,
        &[
            ("they fit", &[half, Silent("d")], "abc(d) -> abc"),
            ("a crash", &[full, Silent("d")], "abc(d)"),
            ("a stop", &[full, Reports("d", LEAVING)], "abcd -> abc(d)"),
            ("it is back", &[Restarted("d", 1), full], "abc(d) -> abcd"),
            ("the copies arrive", &[full, is_restoring, Silent("d")], "abc(d) -> abc"),
            ("the estimate was wrong", &[full, is_restoring, stalled, Silent("d")], "abc(d)"),
            ("a new node first", &[full, D_IS_NEW, Silent("c")], "ab(c) -> ab(c)d"),
            ("then the vacancy", &[full, has_replacement, Silent("c")], "ab(c)d -> abd"),
        ],
    );
    let forbids = survivors(|status| status.memory.may_evict = false);
    assert_plans(
        Intent::ScaleDown,
        &[
            ("it may evict", &[full, Stopped("d")], "abc(d) -> abc"),
            ("it may not", &[full, forbids, Stopped("d")], "abc(d)"),
        ],
    );
}
