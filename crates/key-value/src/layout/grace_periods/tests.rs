//! How long each decision that costs entries is delayed.

use super::*;
use crate::layout::fixtures::Event::{self, *};
use crate::layout::fixtures::{SECOND, poll};
use crate::layout::recovery;

/// Polls once a second, and returns the first second in which `decides` is true.
fn delay(
    events: &[Event],
    decides: impl Fn(&mut GracePeriods, &ClusterStatus, Instant) -> bool,
) -> Option<u32> {
    let cluster = poll("abcd", events);
    let mut periods = GracePeriods::default();
    let start = Instant::now();
    // The same problem earlier, with a healthy poll in between, must not shorten the wait.
    decides(&mut periods, &cluster, start);
    decides(&mut periods, &poll("abcd", &[]), start);
    (0..60).find(|second| decides(&mut periods, &cluster, start + SECOND * (100 + second)))
}

#[test]
fn a_group_starts_empty_only_after_silent_members_have_had_time_to_return() {
    let cases: &[(&str, &[Event], u32)] = &[
        ("a layout is continued", &[Silent("d")], 0),
        ("all answer", &[Restarted("abcd", 1)], 0),
        ("no node has entries", &[Restarted("abc", 1), Silent("d")], 3),
        ("entries are at stake", &[Expired("a", 9), Restarted("bc", 1), Silent("d")], 10),
    ];
    for (case, events, seconds) in cases {
        let waited = delay(events, |periods, cluster, now| {
            periods.before_emptying(cluster, recovery::base(cluster), now).is_none()
        });
        assert_eq!(waited, Some(*seconds), "{case}");
    }
}

#[test]
fn l6_a_link_between_participants_is_resolved_only_if_it_stays_broken() {
    let broken = CannotReach("b", "c");
    let cases: &[(&str, &[Event], Option<u32>)] = &[
        ("all replicas exist", &[broken], Some(2)),
        ("keys lack a replica", &[broken, LaidOut(|layout| layout.current[3].has_failed = true)], Some(10)),
        ("one end is no participant", &[broken, Restarted("c", 1)], None),
    ];
    for (case, events, seconds) in cases {
        let waited = delay(events, |periods, cluster, now| {
            periods.intent(cluster, recovery::base(cluster), SECOND, now) != Intent::FollowMembership
        });
        assert_eq!(waited, *seconds, "{case}");
    }
}
