//! A table of cases for each rule of `docs/design/eviction.md`. The choice of slots under E5 is tested in
//! `layout/target.rs`.

use std::time::Duration;

use groupcache_store::cache::Size;

use crate::layout::fixtures::SECOND;
use crate::memory::budget::{Budget, Occupancy, Outbox};
use crate::memory::expiry::BACKUP_PATIENCE;
use crate::memory::fixtures::Fate::{self, Ordered, Refused, Waiting};
use crate::memory::fixtures::Step::*;
use crate::memory::fixtures::{Cluster, Step};
use crate::wire::memory::MemoryMessage;

/// The node `a` is full. It is the primary of its oldest entry.
const OWN_FIRST: Step = Set("ab1 ca1 ac1");

/// The same, but it is the backup.
const BACKUP_FIRST: Step = Set("ba1 ca1 ac1");

/// Long enough for a paused node to count as slow.
const MOMENT: Step = Wait(Duration::from_millis(100));

/// Each case has the fate of the last write, and the entries of the nodes.
fn assert_cases(cases: &[(&str, &[Step], Fate, &str)]) {
    for (case, steps, fate, entries) in cases {
        let cluster = Cluster::after(steps);
        assert_eq!((cluster.fate, cluster.entries().as_str()), (*fate, *entries), "{case}");
    }
}

#[test]
fn e1_only_the_primary_evicts_and_it_does_so_at_all_replicas() {
    let set = Set("ab2");
    assert_cases(&[
        ("its own victim", &[OWN_FIRST, set], Ordered, "ab2 ac1 ca1 | ab2 | ac1 ca1"),
        ("a nominated victim", &[BACKUP_FIRST, set], Ordered, "ab2 ac1 ca1 | ab2 | ac1 ca1"),
        (
            "one in use stays",
            &[BACKUP_FIRST, Use("ba1"), Use("ac1"), set],
            Ordered,
            "ab2 ac1 ba1 | ab2 ba1 | ac1",
        ),
        (
            "one with a hot copy stays",
            &[BACKUP_FIRST, Lend("ba1"), set],
            Ordered,
            "ab2 ac1 ba1 | ab2 ba1 | ac1",
        ),
        (
            "the primary is in a round",
            &[BACKUP_FIRST, Prepare('b'), Set("ac2")],
            Waiting,
            "ac1 ba1 ca1 | ba1 | ac1 ca1",
        ),
        (
            "after the round",
            &[BACKUP_FIRST, Prepare('b'), Set("ac2"), Resume],
            Ordered,
            "ac1 ac2 ca1 |  | ac1 ac2 ca1",
        ),
    ]);
}

#[test]
fn e2_a_replica_drops_only_entries_that_are_not_its_own() {
    let blocked = [Set("ba1 ba2 ba3"), Pause('b'), Set("ca1"), Wait(SECOND)];
    assert_cases(&[
        ("the primary does not answer", &blocked, Waiting, "ba1 ba2 ba3 | ba1 ba2 ba3 | "),
        (
            "a stray entry",
            &[Plant('a', "bc1"), Set("ab1 ab2"), Pause('b'), Set("ac1")],
            Ordered,
            "ab1 ab2 ac1 | ab1 ab2 | ac1",
        ),
        ("an expired entry", &[SetExpiring("ba1"), Pause('b'), Wait(SECOND * 60)], Ordered, "ba1 | ba1 | "),
    ]);
}

#[test]
fn e3_a_key_is_not_removed_between_the_read_and_the_write_of_a_command() {
    let set = Set("ab2");
    assert_cases(&[
        ("its own victim", &[OWN_FIRST, Pin("ab1"), set], Ordered, "ab1 ab2 ac1 | ab1 ab2 | ac1"),
        ("a nominated victim", &[BACKUP_FIRST, Pin("ba1"), set], Ordered, "ab2 ac1 ba1 | ab2 ba1 | ac1"),
        ("it expires", &[SetExpiring("ab1"), Pin("ab1"), Wait(SECOND * 60)], Ordered, "ab1 | ab1 | "),
    ]);
}

