//! Explores task schedules of a complete group to check that no Get after a purge returns a value loaded before it.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::value::Outcome;
use shuttle::sync::atomic::{AtomicBool, AtomicU64};
use shuttle::{check_pct, check_random, future, thread};
use tokio::runtime::Builder;

use super::*;

/// Random schedules per test.
const SCHEDULES: usize = 1_000;

/// Schedules with few preemptions, in which one thread runs far while another one stands still: a flush needs them
/// between its steps.
const FEW: usize = 1_000;

/// The number of preemptions in such a schedule, plus one.
const DEPTH: usize = 3;

type Part = Box<dyn FnOnce(&World) + Send>;

struct World {
    group: Arc<ReadThrough>,
    source: Arc<AtomicU64>,
    /// True once the source was asked.
    asked: Arc<AtomicBool>,
    soon: Instant,
}

fn key() -> Key {
    Key::new("k", 8).unwrap()
}

impl World {
    fn new() -> Arc<Self> {
        let source = Arc::new(AtomicU64::new(0));
        let asked = Arc::new(AtomicBool::new(false));
        let source_too = source.clone();
        let asked_too = asked.clone();
        let loader = FnLoader::new("counter", move |_| {
            let source_too = source_too.clone();
            let asked_too = asked_too.clone();
            async move {
                let value = source_too.load(Ordering::SeqCst);
                asked_too.store(true, Ordering::SeqCst);
                future::yield_now().await;
                Ok(Loaded::value(value.to_le_bytes().to_vec()))
            }
        });
        let settings = Settings { hot_percent: 0, ..Settings::new("g", 64 << 10) };
        let group = ReadThrough::new(
            settings,
            Arc::new(loader),
            None,
            Arc::new(NoPeers),
            granted(),
            Scale::FULL,
            &MemoryAccount::unlimited(),
        );
        group.adopt(view(1, "alone"));
        Arc::new(World { group, source, asked, soon: Instant::now() + Duration::from_secs(3600) })
    }

    fn get(&self, floor: u64) {
        let answer = future::block_on(super::tests::get_or_load(&self.group, key(), self.soon)).unwrap();
        let Outcome::Value(value) = answer.entry.outcome else { panic!("the counter has a value") };
        let value = u64::from_le_bytes(value[..].try_into().unwrap());
        assert!(value >= floor, "{value} is answered after the purge of change {floor}");
    }

    /// A Get whose caller cancels, perhaps before anything is sent.
    fn leave(&self) {
        let pending = self.group.gets.join_flights([key()], Origin::Client, self.soon, None, &[]);
        thread::yield_now();
        drop(pending);
    }

    /// Waits until a load is running: before that a change would meet nothing old. Another thread must run a Get.
    fn once_asked(&self) -> &Self {
        while !self.asked.load(Ordering::SeqCst) {
            thread::yield_now();
        }
        self
    }

    fn change(&self, what: &PurgeTarget) {
        let floor = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        self.group.purge(what, Duration::ZERO, None, false);
        self.get(floor);
    }

    /// This node leaves the ring and returns. Removes do not reach it meanwhile, so its earlier entries are useless.
    fn away_and_back(&self) {
        self.group.adopt(view(2, "stranger"));
        let floor = self.source.fetch_add(1, Ordering::SeqCst) + 1;
        self.group.adopt(view(3, "alone"));
        self.get(floor);
    }
}

/// A lease that never expires, because its clock is stopped. Every clock read lets other threads run, even under the
/// generation lock.
fn granted() -> Arc<Leases> {
    let epoch = Instant::now();
    let leases = Leases::new(Clock::new(move || {
        thread::yield_now();
        epoch
    }));
    leases.adopt(&view(1, "alone"), || ());
    let asking = leases.heartbeat_plan().expect("one voter");
    leases.add_lease("alone", asking.term, epoch, Duration::from_secs(5), || (), |_| ());
    leases
}

fn view(sequence: u64, me: &str) -> Arc<View> {
    let version = Version::new(1, sequence);
    let members = vec![Member::active("alone", "localhost:1")];
    let snapshot = Snapshot::new("alone", version, version, vec!["alone".to_owned()], members).unwrap();
    Arc::new(View::new(me, Arc::new(snapshot)))
}

/// Runs in a runtime with a paused clock and no timers, so no deadline passes.
fn search(parts: fn() -> Vec<Part>) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    // The runtime is never dropped: after a failure that would wake tasks which the checker has forgotten, and hide the
    // failure.
    let runtime = ManuallyDrop::new(runtime);
    let _entered = runtime.enter();
    let scenario = move || {
        let world = World::new();
        let threads: Vec<_> = parts()
            .into_iter()
            .map(|part| {
                let world = Arc::clone(&world);
                thread::spawn(move || part(&world))
            })
            .collect();
        for thread in threads {
            thread.join().unwrap();
        }
        while world.group.sizes().flights > 0 {
            thread::yield_now();
        }
    };
    check_random(scenario, SCHEDULES);
    check_pct(scenario, FEW, DEPTH);
}

#[test]
fn no_get_after_a_purge_answers_what_was_loaded_before_it() {
    search(|| {
        vec![
            Box::new(|world| world.get(0)),
            Box::new(|world| world.once_asked().change(&PurgeTarget::Keys([key()].into()))),
            Box::new(|world| {
                world.leave();
                world.change(&PurgeTarget::Keys([key()].into()));
            }),
        ]
    });
}

#[test]
fn no_get_after_a_flush_answers_what_was_loaded_before_it() {
    search(|| {
        vec![Box::new(|world| world.get(0)), Box::new(|world| world.once_asked().change(&PurgeTarget::Group))]
    });
}

#[test]
fn no_get_after_lease_expiry_returns_what_was_loaded_before_it() {
    search(|| vec![Box::new(|world| world.get(0)), Box::new(|world| world.once_asked().away_and_back())]);
}
