//! Simulated clients on a paused clock, so that every count is exact.

use std::time::Duration;

use futures::future::join_all;
use proptest::prelude::*;
use tokio::time::{sleep, sleep_until};

use super::*;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const LIMIT: u64 = 8 * MIB;
const DEADLINE: Duration = Duration::from_secs(2);
/// How long the clients of a simulation keep calling.
const SECONDS: u32 = 20;

/// The calls of one kind of client.
#[derive(Clone, Copy)]
struct Calls {
    group: &'static str,
    bytes: u64,
    /// How long a response holds its memory.
    send: Duration,
    /// How much longer the client needs to read it from the socket buffers.
    read: Duration,
    deadline: Duration,
}

/// The budget can send 32 of these per second.
const FLOOD: Calls =
    Calls { group: "flood", bytes: MIB, send: ms(250), read: Duration::ZERO, deadline: DEADLINE };
const BYSTANDER: Calls = Calls { group: "other", bytes: 8 * KIB, send: ms(1), ..FLOOD };

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    in_time: u32,
    rejected: u32,
    late: u32,
}

impl Calls {
    /// Makes a call at each of these times from now, however long the earlier ones take.
    async fn at(self, budget: &Budget, times: impl Iterator<Item = Duration>) -> Counts {
        let start = Instant::now();
        let calls = times.map(|time| tokio::spawn(self.call(budget.clone(), start + time)));
        let mut counts = Counts::default();
        for result in join_all(calls).await {
            match result.expect("a call does not panic") {
                Ok(()) => counts.in_time += 1,
                Err(PermitError::Overloaded) => counts.rejected += 1,
                Err(PermitError::Timeout) => counts.late += 1,
            }
        }
        counts
    }

    async fn per_second(self, budget: &Budget, rate: u32) -> Counts {
        self.at(budget, (0..rate * SECONDS).map(|n| Duration::from_secs(n.into()) / rate)).await
    }

    async fn call(self, budget: Budget, start: Instant) -> Result<(), PermitError> {
        sleep_until(start).await;
        let arrived = Instant::now();
        let deadline = Instant::now() + self.deadline;
        let reserved = budget.reserve_by(GroupId::of(self.group), self.bytes, deadline, IfLate::Reject).await;
        assert!(Instant::now() <= deadline);
        assert!(!matches!(reserved, Err(PermitError::Overloaded)) || Instant::now() == arrived);
        let grant = reserved?;
        sleep_until(deadline.min(Instant::now() + self.send)).await;
        drop(grant);
        if Instant::now() + self.read < deadline { Ok(()) } else { Err(PermitError::Timeout) }
    }
}

/// A budget in which the responses of one group and size may take [`LIMIT`].
fn budget() -> Budget {
    Budget::fixed(2 * LIMIT)
}

fn all_in_time(calls: u32) -> Counts {
    Counts { in_time: calls, ..Counts::default() }
}

/// Catches: a queue so long that every response is sent too late, and a flood that fails the calls of another group.
#[tokio::test(start_paused = true)]
async fn goodput_holds_beyond_capacity() {
    let buffered = Calls { send: ms(100), read: ms(400), ..FLOOD };
    for (flood, capacity) in [(FLOOD, 32), (buffered, 80), (Calls { send: ms(1_000), ..FLOOD }, 8)] {
        for factor in [1, 2, 10] {
            let budget = budget();
            let (flood, others) =
                tokio::join!(flood.per_second(&budget, capacity * factor), BYSTANDER.per_second(&budget, 50));
            let case = format!("{factor} times {capacity} per second: {flood:?}");
            assert!(flood.in_time >= capacity * SECONDS * 9 / 10, "{case}");
            assert!(flood.late <= capacity * factor * SECONDS / 10, "{case}");
            assert_eq!(others, all_in_time(50 * SECONDS), "{case}");
            assert_eq!((budget.taken(), budget.has_waiting()), (0, false));
        }
    }
}

/// Catches: rejections of calls that have enough time to wait.
#[tokio::test(start_paused = true)]
async fn bursts_below_capacity_are_served_completely_also_after_overload() {
    let budget = budget();
    assert!(FLOOD.per_second(&budget, 320).await.rejected > 0);
    // Every 2 s, as many calls as can be sent before their deadline. They arrive within 0.3 s.
    let bursts = (0..10).flat_map(|burst| (0..56).map(move |n| ms(2_000 * burst + 5 * n)));
    assert_eq!(FLOOD.at(&budget, bursts).await, all_in_time(560));
}

/// Catches: one short deadline that makes the queue reject calls with longer ones.
#[tokio::test(start_paused = true)]
async fn each_call_is_admitted_by_its_own_deadline() {
    let budget = budget();
    let patient = Calls { deadline: ms(30_000), ..FLOOD };
    let hurried = Calls { deadline: ms(500), ..FLOOD };
    let (patient, hurried) = tokio::join!(
        patient.at(&budget, (0..600).map(|n| ms(10 * n))),
        hurried.at(&budget, (1..6).map(|n| ms(1_000 * n)))
    );
    assert_eq!((patient, hurried), (all_in_time(600), Counts { rejected: 5, ..Counts::default() }));
}

#[tokio::test(start_paused = true)]
async fn groups_share_the_budget_equally_whatever_they_ask_for() {
    let budget = budget();
    let other = Calls { group: "other", ..FLOOD };
    let (flood, modest) = tokio::join!(FLOOD.per_second(&budget, 320), other.per_second(&budget, 12));
    assert_eq!(modest, all_in_time(12 * SECONDS));
    assert!(flood.in_time >= 18 * SECONDS, "{flood:?}");
    let (flood, greedy) = tokio::join!(FLOOD.per_second(&budget, 320), other.per_second(&budget, 40));
    assert!(flood.in_time.min(greedy.in_time) >= 15 * SECONDS, "{flood:?}, {greedy:?}");
}

