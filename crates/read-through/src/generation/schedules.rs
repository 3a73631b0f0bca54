//! Explores thread schedules to check that once a purge has returned, no result of an earlier load is cached.
//!
//! The source is a counter, and a loader caches the number it reads. A writer increments the source, purges, and must
//! then find nothing older. Two deliberately broken callers, which act outside the lock, verify that the checker finds
//! the failing schedules.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use shuttle::sync::atomic::{AtomicU64, Ordering};
use shuttle::{check_dfs, check_pct, check_random, thread};
use tokio::time::Instant;

use super::*;

const HASH: u64 = 7;
const BOUNDS: PurgeEffect = PurgeEffect {
    window: Duration::from_secs(1),
    lag: Duration::ZERO,
    min_version: None,
    store_follows: true,
    at: Timestamp::MIN,
};

/// Random schedules per test.
const SCHEDULES: usize = 3_000;

/// More than all schedules of one load and one change.
const SEARCHED: usize = 50_000;

/// Most bugs show with this number of preemptions.
const DEPTH: usize = 3;

struct World {
    now: Instant,
    generations: Generations,
    /// The current number of the source.
    source: AtomicU64,
    /// The number that is cached.
    held: Mutex<Option<u64>>,
}

/// How a caller uses the generation check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// Correctly.
    Sound,
    /// Checks the generation first, and keeps the result outside the lock.
    ChecksFirst,
    /// Drops the copies first, and raises the generation afterwards.
    DropsFirst,
}

impl World {
    fn new() -> Arc<Self> {
        let now = Instant::now();
        let generations = Generations::new(now, BOUNDS, Scale::FULL, &TableBudget::unlimited());
        Arc::new(World { now, generations, source: AtomicU64::new(0), held: Mutex::new(None) })
    }

    /// The value changes in two steps, so that other threads can run in between.
    fn hold(&self, value: Option<u64>) {
        thread::yield_now();
        *self.held.lock() = value;
    }

    fn load(&self, caller: Caller) {
        let start = self.generations.purge_state(HASH, self.now);
        let value = self.source.load(Ordering::SeqCst);
        if caller == Caller::ChecksFirst {
            if self.generations.if_current(HASH, start.generation, None, || ()).is_some() {
                self.hold(Some(value));
            }
        } else {
            self.generations.if_current(HASH, start.generation, None, || self.hold(Some(value)));
        }
    }

    /// Changes the source and purges. From then on nothing older may be cached.
    fn change(&self, caller: Caller) {
        let floor = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        if caller == Caller::DropsFirst {
            self.hold(None);
            self.generations.purge(HASH, self.now, BOUNDS, || ());
        } else {
            self.generations.purge(HASH, self.now, BOUNDS, || self.hold(None));
        }
        self.holds_nothing_before(floor);
    }

    /// A Set: its value is cached unless a later change was purged.
    fn set(&self) {
        let generation = self.generations.purge(HASH, self.now, BOUNDS, || self.hold(None));
        let value = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        if self.generations.store(HASH, generation, None, self.now, || self.hold(Some(value))) == Ok(true) {
            self.holds_nothing_before(value);
        }
    }

    /// Purges all keys. The copies are dropped afterwards, as when whole caches are replaced.
    fn change_all(&self) {
        let floor = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        self.generations.purge_all(self.now, BOUNDS);
        self.hold(None);
        self.holds_nothing_before(floor);
    }

    fn holds_nothing_before(&self, floor: u64) {
        let held = *self.held.lock();
        assert!(
            held.is_none_or(|value| value >= floor),
            "{held:?} is held after the purge of change {floor}"
        );
    }
}

/// Steps that run concurrently, each in its own thread.
type Parts = Vec<Box<dyn FnOnce(&World) + Send>>;

fn run(parts: Parts) {
    let world = World::new();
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
    world.holds_nothing_before(0);
}

fn one_load_and_one_change(caller: Caller) {
    run(vec![
        Box::new(move |world| world.load(caller)),
        Box::new(move |world| {
            world.change(caller);
        }),
    ]);
}

fn many_at_once() {
    run(vec![
        Box::new(|world| world.load(Caller::Sound)),
        Box::new(|world| {
            world.load(Caller::Sound);
            world.load(Caller::Sound);
        }),
        Box::new(|world| {
            world.change(Caller::Sound);
            world.set();
        }),
        Box::new(World::set),
        Box::new(World::change_all),
    ]);
}

/// True if the checker finds a schedule that fails.
fn is_broken(scenario: impl Fn() + Send + Sync + 'static) -> bool {
    catch_unwind(AssertUnwindSafe(|| check_random(scenario, SCHEDULES))).is_err()
}

#[test]
fn every_order_of_a_load_and_a_purge_leaves_nothing_old() {
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    let scenario = || {
        TRIED.fetch_add(1, Ordering::SeqCst);
        one_load_and_one_change(Caller::Sound);
    };
    check_dfs(scenario, Some(SEARCHED));
    let tried = TRIED.load(Ordering::SeqCst);
    assert!(tried < SEARCHED, "there are more orders than {tried}");
}

#[test]
fn loads_sets_and_purges_at_once_leave_nothing_old() {
    check_random(many_at_once, SCHEDULES);
    check_pct(many_at_once, SCHEDULES / 4, DEPTH);
}

#[test]
fn the_checker_finds_a_check_outside_the_lock() {
    assert!(is_broken(|| one_load_and_one_change(Caller::ChecksFirst)));
}

#[test]
fn the_checker_finds_copies_dropped_before_the_generation_is_raised() {
    assert!(is_broken(|| one_load_and_one_change(Caller::DropsFirst)));
}
