//! Tests of flights with a paused clock.

use std::future::pending;
use std::time::Duration;

use groupcache_memory::table_budget::TableBudget;
use groupcache_store::scale::Scale;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::*;
use crate::generation::{Generations, PurgeEffect};

const HASH: u64 = 42;

/// Runs a flight in a task of its own, if one has started.
pub(super) fn spawn_flight<T, F>(leader: Option<FlightLeader<T>>, run: impl FnOnce(Arc<FlightLeader<T>>) -> F)
where
    T: Clone + Send + Sync + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let Some(leader) = leader.map(Arc::new) else { return };
    let run = run(leader.clone());
    spawn_flights(async move {
        let result = while_active([&*leader].into_iter(), run).await;
        if let (Some(result), Some(leader)) = (result, Arc::into_inner(leader)) {
            leader.finish(result);
        }
    });
}

struct Fixture {
    flights: Arc<Flights<u32>>,
    generations: Generations,
    key: Key,
}

impl Fixture {
    fn new(limit: usize) -> Self {
        let generations =
            Generations::new(Instant::now(), PurgeEffect::default(), Scale::FULL, &TableBudget::unlimited());
        Fixture { flights: Arc::new(Flights::new(limit)), generations, key: Key::new("k", 9).unwrap() }
    }

    fn start(&self) -> PurgeState {
        self.generations.purge_state(HASH, Instant::now())
    }

    fn join_or_start<F>(
        &self,
        run: impl FnOnce(Arc<FlightLeader<u32>>) -> F,
    ) -> Result<Waiter<u32>, TooManyFlights>
    where
        F: Future<Output = u32> + Send + 'static,
    {
        self.join_or_start_as(JoinPolicy::Shared, run)
    }

    fn join_or_start_as<F>(
        &self,
        policy: JoinPolicy,
        run: impl FnOnce(Arc<FlightLeader<u32>>) -> F,
    ) -> Result<Waiter<u32>, TooManyFlights>
    where
        F: Future<Output = u32> + Send + 'static,
    {
        let (waiter, leader) = self.flights.join_or_start(&self.key, HASH, self.start(), policy)?;
        spawn_flight(leader, run);
        Ok(waiter)
    }

    /// Starts a flight that returns `result` once it is notified.
    fn start_held(&self, result: u32) -> (Waiter<u32>, Arc<Notify>) {
        let go = Arc::new(Notify::new());
        let go_too = go.clone();
        let run = |_| async move {
            go_too.notified().await;
            result
        };
        (self.join_or_start(run).unwrap(), go)
    }

    /// Joins a flight that must be running.
    fn join(&self) -> Waiter<u32> {
        let joined = self.join_or_start(|_| async { unreachable!("it joins the running flight") }).unwrap();
        assert!(joined.joined);
        joined
    }

    async fn wait_until_empty(&self) {
        while self.flights.running() > 0 {
            tokio::task::yield_now().await;
        }
        assert!(self.flights.shards.iter().all(|shard| shard.0.lock().iter().all(HashTable::is_empty)));
    }
}

fn in_a_second() -> Instant {
    Instant::now() + Duration::from_secs(1)
}