#[tokio::test(start_paused = true)]
async fn smaller_responses_overtake_a_flood_in_their_own_group() {
    let budget = budget();
    let small = Calls { group: FLOOD.group, deadline: ms(2), ..BYSTANDER };
    let medium = Calls { bytes: 200 * KIB, send: ms(50), ..FLOOD };
    let (_, small, medium) = tokio::join!(
        FLOOD.per_second(&budget, 320),
        small.per_second(&budget, 50),
        medium.per_second(&budget, 20)
    );
    assert_eq!((small, medium), (all_in_time(50 * SECONDS), all_in_time(20 * SECONDS)));
}

/// Catches: large responses that never find enough memory free at once.
#[tokio::test(start_paused = true)]
async fn a_flood_of_small_responses_does_not_starve_large_ones() {
    let budget = budget();
    let small = Calls { bytes: 60 * KIB, send: ms(500), ..FLOOD };
    let large = Calls { bytes: LIMIT, ..FLOOD };
    let (small, large) = tokio::join!(small.per_second(&budget, 500), large.per_second(&budget, 1));
    assert!(small.rejected > 0);
    assert_eq!(large, all_in_time(SECONDS));
}

/// Catches: one response that holds the whole budget for as long as its client reads.
#[tokio::test(start_paused = true)]
async fn slow_readers_of_the_largest_values_delay_only_each_other() {
    let budget = budget();
    let slow = Calls { bytes: LIMIT, send: ms(4_000), deadline: ms(30_000), ..FLOOD };
    let (slow, small, large) = tokio::join!(
        slow.at(&budget, [Duration::ZERO; 5].into_iter()),
        BYSTANDER.per_second(&budget, 50),
        FLOOD.per_second(&budget, 10)
    );
    assert_eq!([slow, small, large], [5, 50 * SECONDS, 10 * SECONDS].map(all_in_time));
}

#[tokio::test(start_paused = true)]
async fn a_response_that_must_not_be_rejected_waits_until_its_deadline() {
    let budget = budget();
    let group = GroupId::of("g");
    let _held = budget.try_reserve(group, LIMIT).expect("the budget is free");
    let reserve = |time, if_late| budget.reserve_by(group, LIMIT, Instant::now() + time, if_late);
    let mut first = Box::pin(reserve(ms(60_000), IfLate::Reject));
    assert!(futures::poll!(&mut first).is_pending());
    sleep(ms(10_000)).await;
    assert_eq!(reserve(DEADLINE, IfLate::Reject).await.err(), Some(PermitError::Overloaded));
    assert_eq!(reserve(DEADLINE, IfLate::Wait).await.err(), Some(PermitError::Timeout));
}

/// Catches: a flood in one group that makes every GetMany of the others fail.
#[test]
fn a_flood_leaves_memory_for_other_sizes_and_groups() {
    let budget = budget();
    let fill = |group, bytes| -> Vec<_> {
        std::iter::from_fn(|| budget.try_reserve(GroupId::of(group), bytes)).collect()
    };
    let held = [fill("flood", MIB), fill("flood", 32 * KIB), fill("other", MIB / 2), fill("third", 8 * KIB)];
    assert_eq!(held.each_ref().map(Vec::len), [8, 128, 4, 128]);
    assert_eq!(budget.taken(), 15 * MIB);
}

/// Catches: two calls that each hold half of the memory while they wait for more, and a second overdraft.
#[tokio::test]
async fn of_the_reservations_that_outgrow_the_budget_one_at_a_time_continues() {
    let budget = Budget::fixed(4 * MIB);
    let mut first = budget.reserve(GroupId(1), MIB).await;
    let second = budget.reserve(GroupId(1), MIB).await;
    assert!(first.try_grow(1), "it is already that large");
    assert!(first.try_grow(3 * MIB) && first.try_grow(64 * MIB));
    let mut second = Box::pin(second.grow(8 * MIB));
    assert!(futures::poll!(&mut second).is_pending());
    first.shrink(16 * MIB);
    assert!(futures::poll!(&mut second).is_pending());
    assert_eq!(budget.taken(), 17 * MIB);
    first.shrink(8 * KIB);
    let second = second.await;
    assert_eq!(budget.taken(), 8 * MIB + 8 * KIB);
    drop((first, second));
    assert!(budget.0.queues.lock().is_empty());
}

proptest! {
    /// Catches: memory beyond the bound, memory lost by a canceled call, and calls that wait while nothing is sent.
    #[test]
    fn memory_is_bounded_and_returned_in_any_order(
        steps in prop::collection::vec((0..3u64, 12..=23u32, prop::option::of(any::<prop::sample::Index>())), 1..200)
    ) {
        let budget = Budget::fixed(LIMIT);
        let mut reservations = Vec::new();
        for (group, size, dropped) in steps {
            reservations.push(budget.empty_reservation(GroupId(group)).enqueue(1 << size, None).0);
            if let Some(index) = dropped {
                reservations.swap_remove(index.index(reservations.len()));
            }
            prop_assert!(budget.taken() <= LIMIT + (1 << 23));
            prop_assert!(!budget.has_waiting() || budget.taken() > 0);
        }
        drop(reservations);
        prop_assert_eq!((budget.taken(), budget.has_waiting()), (0, false));
        prop_assert!(budget.0.queues.lock().is_empty());
    }
}
