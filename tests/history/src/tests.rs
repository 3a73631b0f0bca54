//! Histories that the check must accept, and histories that it must reject.

use std::time::Duration;

use crate::check::{Anomaly, check};
use crate::guarantee::{Eviction, Guarantee};
use crate::operation::Call::{
    CompareAndDelete, CompareAndSet, Delete, DeleteAndCount, Expire, Flush, Get, GetAndDelete, Increment,
    Set, SetIfAbsent, SetIfPresent,
};
use crate::operation::{Call, Operation, Outcome, Reply, Value};

const OK: Outcome = Outcome::Replied(Reply::Done);
const YES: Outcome = Outcome::Replied(Reply::Flag(true));
const NO: Outcome = Outcome::Replied(Reply::Flag(false));
const NIL: Outcome = Outcome::Replied(Reply::Value(None));
const FAILED: Outcome = Outcome::Failed;
const VALID: [Option<Anomaly>; 2] = [None; 2];
const BAD_READS: [Option<Anomaly>; 2] = [Some(Anomaly::Reads); 2];
const BAD_WRITES: [Option<Anomaly>; 2] = [Some(Anomaly::Writes); 2];

/// The seconds of call and end, the call and its outcome.
type Row = (u64, u64, Call, Outcome);

fn is(value: Value) -> Outcome {
    Outcome::Replied(Reply::Value(Some(value)))
}

fn operations(rows: &[Row]) -> Vec<Operation> {
    let operation = |&(called, ended, call, outcome): &Row| {
        let [called, ended] = [called, ended].map(Duration::from_secs);
        Operation { node: 0, call, called, ended, outcome }
    };
    rows.iter().map(operation).collect()
}

/// The anomalies in an Owned and in a Replicated group. Entries may be lost from second 100 to 110.
fn anomalies(rows: &[Row]) -> [Option<Anomaly>; 2] {
    [false, true].map(|is_replicated| {
        let losses = vec![Duration::from_secs(100)..Duration::from_secs(110)];
        let guarantee =
            Guarantee { is_replicated, losses, expiry_grace: Duration::from_secs(5), eviction: None };
        check(&operations(rows), &guarantee).err().map(|violation| violation.anomaly)
    })
}

#[test]
fn a_sequential_history_is_valid_only_with_the_right_replies() {
    let steps = [
        (Get, NIL, is(1)),
        (SetIfAbsent(10, None), YES, NO),
        (SetIfAbsent(20, None), NO, YES),
        (CompareAndSet(20, 30), NO, YES),
        (CompareAndSet(10, 30), YES, NO),
        (Increment(2), is(32), is(2)),
        (GetAndDelete, is(32), NIL),
        (DeleteAndCount, NO, YES),
        (Increment(3), is(3), is(35)),
        (Flush, OK, NO),
        (Get, NIL, is(3)),
        (SetIfPresent(40), NO, YES),
        (Set(50, None), OK, NO),
        (SetIfPresent(60), YES, NO),
        (CompareAndDelete(50), NO, YES),
        (CompareAndDelete(60), YES, NO),
        (Get, NIL, is(60)),
    ];
    let rows: Vec<Row> =
        (0..).zip(steps).map(|(at, (call, right, _))| (2 * at, 2 * at + 1, call, right)).collect();
    assert_eq!(anomalies(&rows), VALID);
    for (index, (call, _, wrong)) in steps.into_iter().enumerate() {
        let mut rows = rows[..=index].to_vec();
        rows[index].3 = wrong;
        assert_eq!(anomalies(&rows), if call == Get { BAD_READS } else { BAD_WRITES }, "{call}");
    }
}

#[test]
fn concurrent_atomic_operations_have_one_winner() {
    let lock = |second| [(0, 9, SetIfAbsent(1, None), YES), (1, 2, SetIfAbsent(2, None), second)];
    assert_eq!([NO, YES].map(|second| anomalies(&lock(second))), [VALID, BAD_WRITES]);
    let count =
        |second| [(0, 1, Set(1, None), OK), (2, 5, DeleteAndCount, YES), (3, 4, DeleteAndCount, second)];
    assert_eq!([NO, YES].map(|second| anomalies(&count(second))), [VALID, BAD_WRITES]);
}

#[test]
fn only_replicated_reads_may_go_back_during_a_write() {
    let rows = [(0, 1, Set(1, None), OK), (2, 9, Set(2, None), OK), (3, 4, Get, is(2)), (5, 6, Get, is(1))];
    assert_eq!(anomalies(&rows), [Some(Anomaly::Reads), None]);
}

