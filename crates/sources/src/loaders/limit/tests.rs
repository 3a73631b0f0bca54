//! Tests the adaptive limit with real groups and guards, simulated sources and a paused clock.

use std::sync::atomic::AtomicU64;

use futures::future::join_all;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded};
use groupcache_cluster::settings::{AbandonedLoads, Settings};
use groupcache_group::group::Group;
use groupcache_member::configuration::LoaderSettings;
use groupcache_ring::hash::xxh64;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::*;
use crate::loaders::breaker::Circuit;
use crate::loaders::failure::{RESOURCE_EXHAUSTED, failure};
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::settings;
use crate::loaders::limit::tests::refusals::Gate;
use crate::loaders::metrics::LoadMetrics;

mod comparison;
mod refusals;

/// Also the loader's timeout.
const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(600);
const MAX_LIMIT: u64 = 64;
const HANGS: u64 = 100_000;

/// The keys from this one on time out at every source.
const FIRST_SLOW_KEY: u64 = 1 << 63;

/// The milliseconds of work for a key, given a pseudorandom number below 100.
type Cost = fn(u64) -> u64;

/// A source that finishes all that it accepts, in order.
struct SimulatedSource {
    /// When each worker is free; empty if all loads run in parallel.
    workers: Vec<Instant>,
    cost: Cost,
    /// It starts no load before this.
    hangs_until: Instant,
    gate: Gate,
    asked: Vec<u64>,
    answered: usize,
}

impl SimulatedSource {
    fn new(workers: usize, cost: Cost) -> Self {
        SimulatedSource {
            workers: vec![Instant::now(); workers],
            cost,
            hangs_until: Instant::now(),
            gate: Gate::new(),
            asked: Vec::new(),
            answered: 0,
        }
    }

    /// Returns when the load ends, unless it is refused.
    fn accept(&mut self, key: u64) -> Option<Instant> {
        self.asked.push(key);
        let millis = if key >= FIRST_SLOW_KEY { HANGS } else { (self.cost)(xxh64(&key.to_le_bytes()) % 100) };
        let cost = Duration::from_millis(millis);
        let start = Instant::now().max(self.hangs_until);
        if !self.gate.admits(key, start + cost) {
            return None;
        }
        let Some(free) = self.workers.iter_mut().min() else { return Some(start + cost) };
        *free = start.max(*free) + cost;
        Some(*free)
    }
}

#[derive(Clone, Copy)]
enum Limit {
    Adaptive,
    Fixed,
}

/// Nodes that share a source, with callers that go to the owner of their key.
struct Nodes {
    source: Arc<Mutex<SimulatedSource>>,
    guards: Vec<Arc<Guard>>,
    groups: Vec<Arc<Group>>,
    next_key: AtomicU64,
}

impl Nodes {
    fn start(count: usize, source: SimulatedSource, abandoned_loads: AbandonedLoads) -> Self {
        Nodes::with_limit(Limit::Adaptive, count, source, abandoned_loads)
    }

    fn with_limit(
        limit: Limit,
        count: usize,
        source: SimulatedSource,
        abandoned_loads: AbandonedLoads,
    ) -> Self {
        let source = Arc::new(Mutex::new(source));
        let guards: Vec<_> = (0..count).map(|_| guard(limit, Arc::clone(&source))).collect();
        let settings = Settings { load_timeout: SECOND, abandoned_loads, ..Settings::new("g", 8 << 20) };
        let groups = guards.iter().map(|guard| Group::alone(settings.clone(), guard.clone())).collect();
        Nodes { source, guards, groups, next_key: AtomicU64::new(0) }
    }

    fn one_with_parallel_source(cost: Cost) -> Self {
        Nodes::start(1, SimulatedSource::new(0, cost), AbandonedLoads::Finish)
    }

