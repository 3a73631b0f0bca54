//! Changes the ring repeatedly in virtual time, and checks that no Get returns a removed value.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::Stats;
use groupcache_ring::{Member, State};
use groupcache_store::value::Key;
use tokio::task::LocalSet;

use crate::network::{Cluster, Message, default_deadline, key, member, settings};
use crate::random::{random_below, seed_random};
use crate::source::counter;

const NODES: usize = 4;
const KEYS: usize = 300;
const WRITERS: usize = 8;
const READERS: usize = 6;
/// Ring changes in one run.
const CHANGES: u64 = 8;
/// A short window and a short bound, so that much is kept, moved and purged in little time.
const WINDOW: Duration = Duration::from_millis(25);
const BOUND: Duration = Duration::from_millis(300);

struct Run {
    cluster: RefCell<Cluster>,
    keys: Vec<Key>,
    /// For each key, the lowest counter that a Get may return after the last Remove that succeeded.
    floors: Vec<Cell<u64>>,
    stop: Cell<bool>,
    removes: Cell<u64>,
    failed_removes: Cell<u64>,
    reads: Cell<u64>,
    stale: Cell<u64>,
}

fn count(counter: &Cell<u64>) {
    counter.set(counter.get() + 1);
}

async fn write(run: Rc<Run>) {
    while !run.stop.get() {
        let at = random_below(KEYS as u64) as usize;
        let counter = run.cluster.borrow().source.bump(&run.keys[at]);
        let group = run.cluster.borrow().group(random_below(3) as usize);
        match group.remove(vec![run.keys[at].clone()], None, default_deadline()).await {
            Ok(_) => {
                run.floors[at].set(run.floors[at].get().max(counter));
                count(&run.removes);
            }
            Err(_) => count(&run.failed_removes),
        }
        tokio::time::sleep(Duration::from_millis(random_below(12))).await;
    }
}

async fn read(run: Rc<Run>) {
    while !run.stop.get() {
        let at = random_below(KEYS as u64) as usize;
        let floor = run.floors[at].get();
        let group = run.cluster.borrow().group(random_below(NODES as u64) as usize);
        let answer = group.get(run.keys[at].clone(), Origin::Client, default_deadline()).await.unwrap();
        if counter(&answer) < floor {
            count(&run.stale);
        }
        count(&run.reads);
        tokio::time::sleep(Duration::from_millis(random_below(3))).await;
    }
}

/// The members after each change: the last node drains, leaves, joins and is Active again.
fn members(change: u64) -> Vec<Member> {
    let last = [Some(State::Draining), None, Some(State::Joining), Some(State::Active)][change as usize % 4];
    let others = (0..NODES - 1).map(|at| member(at, State::Active));
    others.chain(last.map(|state| member(NODES - 1, state))).collect()
}

async fn change_members(run: Rc<Run>) {
    for nth in 0..CHANGES {
        run.cluster.borrow_mut().adopt(2 + nth, members(nth));
        tokio::time::sleep(Duration::from_millis(300 + random_below(500))).await;
    }
    run.stop.set(true);
}

async fn run_with(seed_number: u64) {
    seed_random(seed_number);
    let settings = Settings { purge_timeout: WINDOW, ..settings() };
    let cluster = Cluster::just_started_with_bound(NODES, &settings, BOUND);
    cluster.wait_until_serving().await;
    cluster.network.random_delays.store(true, Ordering::Relaxed);
    // Values take longer than purges, so that purges overtake them and reach some nodes before others.
    cluster.network.delay_up_to(Message::PeekReply, 40);
    cluster.network.delay_up_to(Message::PeekManyReply, 40);
    cluster.network.delay_up_to(Message::Purge, 15);
    cluster.source.random_delays.store(true, Ordering::Relaxed);
    let run = Rc::new(Run {
        cluster: RefCell::new(cluster),
        keys: (0..KEYS).map(|n| key(&format!("key-{n}"))).collect(),
        floors: (0..KEYS).map(|_| Cell::new(0)).collect(),
        stop: Cell::new(false),
        removes: Cell::new(0),
        failed_removes: Cell::new(0),
        reads: Cell::new(0),
        stale: Cell::new(0),
    });
    let tasks = LocalSet::new();
    for _ in 0..WRITERS {
        tasks.spawn_local(write(run.clone()));
    }
    for _ in 0..READERS {
        tasks.spawn_local(read(run.clone()));
    }
    tasks.spawn_local(change_members(run.clone()));
    tasks.await;
    check_results(&run, seed_number);
}

fn check_results(run: &Run, seed_number: u64) {
    let cluster = run.cluster.borrow();
    let sum = |of: fn(&Stats) -> u64| (0..NODES).map(|at| of(&cluster.group(at).stats())).sum::<u64>();
    let removes = run.removes.get();
    let failed = run.failed_removes.get();
    println!(
        "seed {seed_number}: {} reads, {} stale; {removes} Removes, {failed} failed; {} loads; {} peeks found, {} handed off, {} fenced",
        run.reads.get(),
        run.stale.get(),
        cluster.source.loads(),
        sum(|s| s.peek_hits),
        sum(|s| s.taken_over),
        sum(|s| s.fenced),
    );
    assert_eq!(run.stale.get(), 0, "seed {seed_number}");
    // A run in which these cases are rare would not show much.
    assert!(removes > 4 * failed && removes > 500, "{removes} Removes, {failed} failed");
    assert!(sum(|s| s.peek_hits) > 5 && sum(|s| s.taken_over) > 25 && sum(|s| s.fenced) > 10);
}

#[tokio::test(start_paused = true)]
async fn removed_values_do_not_come_back_while_the_ring_changes() {
    for seed_number in 1..=2 {
        run_with(seed_number).await;
    }
}