#[test]
fn no_read_is_older_than_an_acknowledged_write() {
    let writes = [(0, 1, Set(1, None), OK), (2, 3, Set(2, None), OK), (4, 9, Increment(5), FAILED)];
    let read = |outcome| anomalies(&[&writes[..], &[(5, 6, Get, outcome)]].concat());
    assert_eq!([is(2), is(7), is(1), is(6), NIL].map(read), [VALID, VALID, BAD_READS, BAD_READS, BAD_READS]);
}

#[test]
fn replicas_agree_after_concurrent_writes() {
    let rows = [(0, 3, Set(1, None), OK), (0, 3, Set(2, None), OK), (4, 5, Get, is(2)), (6, 7, Get, is(1))];
    assert_eq!(anomalies(&rows), BAD_READS);
}

#[test]
fn a_failed_write_takes_effect_at_most_once() {
    let sum = |sum| {
        anomalies(&[(0, 1, Increment(5), FAILED), (2, 3, Increment(1), is(1)), (4, 5, Increment(1), is(sum))])
    };
    assert_eq!([2, 7, 12].map(sum), [VALID, VALID, BAD_WRITES]);
}

#[test]
fn a_failed_write_does_not_replace_a_later_set() {
    let late = |ended, outcome| {
        anomalies(&[(0, ended, Set(1, None), outcome), (2, 3, Set(2, None), OK), (6, 7, Get, is(1))])
    };
    assert_eq!([late(1, FAILED), late(2, FAILED), late(1, Outcome::Pending)], [BAD_READS, VALID, VALID]);
}

#[test]
fn an_entry_lives_for_its_ttl() {
    let writes = [(0, 3, Set(1, Some(Duration::from_secs(10))), OK), (4, 5, Increment(1), is(2))];
    let read = |(at, outcome)| anomalies(&[&writes[..], &[(at, at, Get, outcome)]].concat());
    assert_eq!(
        [(9, NIL), (10, NIL), (18, is(2)), (19, is(2))].map(read),
        [BAD_READS, VALID, VALID, BAD_READS]
    );
}

#[test]
fn an_entry_that_was_found_expired_never_returns() {
    let set = (0, 0, Set(1, Some(Duration::from_secs(10))), OK);
    let renew = Expire(Duration::from_secs(60));
    let after_miss = |row| anomalies(&[set, (10, 10, Get, NIL), row]);
    assert_eq!(after_miss((11, 11, Get, is(1))), BAD_READS);
    assert_eq!(after_miss((11, 11, Increment(1), is(2))), BAD_READS);
    assert_eq!(after_miss((11, 11, Increment(1), is(1))), VALID);
    assert_eq!(after_miss((11, 11, renew, YES)), BAD_READS);
    assert_eq!(anomalies(&[set, (10, 10, renew, NO), (11, 11, Get, is(1))]), BAD_READS);

    let beside_a_write = [set, (9, 20, Set(2, None), OK), (10, 10, Get, NIL), (11, 11, Get, is(1))];
    assert_eq!(anomalies(&beside_a_write), BAD_READS);
}

#[test]
fn an_entry_is_not_missing_while_its_ttl_is_renewed() {
    let set = (0, 0, Set(1, Some(Duration::from_secs(10))), OK);
    let renew = (9, 12, Expire(Duration::from_secs(60)), YES);
    let read = |outcome| anomalies(&[set, renew, (11, 11, Get, outcome), (30, 30, Get, is(1))]);
    assert_eq!([is(1), NIL].map(read), [VALID, BAD_READS]);
}

#[test]
fn a_shorter_ttl_replaces_the_former_one() {
    let writes = [(0, 0, Set(1, None), OK), (1, 1, Expire(Duration::from_secs(10)), YES)];
    let read = |(at, outcome)| anomalies(&[&writes[..], &[(at, at, Get, outcome)]].concat());
    assert_eq!([(9, NIL), (11, NIL), (17, is(1))].map(read), [BAD_READS, VALID, BAD_READS]);
}

#[test]
fn only_entries_from_before_the_end_of_a_large_failure_may_be_lost() {
    let lost = |(set, get)| anomalies(&[(set, set, Set(1, None), OK), (get, get, Get, NIL)]);
    assert_eq!([(0, 99), (0, 200), (105, 106), (111, 200)].map(lost), [BAD_READS, VALID, VALID, BAD_READS]);
}

#[test]
fn no_failure_brings_an_old_value_back() {
    for write in [Set(2, None), Delete, Flush] {
        assert_eq!(
            anomalies(&[(0, 1, Set(1, None), OK), (101, 102, write, OK), (105, 106, Get, is(1))]),
            BAD_READS
        );
    }
}