#[tokio::test(start_paused = true)]
async fn a_thousand_waiters_share_one_flight() {
    let fixture = Fixture::new(1);
    let first = fixture.join_or_start(|_| async { 7 }).unwrap();
    let others: Vec<_> = (0..999).map(|_| fixture.join()).collect();
    assert_eq!(first.wait(in_a_second()).await, Ok(7));
    for other in others {
        assert_eq!(other.wait(in_a_second()).await, Ok(7));
    }
    fixture.wait_until_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_flight_continues_when_its_first_waiter_leaves() {
    let fixture = Fixture::new(1);
    let (first, go) = fixture.start_held(7);
    let other = fixture.join();
    assert_eq!(first.wait(Instant::now()).await, Err(WaitError::Deadline));
    go.notify_one();
    assert_eq!(other.wait(in_a_second()).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn an_unsent_flight_stops_with_its_last_waiter() {
    let fixture = Fixture::new(1);
    drop(fixture.join_or_start(|_| pending()).unwrap());
    fixture.wait_until_empty().await;
    let next = fixture.join_or_start(|_| async { 8 }).unwrap();
    assert!(!next.joined);
    assert_eq!(next.wait(in_a_second()).await, Ok(8));
}

#[tokio::test(start_paused = true)]
async fn a_sent_flight_continues_without_waiters_and_can_be_joined() {
    let fixture = Fixture::new(1);
    let sent = Arc::new(Notify::new());
    let go = Arc::new(Notify::new());
    let sent_too = sent.clone();
    let go_too = go.clone();
    let first = fixture
        .join_or_start(|leader| async move {
            assert!(leader.mark_sent(true));
            sent_too.notify_one();
            go_too.notified().await;
            7
        })
        .unwrap();
    sent.notified().await;
    drop(first);
    let late = fixture.join();
    go.notify_one();
    assert_eq!(late.wait(in_a_second()).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_sent_flight_that_need_not_run_to_its_end_stops_with_its_last_waiter() {
    let fixture = Fixture::new(1);
    let sent = Arc::new(Notify::new());
    let sent_too = sent.clone();
    let run = |leader: Arc<FlightLeader<u32>>| async move {
        assert!(leader.mark_sent(false));
        sent_too.notify_one();
        pending().await
    };
    let first = fixture.join_or_start(run).unwrap();
    let other = fixture.join();
    sent.notified().await;
    drop(first);
    tokio::task::yield_now().await;
    assert_eq!(fixture.flights.running(), 1, "one waiter is left");
    drop(other);
    fixture.wait_until_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_flight_without_waiters_must_not_be_sent() {
    let fixture = Fixture::new(1);
    let mut joined = None;
    let waiter = fixture
        .join_or_start(|leader| {
            joined = Some(leader);
            pending()
        })
        .unwrap();
    drop(waiter);
    assert!(!joined.unwrap().mark_sent(true));
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_all_waiters_and_frees_the_key() {
    let fixture = Fixture::new(1);
    let first = fixture.join_or_start(|_| async { panic!("on purpose") }).unwrap();
    let other = fixture.join();
    assert_eq!(first.wait(in_a_second()).await, Err(WaitError::FlightLost));
    assert_eq!(other.wait(in_a_second()).await, Err(WaitError::FlightLost));
    fixture.wait_until_empty().await;
    assert_eq!(fixture.join_or_start(|_| async { 9 }).unwrap().wait(in_a_second()).await, Ok(9));
}

#[tokio::test(start_paused = true)]
async fn a_get_after_a_purge_starts_another_flight() {
    let fixture = Fixture::new(2);
    let (before, go) = fixture.start_held(1);
    // The table still has the first flight, so only the generation keeps them apart.
    fixture.generations.purge(HASH, Instant::now(), PurgeEffect::default(), || ());
    let after = fixture.join_or_start(|_| async { 2 }).unwrap();
    assert!(!after.joined);
    assert_eq!(after.wait(in_a_second()).await, Ok(2));
    go.notify_one();
    assert_eq!(before.wait(in_a_second()).await, Ok(1));
    fixture.wait_until_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_flight_is_not_joined_and_does_not_end_its_successor() {
    let fixture = Fixture::new(2);
    let (before, go) = fixture.start_held(1);
    fixture.flights.forget(&fixture.key, HASH);
    let after = fixture.join_or_start(|_| pending()).unwrap();
    assert!(!after.joined);
    go.notify_one();
    assert_eq!(before.wait(in_a_second()).await, Ok(1));
    drop(fixture.join());
    drop(after);
    fixture.wait_until_empty().await;
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_flight_neither_joins_nor_is_joined() {
    let fixture = Fixture::new(3);
    let solo = |n: u32| fixture.join_or_start_as(JoinPolicy::Exclusive, move |_| async move { n }).unwrap();
    let shared = fixture.join_or_start(|_| async { 1 }).unwrap();
    let a = solo(2);
    let b = solo(3);
    assert!(!shared.joined && !a.joined && !b.joined);
    assert_eq!(a.wait(in_a_second()).await, Ok(2));
    assert_eq!(b.wait(in_a_second()).await, Ok(3));
    assert_eq!(shared.wait(in_a_second()).await, Ok(1));
    fixture.wait_until_empty().await;
}

#[tokio::test(start_paused = true)]
async fn no_flight_starts_beyond_the_limit() {
    let fixture = Fixture::new(1);
    let first = fixture.join_or_start(|_| pending()).unwrap();
    fixture.flights.forget_all();
    assert!(matches!(fixture.join_or_start(|_| pending()), Err(TooManyFlights)));
    drop(first);
    fixture.wait_until_empty().await;
    assert!(fixture.join_or_start(|_| pending()).is_ok());
}

/// Starts or joins a flight like a node that may not serve copies. The first [`Notify`] signals that the load was sent,
/// the second one ends it.
fn start_without_lease(fixture: &Fixture, run_to_end: bool) -> (Waiter<u32>, Arc<Notify>, Arc<Notify>) {
    let sent = Arc::new(Notify::new());
    let go = Arc::new(Notify::new());
    let sent_too = sent.clone();
    let go_too = go.clone();
    let run = |leader: Arc<FlightLeader<u32>>| async move {
        leader.wait_for_predecessor().await;
        assert!(leader.mark_sent(run_to_end));
        sent_too.notify_one();
        go_too.notified().await;
        1
    };
    let joined = fixture.join_or_start_as(JoinPolicy::UntilSent, run).unwrap();
    (joined, sent, go)
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_not_serve_copies_joins_no_load_that_was_sent() {
    for run_to_end in [true, false] {
        let fixture = Fixture::new(2);
        let (first, sent, go) = start_without_lease(&fixture, run_to_end);
        let (joins, ..) = start_without_lease(&fixture, run_to_end);
        assert!(joins.joined, "it was not sent yet");
        sent.notified().await;
        let (next, _, go_next) = start_without_lease(&fixture, run_to_end);
        assert!(!next.joined, "the first flight was sent before this call; runs to its end: {run_to_end}");
        go.notify_one();
        assert_eq!(first.wait(in_a_second()).await, Ok(1));
        assert_eq!(joins.wait(in_a_second()).await, Ok(1));
        go_next.notify_one();
        assert_eq!(next.wait(in_a_second()).await, Ok(1));
        fixture.wait_until_empty().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_load_that_was_dropped_in_the_queue_lets_no_other_overtake_the_running_one() {
    for run_to_end in [true, false] {
        let fixture = Fixture::new(3);
        let (first, sent, go) = start_without_lease(&fixture, run_to_end);
        sent.notified().await;
        let (impatient, ..) = start_without_lease(&fixture, run_to_end);
        tokio::task::yield_now().await;
        assert_eq!(impatient.wait(Instant::now()).await, Err(WaitError::Deadline));
        let (next, sent_next, go_next) = start_without_lease(&fixture, run_to_end);
        assert!(!next.joined);
        let early = timeout_at(Instant::now() + Duration::from_millis(10), sent_next.notified()).await;
        assert!(early.is_err(), "two loads at a time");
        go.notify_one();
        assert_eq!(first.wait(in_a_second()).await, Ok(1));
        go_next.notify_one();
        assert_eq!(next.wait(in_a_second()).await, Ok(1));
        fixture.wait_until_empty().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_load_can_be_joined_again_after_the_lease_was_lost() {
    let fixture = Fixture::new(3);
    let (shared, go) = fixture.start_held(7);
    let (passing, sent, go_on) = start_without_lease(&fixture, true);
    assert!(!passing.joined);
    sent.notified().await;
    let joins = fixture.join();
    go.notify_one();
    assert_eq!(shared.wait(in_a_second()).await, Ok(7));
    assert_eq!(joins.wait(in_a_second()).await, Ok(7));
    go_on.notify_one();
    assert_eq!(passing.wait(in_a_second()).await, Ok(1));
    fixture.wait_until_empty().await;
}
