//! A table of cases for each rule of a node's part in the agreement.

use groupcache_cluster::settings::Settings;

use super::*;
use crate::layout::fixtures::{SECOND, epoch, instance, layout};

use Serves::{Nothing, Reads, ReadsAndWrites};
use Step::*;

/// Rounds are given by number, and times in seconds since the start. A round times out at second 2.
#[derive(Clone, Copy)]
enum Step {
    Prepare(u64),
    PrepareWithoutLease(u64),
    Install(u64),
    Activate(u64),
    Abort(u64),
    Tick(u32),
    LeaseUntil(u32),
    Unfenceable(u32, u32),
    Expire,
    ClockPause,
}

#[derive(Debug, PartialEq)]
enum Serves {
    Nothing,
    Reads,
    ReadsAndWrites,
}

/// A node that has activated layout 1, after these steps.
fn after(steps: &[Step], start: Instant) -> Agreement {
    let at = |second: u32| start + SECOND * second;
    let mut agreement = Agreement::new();
    for step in [Prepare(1), Install(1), Activate(1)].iter().chain(steps) {
        match *step {
            Prepare(number) => assert!(agreement.prepare(epoch(number), true, at(2))),
            PrepareWithoutLease(number) => assert!(agreement.prepare(epoch(number), false, at(2))),
            Install(number) => {
                let placement =
                    Placement::new(layout(number, "abc"), instance('a'), &Settings::new("g", 1 << 20));
                agreement.install(Arc::new(placement));
            }
            Activate(number) => drop(agreement.activate(epoch(number))),
            Abort(number) => agreement.abort(epoch(number)),
            Tick(second) => {
                agreement.expire_round(at(second));
            }
            LeaseUntil(second) => agreement.note_lease(Some(at(second))),
            Unfenceable(since, until) => agreement.note_unfenceable(at(since), at(until)),
            Expire => agreement.note_expiry(LeaseEnd::Known),
            ClockPause => agreement.note_expiry(LeaseEnd::Unknown),
        }
    }
    agreement
}

fn assert_serves(cases: &[(&str, &[Step], Serves)]) {
    for (case, steps, expected) in cases {
        let agreement = after(steps, Instant::now());
        assert_eq!(agreement.may_read(), *expected != Nothing, "reads: {case}");
        assert_eq!(agreement.may_write(), *expected == ReadsAndWrites, "writes: {case}");
    }
}

#[test]
fn l1_a_node_is_in_one_round_at_a_time_and_only_in_later_ones() {
    let of_other = Epoch { number: 3, coordinator: instance('b') };
    let cases: &[(&str, &[Step], Epoch, bool)] = &[
        ("a later round", &[], epoch(2), true),
        ("the same round", &[], epoch(1), false),
        ("before an aborted round", &[Prepare(3), Abort(3)], epoch(2), false),
        ("the coordinator starts over", &[Prepare(2)], epoch(3), true),
        ("another coordinator", &[Prepare(2), Tick(1)], of_other, false),
        ("the same after an abort", &[Prepare(2), Abort(2)], of_other, true),
        ("the same after the timeout", &[Prepare(2), Tick(2)], of_other, true),
    ];
    for (case, steps, epoch, joins) in cases {
        let now = Instant::now();
        let mut agreement = after(steps, now);
        assert_eq!(agreement.prepare(*epoch, true, now), *joins, "{case}");
        assert_eq!(agreement.is_open(*epoch), *joins, "{case}");
    }
}

#[test]
fn a_round_stops_writes_and_a_pending_layout_stops_reads() {
    assert_serves(&[
        ("prepared", &[Prepare(2)], Reads),
        ("aborted", &[Prepare(2), Abort(2)], ReadsAndWrites),
        ("timed out", &[Prepare(2), Tick(2)], ReadsAndWrites),
        ("a late abort", &[Prepare(2), Prepare(3), Abort(2)], Reads),
        ("installed", &[Prepare(2), Install(2)], Nothing),
        ("installed and aborted", &[Prepare(2), Install(2), Abort(2)], Nothing),
        ("installed and timed out", &[Prepare(2), Install(2), Tick(2)], Nothing),
        ("activated", &[Prepare(2), Install(2), Activate(2)], ReadsAndWrites),
        ("a late activation", &[Prepare(3), Install(3), Activate(2)], Nothing),
        ("activated in the next round", &[Prepare(2), Install(2), Prepare(3), Activate(2)], Reads),
    ]);
}

#[test]
fn l2_a_node_serves_only_with_an_unbroken_lease_since_its_round_began() {
    assert_serves(&[
        ("a new lease", &[Expire, LeaseUntil(9)], Nothing),
        ("a new round", &[Expire, Prepare(2), Install(2), Activate(2)], ReadsAndWrites),
        ("no lease at its start", &[Expire, PrepareWithoutLease(2), Install(2), Activate(2)], Nothing),
        ("a suspended lease", &[PrepareWithoutLease(2), Install(2), Activate(2)], ReadsAndWrites),
        ("expired when prepared", &[Prepare(2), Expire, Install(2), Activate(2)], Nothing),
        ("expired when installed", &[Prepare(2), Install(2), Expire, Activate(2)], Nothing),
    ]);
}

#[test]
fn l3_the_gap_is_the_time_in_which_the_node_could_have_been_excluded() {
    let cases: &[(&str, &[Step], Option<u32>)] = &[
        ("renewed", &[LeaseUntil(4), LeaseUntil(12)], Some(0)),
        ("expired", &[LeaseUntil(4), Expire], Some(6)),
        ("a new lease", &[LeaseUntil(4), Expire, LeaseUntil(12)], Some(6)),
        ("unfenceable throughout", &[LeaseUntil(4), Unfenceable(3, 8), Expire, Unfenceable(7, 12)], Some(0)),
        ("unfenceable too late", &[LeaseUntil(4), Expire, Unfenceable(5, 12)], Some(6)),
        ("the clock was paused", &[LeaseUntil(12), ClockPause], None),
    ];
    for (case, steps, seconds) in cases {
        let start = Instant::now();
        let status = after(steps, start).status(None, true, start + SECOND * 10);
        assert_eq!(status.active.unwrap().gap, seconds.map(|seconds| SECOND * seconds), "{case}");
    }
}