    /// Starts a Get, which returns whether it has succeeded.
    fn get(&self, key: u64, timeout: Duration) -> JoinHandle<bool> {
        let group = Arc::clone(&self.groups[key as usize % self.groups.len()]);
        let deadline = Instant::now() + timeout;
        tokio::spawn(
            async move { group.get(key.to_string().as_str(), Origin::Client, deadline).await.is_ok() },
        )
    }

    fn miss(&self, timeout: Duration) -> JoinHandle<bool> {
        self.get(self.next_key.fetch_add(1, Ordering::Relaxed), timeout)
    }

    /// Gets new keys at a fixed rate, with deadlines of a second.
    async fn offer(&self, per_second: u32, seconds: u32) {
        for _ in 0..per_second * seconds {
            drop(self.miss(SECOND));
            sleep(SECOND / per_second).await;
        }
    }

    /// Gets this many new keys at once, and returns how long that takes.
    async fn warm(&self, keys: usize) -> Duration {
        let start = Instant::now();
        join_all((0..keys).map(|_| self.miss(LONG))).await;
        start.elapsed()
    }

    /// The loads that the source was asked, and those that it has answered in time, since the last call.
    fn take_counts(&self) -> (usize, usize) {
        let mut source = self.source.lock();
        (std::mem::take(&mut source.asked).len(), std::mem::take(&mut source.answered))
    }
}

fn guard(limit: Limit, source: Arc<Mutex<SimulatedSource>>) -> Arc<Guard> {
    let loader = FnLoader::new("source", move |request: LoadRequest| {
        let source = Arc::clone(&source);
        async move {
            let key = String::from_utf8_lossy(request.key.as_bytes()).parse().unwrap();
            let Some(end) = source.lock().accept(key) else {
                sleep(Duration::from_millis(2)).await;
                return Err(failure("source", RESOURCE_EXHAUSTED, "too many requests").error);
            };
            sleep_until(end).await;
            source.lock().answered += 1;
            Ok(Loaded::value("v"))
        }
    });
    let settings = LoaderSettings { queue_timeout: None, ..settings(MAX_LIMIT as usize, 4096, 1) };
    let guard =
        Guard::new(Box::new(loader), &Arc::from("g"), &settings, &LoadMetrics::default()).without_jitter();
    Arc::new(match limit {
        Limit::Adaptive => guard,
        Limit::Fixed => guard.with_fixed_limit(&settings),
    })
}

/// The source can answer 40 loads a second.
#[tokio::test(start_paused = true)]
async fn a_cold_start_keeps_a_small_source_busy_with_loads_that_end_in_time() {
    let nodes = Nodes::start(3, SimulatedSource::new(4, |_| 100), AbandonedLoads::Finish);
    nodes.offer(200, 80).await;
    let (asked, answered) = nodes.take_counts();
    assert!(answered * 10 > asked * 9 && answered * 10 > 80 * 40 * 8, "{answered} of {asked}");
}