#[test]
fn e4_a_write_is_ordered_only_when_all_its_replicas_have_memory_for_it() {
    let full = "ab1 ac1 ca1 | ab1 | ac1 ca1";
    assert_cases(&[
        ("the primary is full", &[ForbidEviction, OWN_FIRST, Set("ab2")], Refused, full),
        ("the backup is full", &[ForbidEviction, OWN_FIRST, Set("ba1")], Refused, full),
        ("the entry does not grow", &[ForbidEviction, OWN_FIRST, Set("ab1")], Ordered, full),
        (
            "another node is full",
            &[ForbidEviction, OWN_FIRST, Set("bc1")],
            Ordered,
            "ab1 ac1 ca1 | ab1 bc1 | ac1 bc1 ca1",
        ),
        ("the backup has not answered", &[Pause('b'), Set("ab1")], Waiting, " |  | "),
        (
            "a delete follows a refusal",
            &[ForbidEviction, OWN_FIRST, Set("ba1"), Remove("ca1"), Set("ba1")],
            Ordered,
            "ab1 ac1 ba1 | ab1 ba1 | ac1",
        ),
    ]);
}

#[test]
fn e5_a_migration_may_overdraw_a_node_that_cannot_evict_but_only_so_far() {
    let keys = |entries| Size { bytes: 0, entries };
    let cases = [
        ("within the limit", 1, 9, 0, MemoryMessage::Grant(keys(1))),
        ("no migration", 1, 10, 0, MemoryMessage::Full(keys(0))),
        ("within the overdraft", 1, 11, 2, MemoryMessage::Grant(keys(1))),
        ("beyond it", 1, 12, 2, MemoryMessage::Full(keys(0))),
        ("the node's own write", 0, 10, 2, MemoryMessage::Full(keys(0))),
    ];
    for (case, from, used, overdraft, answer) in cases {
        let mut budget = Budget::new(0, 2);
        let mut outbox = Outbox::new();
        let occupancy = Occupancy {
            used: keys(used),
            limit: keys(10),
            overdraft: keys(overdraft),
            ..Occupancy::default()
        };
        budget.note_request(from, keys(1), Size::ZERO);
        budget.answer(&occupancy, &mut outbox);
        assert_eq!(outbox, [(from, answer)], "{case}");
    }
}

#[test]
fn e6_a_write_does_not_wait_for_a_victim_at_a_slow_node() {
    let set = Set("ac2");
    assert_cases(&[
        (
            "it is not known to be slow yet",
            &[OWN_FIRST, Pause('b'), set],
            Waiting,
            "ab1 ac1 ca1 | ab1 | ac1 ca1",
        ),
        (
            "it is the victim's backup",
            &[OWN_FIRST, Pause('b'), set, MOMENT],
            Ordered,
            "ab1 ac1 ac2 | ab1 | ac1 ac2",
        ),
        (
            "it is the victim's primary",
            &[BACKUP_FIRST, Pause('b'), set, MOMENT],
            Ordered,
            "ac1 ac2 ba1 | ba1 | ac1 ac2",
        ),
        (
            "its victim goes later",
            &[BACKUP_FIRST, Pause('b'), set, MOMENT, Resume],
            Ordered,
            "ac1 ac2 |  | ac1 ac2",
        ),
    ]);
}

#[test]
fn o11_expired_entries_are_deleted_at_all_replicas_and_before_any_live_one() {
    let expired = [Set("ac1 ca1"), SetExpiring("ba1"), StopWorker('b'), Wait(SECOND)];
    let then = |steps: &[Step]| [&expired, steps].concat();
    assert_cases(&[
        ("by the primary", &[SetExpiring("ab1 ca1"), Wait(SECOND)], Ordered, " |  | "),
        ("the backup waits for it", &expired, Ordered, "ac1 ba1 ca1 | ba1 | ac1 ca1"),
        (
            "a write replaces it",
            &then(&[ForbidEviction, Prepare('a'), Set("ba1")]),
            Ordered,
            "ac1 ba1 ca1 | ba1 | ac1 ca1",
        ),
        ("the backup asks in the end", &then(&[Wait(BACKUP_PATIENCE)]), Ordered, "ac1 ca1 |  | ac1 ca1"),
        ("in place of an eviction", &then(&[Set("ac2")]), Ordered, "ac1 ac2 ca1 |  | ac1 ac2 ca1"),
        (
            "in place of a refusal",
            &then(&[ForbidEviction, Set("ac2")]),
            Ordered,
            "ac1 ac2 ca1 |  | ac1 ac2 ca1",
        ),
    ]);
}