#[test]
fn a_violation_shows_only_the_operations_that_matter() {
    let mut rows =
        vec![(0, 1, Set(1, None), OK), (60, 61, Delete, OK), (62, 63, Get, is(1)), (64, 65, Flush, OK)];
    rows.extend((2..50).map(|at| (at, at, Get, is(1))));
    let violation = check(&operations(&rows), &Guarantee::default()).unwrap_err();
    assert_eq!((violation.at.as_secs(), &violation.operations), (63, &operations(&rows[..3])));
    assert!(violation.to_string().ends_with("62.0000 ..  63.0000 n0 get: 1"), "{violation}");
}

/// The anomalies in groups that evict, if the value 1 was set at second 0. There is a fault from second 100 to 110.
fn anomalies_with_eviction(rows: &[Row]) -> [Option<Anomaly>; 2] {
    let operations = operations(&[&[(0, 0, Set(1, None), OK)], rows].concat());
    [false, true].map(|is_replicated| {
        let eviction = Eviction {
            min_lifetime: Duration::from_secs(5),
            replication_time: Duration::from_secs(3),
            faults: vec![Duration::from_secs(100)..Duration::from_secs(110)],
        };
        let guarantee = Guarantee { is_replicated, eviction: Some(eviction), ..Guarantee::default() };
        check(&operations, &guarantee).err().map(|violation| violation.anomaly)
    })
}

#[test]
fn any_entry_but_a_new_one_may_be_evicted() {
    let read = |at| anomalies_with_eviction(&[(at, at, Get, NIL)]);
    assert_eq!([4, 5].map(read), [BAD_READS, VALID]);
    let lock = |at| anomalies_with_eviction(&[(at, at, SetIfAbsent(2, None), YES)]);
    assert_eq!([4, 5].map(lock), [BAD_WRITES, VALID]);
}

#[test]
fn no_read_returns_an_entry_that_a_conditional_write_has_found_evicted() {
    for write in [SetIfPresent(2), CompareAndDelete(1), CompareAndSet(1, 2), DeleteAndCount] {
        for at in [10, 105] {
            let read =
                |outcome| anomalies_with_eviction(&[(at, at, write, NO), (at + 1, at + 1, Get, outcome)]);
            assert_eq!([NIL, is(1)].map(read), [VALID, BAD_READS], "{write} at {at}");
        }
    }
}

#[test]
fn only_replicated_reads_may_go_back_during_an_eviction() {
    let after_miss = |row| anomalies_with_eviction(&[(10, 10, Get, NIL), row]);
    assert_eq!(after_miss((13, 13, Get, is(1))), [Some(Anomaly::Reads), None]);
    assert_eq!(after_miss((14, 14, Get, is(1))), BAD_READS);
    assert_eq!(after_miss((11, 11, Increment(1), is(2))), BAD_READS);
}

#[test]
fn an_eviction_that_only_a_replicated_read_has_seen_may_fail_with_its_primary() {
    let returns = |at| anomalies_with_eviction(&[(at, at, Get, NIL), (200, 200, Increment(1), is(2))]);
    let only_replicated = [Some(Anomaly::Reads), None];
    assert_eq!([96, 97, 110, 111].map(returns), [BAD_READS, only_replicated, only_replicated, BAD_READS]);
}

#[test]
fn a_refused_write_changes_nothing() {
    let writes = [(0, 1, Set(1, None), OK), (2, 5, Set(2, None), Outcome::Refused)];
    for at in [3, 6] {
        let read = |outcome| anomalies(&[&writes[..], &[(at, at, Get, outcome)]].concat());
        assert_eq!([is(1), is(2), NIL].map(read), [VALID, BAD_READS, BAD_READS]);
    }
}

#[test]
fn only_a_group_that_cannot_evict_refuses_writes_and_never_a_delete() {
    let wrong = [Some(Anomaly::Refusal); 2];
    assert_eq!(anomalies(&[(1, 2, Delete, Outcome::Refused)]), wrong);
    assert_eq!(anomalies_with_eviction(&[(1, 2, Set(2, None), Outcome::Refused)]), wrong);
}

#[test]
fn an_earlier_failure_does_not_excuse_the_return_of_an_evicted_entry() {
    let losses = vec![Duration::from_secs(100)..Duration::from_secs(110)];
    let guarantee = Guarantee { losses, eviction: Some(Eviction::default()), ..Guarantee::default() };
    let rows = |at| [(0, 1, Set(1, None), OK), (at, at, Get, NIL), (200, 200, Get, is(1))];
    assert_eq!([110, 111].map(|at| check(&operations(&rows(at)), &guarantee).is_ok()), [true, false]);
}