/// Each source can answer 40 loads a second.
#[tokio::test(start_paused = true)]
async fn the_limits_settle_at_what_the_source_can_finish() {
    let cases: [(usize, usize, Cost, AbandonedLoads); 5] = [
        (1, 1, |_| 25, AbandonedLoads::Finish),
        (10, 4, |_| 100, AbandonedLoads::Finish),
        (3, 4, |random| 1 + random * 2, AbandonedLoads::Finish),
        (3, 16, |_| 400, AbandonedLoads::Finish),
        (3, 4, |_| 100, AbandonedLoads::Cancel),
    ];
    for (case, (count, workers, cost, abandoned_loads)) in cases.into_iter().enumerate() {
        let nodes = Nodes::start(count, SimulatedSource::new(workers, cost), abandoned_loads);
        nodes.offer(100, 20).await;
        nodes.take_counts();
        nodes.offer(100, 30).await;
        let (asked, answered) = nodes.take_counts();
        assert!(
            answered * 10 > asked * 9 && answered * 10 > 30 * 40 * 8,
            "case {case}: {answered} of {asked}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_parallel_source_warms_the_cache_as_fast_as_with_a_fixed_limit() {
    const KEYS: u64 = 2_000;
    let cases: [(&str, Cost); 5] = [
        ("fast", |_| 2),
        ("slow", |_| 900),
        ("uneven", |random| 1 + random * 9),
        ("fast, but some keys hang", |random| if random < 10 { HANGS } else { 5 }),
        ("slow, and some keys hang", |random| if random < 10 { HANGS } else { 700 }),
    ];
    for (name, cost) in cases {
        let start = Instant::now();
        let mut fixed = vec![start; MAX_LIMIT as usize];
        let mut source = SimulatedSource::new(0, cost);
        for key in 0..KEYS {
            *fixed.iter_mut().min().unwrap() += SECOND.min(source.accept(key).unwrap() - start);
        }
        let expected = *fixed.iter().max().unwrap() - start;
        let nodes = Nodes::one_with_parallel_source(cost);
        let took = nodes.warm(KEYS as usize).await;
        assert!(took <= expected.mul_f64(1.02), "{name}: {took:?} instead of {expected:?}");
        assert_eq!(nodes.take_counts().0, KEYS as usize, "{name}");
        assert_eq!(nodes.guards[0].limit(), MAX_LIMIT, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_limit_recovers_after_an_outage_even_if_the_source_has_become_slower() {
    let cases: [Cost; 2] = [|_| 10, |_| 600];
    for cost in cases {
        let nodes = Nodes::one_with_parallel_source(|_| 10);
        nodes.warm(500).await;
        nodes.source.lock().cost = |_| HANGS;
        nodes.warm(64).await;
        assert_eq!(nodes.guards[0].limit(), 1);
        nodes.source.lock().cost = cost;
        nodes.warm(250).await;
        assert_eq!(nodes.guards[0].limit(), MAX_LIMIT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_source_opens_the_breaker_although_it_gets_few_loads() {
    let nodes = Nodes::one_with_parallel_source(|_| 10);
    nodes.offer(100, 10).await;
    nodes.source.lock().cost = |_| HANGS;
    nodes.warm(64).await;
    // These timeouts leave the breaker's window.
    sleep(SECOND * 11).await;
    nodes.offer(100, 3).await;
    assert_ne!(nodes.guards[0].circuit(), Circuit::Closed);
}

#[tokio::test(start_paused = true)]
async fn the_keys_with_the_most_waiters_are_loaded_first() {
    let nodes = Nodes::start(1, SimulatedSource::new(1, |_| 10), AbandonedLoads::Finish);
    let mut gets: Vec<_> = (0..100).map(|key| nodes.get(key, LONG)).collect();
    sleep(Duration::from_millis(1)).await;
    gets.extend([80, 90, 90].map(|key| nodes.get(key, LONG)));
    join_all(gets).await;
    assert_eq!(nodes.source.lock().asked[64..68], [90, 80, 64, 65]);
    assert_eq!(nodes.guards[0].in_flight(), 0);
}

#[test]
fn a_first_answer_from_the_backlog_of_an_overload_is_not_the_baseline() {
    let mut limit = AdaptiveLimit::new(1..=64, SECOND);
    for _ in 0..64 {
        let call = limit.start_call(64);
        limit.end_call(&call, CallEnd::Lost, SECOND, 64);
    }
    let call = limit.start_call(1);
    limit.end_call(&call, CallEnd::Answered, SECOND * 9 / 10, 1);
    // From now on, each call in flight adds 25 ms.
    for _ in 0..1000 {
        let in_flight = limit.get();
        let call = limit.start_call(in_flight);
        limit.end_call(&call, CallEnd::Answered, SECOND / 40 * in_flight as u32, in_flight);
    }
    assert!((4..24).contains(&limit.get()), "{limit:?}");
}
