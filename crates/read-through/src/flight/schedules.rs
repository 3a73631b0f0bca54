//! Explores task schedules to check that a Get never returns a result older than its join policy allows.

use std::sync::Arc;

use groupcache_memory::table_budget::TableBudget;
use groupcache_store::scale::Scale;
use shuttle::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use shuttle::{check_pct, check_random, future, thread};

use super::tests::spawn_flight;
use super::*;
use crate::generation::{Generations, PurgeEffect};

const HASH: u64 = 42;

/// Random schedules per test.
const SCHEDULES: usize = 3_000;

/// Most bugs show with this number of preemptions.
const DEPTH: usize = 3;

/// The result of a flight: how it was started, and the number that the source gave.
type TestResult = (JoinPolicy, u64);

struct World {
    flights: Arc<Flights<TestResult>>,
    generations: Generations,
    key: Key,
    /// The current number of the source.
    source: Arc<AtomicU64>,
    /// The number of flights that are asking the source.
    asking: Arc<AtomicUsize>,
}

impl World {
    fn new() -> Arc<Self> {
        let generations =
            Generations::new(Instant::now(), PurgeEffect::default(), Scale::FULL, &TableBudget::unlimited());
        let key = Key::new("k", 9).unwrap();
        let flights = Arc::new(Flights::new(16));
        Arc::new(World { flights, generations, key, source: Arc::default(), asking: Arc::default() })
    }

    /// Joins or starts a flight like a Get. The flight returns the oldest allowed answer, from the moment of its start:
    /// an owner that was not purged yet may return that. Only a flight that can be joined until it is sent reads the
    /// source when it is sent. A flight that must not be sent returns 0.
    fn join_or_start(&self, policy: JoinPolicy) -> Waiter<TestResult> {
        let start = self.generations.purge_state(HASH, Instant::now());
        let at_first = self.source.load(Ordering::SeqCst);
        let source = self.source.clone();
        let asking = self.asking.clone();
        let run = move |leader: Arc<FlightLeader<TestResult>>| async move {
            leader.wait_for_predecessor().await;
            future::yield_now().await;
            if !leader.mark_sent(true) {
                return (policy, 0);
            }
            let others = asking.fetch_add(1, Ordering::SeqCst);
            assert!(policy != JoinPolicy::UntilSent || others == 0, "one at a time is sent");
            let value =
                if policy == JoinPolicy::UntilSent { source.load(Ordering::SeqCst) } else { at_first };
            future::yield_now().await;
            asking.fetch_sub(1, Ordering::SeqCst);
            (policy, value)
        };
        let joined = self.flights.join_or_start(&self.key, HASH, start, policy);
        let (waiter, leader) = joined.unwrap_or_else(|_| panic!("below the limit"));
        spawn_flight(leader, run);
        waiter
    }

    /// A Get that waits for its answer, which must not be older than `floor`.
    fn get(&self, policy: JoinPolicy, floor: u64) {
        let waiter = self.join_or_start(policy);
        let (joined, value) = future::block_on(waiter.result()).expect("a flight with a waiter has a result");
        assert_eq!(joined, policy, "it joined a flight with another policy");
        assert!(value >= floor, "got {value}, but the source was at {floor} before the call");
    }

    fn leave(&self, policy: JoinPolicy) {
        let waiter = self.join_or_start(policy);
        thread::yield_now();
        drop(waiter);
    }

    /// Changes the source and purges the key. Later Gets must see the change.
    fn change(&self) -> u64 {
        let floor = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        self.generations.purge(HASH, Instant::now(), PurgeEffect::default(), || ());
        self.flights.forget(&self.key, HASH);
        floor
    }
}

/// Steps that run concurrently, each in its own thread.
type Parts = Vec<Box<dyn FnOnce(&World) + Send>>;

fn run(parts: Parts) {
    let world = World::new();
    // The first number must differ from 0, which means "not sent".
    world.source.store(1, Ordering::SeqCst);
    let threads: Vec<_> = parts
        .into_iter()
        .map(|part| {
            let world = Arc::clone(&world);
            thread::spawn(move || part(&world))
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }
    // Flights are removed from the table before they are subtracted.
    while world.flights.running() > 0 {
        thread::yield_now();
    }
    assert!(
        world.flights.shards.iter().all(|shard| shard.0.lock().iter().all(HashTable::is_empty)),
        "a flight is left behind"
    );
}

fn search(parts: fn() -> Parts) {
    check_random(move || run(parts()), SCHEDULES);
    check_pct(move || run(parts()), SCHEDULES / 4, DEPTH);
}

#[test]
fn a_get_that_leaves_its_flight_does_not_end_it_for_others() {
    search(|| {
        vec![
            Box::new(|world| world.leave(JoinPolicy::Shared)),
            Box::new(|world| world.get(JoinPolicy::Shared, 1)),
            Box::new(|world| world.leave(JoinPolicy::Shared)),
        ]
    });
}

#[test]
fn a_get_after_a_purge_never_joins_a_flight_from_before_it() {
    search(|| {
        vec![
            Box::new(|world| world.get(JoinPolicy::Shared, 1)),
            Box::new(|world| {
                let floor = world.change();
                world.get(JoinPolicy::Shared, floor);
            }),
            Box::new(|world| {
                world.leave(JoinPolicy::Shared);
                let floor = world.change();
                world.get(JoinPolicy::Shared, floor);
            }),
        ]
    });
}

/// K3: no purge reports the change, and still no Get may have an answer from before its own call.
#[test]
fn the_answer_of_an_unsent_flight_is_newer_than_all_gets_that_joined_it() {
    search(|| {
        let change_and_get = |world: &World| {
            let floor = world.source.fetch_add(1, Ordering::SeqCst) + 1;
            world.get(JoinPolicy::UntilSent, floor);
        };
        vec![
            Box::new(change_and_get),
            Box::new(change_and_get),
            Box::new(move |world| {
                world.leave(JoinPolicy::UntilSent);
                change_and_get(world);
            }),
        ]
    });
}

#[test]
fn no_get_joins_an_exclusive_flight() {
    search(|| {
        vec![
            Box::new(|world| world.get(JoinPolicy::Exclusive, 1)),
            Box::new(|world| {
                let floor = world.change();
                world.get(JoinPolicy::Exclusive, floor);
            }),
            Box::new(|world| world.get(JoinPolicy::Shared, 1)),
        ]
    });
}
