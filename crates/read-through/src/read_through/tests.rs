//! Checks the caches and the generation check against a model: a map of the expected entries, and for each running load
//! whether its key was purged.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::answer::Source;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded, SourceAnswer, SourceError};
use groupcache_cluster::peer::{Call, PeerError, PurgeTarget, Reply, with_deadline};
use groupcache_ring::Member;
use groupcache_ring::Version;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Entry, Outcome};
use proptest::prelude::*;
use tokio::sync::Semaphore;

use super::*;
use crate::cache::Asked;
use crate::cache::flight_outcome::FlightOutcome;
use crate::generation::PurgeState;
use crate::get::miss::key_requests;
use crate::state::CacheKind;

#[derive(Clone, Debug)]
enum GroupEvent {
    StartLoad(u8),
    /// The load that started at this position of the running ones finishes.
    FinishLoad(usize),
    Purge(u8),
    PurgeMany,
    /// This node leaves the ring and returns.
    LeaseExpiry,
    Wait(u8),
}

fn step() -> impl Strategy<Value = GroupEvent> {
    prop_oneof![
        4 => (0..6u8).prop_map(GroupEvent::StartLoad),
        4 => (0..8usize).prop_map(GroupEvent::FinishLoad),
        3 => (0..6u8).prop_map(GroupEvent::Purge),
        1 => Just(GroupEvent::PurgeMany),
        1 => Just(GroupEvent::LeaseExpiry),
        1 => (0..200u8).prop_map(GroupEvent::Wait),
    ]
}

struct RunningLoad {
    key: u8,
    purge_state: PurgeState,
    value: u32,
    /// True if the key was purged since: the result must not be cached.
    overtaken: bool,
}

/// The group, and the entries that it should hold.
struct Model {
    group: Arc<ReadThrough>,
    expected: HashMap<u8, u32>,
    running: Vec<RunningLoad>,
    values: u32,
    views: u64,
    now: Instant,
}

fn key(n: u8) -> Key {
    Key::new(vec![n + 1], 8).unwrap()
}

fn view(sequence: u64, me: &str) -> Arc<View> {
    let version = Version::new(2, sequence);
    let members = vec![groupcache_ring::Member::active("alone", "h:1")];
    let snapshot = groupcache_ring::Snapshot::new("u", version, version, Vec::new(), members).unwrap();
    Arc::new(View::new(me, Arc::new(snapshot)))
}

impl Model {
    fn new() -> Self {
        let loader = Arc::new(FnLoader::new("none", |_| async { Ok(Loaded::not_found()) }));
        let group = ReadThrough::alone(Settings::new("g", 8 << 20), loader);
        let expected = HashMap::new();
        let running = Vec::new();
        Model { group, expected, running, values: 0, views: 0, now: Instant::now() }
    }

    fn purge(&self, keys: Vec<Key>) {
        self.group.purge(&PurgeTarget::Keys(keys.into()), Duration::from_millis(100), None, false);
    }

    fn hash(&self, n: u8) -> u64 {
        self.group.cache.hasher.hash_one(key(n))
    }

    fn apply(&mut self, step: &GroupEvent) {
        match *step {
            GroupEvent::StartLoad(n) => {
                self.values += 1;
                let purge_state = self.group.cache.generations.purge_state(self.hash(n), self.now);
                self.running.push(RunningLoad { key: n, purge_state, value: self.values, overtaken: false });
            }
            GroupEvent::FinishLoad(at) => self.finish(at),
            GroupEvent::Purge(n) => {
                self.purge(vec![key(n)]);
                self.expected.remove(&n);
                self.running.iter_mut().filter(|load| load.key == n).for_each(|load| load.overtaken = true);
            }
            GroupEvent::PurgeMany => {
                let others: Vec<_> = (0..200u8).map(|n| Key::new(vec![n, 0], 8).unwrap()).collect();
                self.purge(others);
            }
            GroupEvent::LeaseExpiry => {
                self.views += 2;
                self.group.adopt(view(self.views, "stranger"));
                self.group.adopt(view(self.views + 1, "alone"));
                self.expected.clear();
                self.running.iter_mut().for_each(|load| load.overtaken = true);
            }
            GroupEvent::Wait(ms) => self.now += Duration::from_millis(ms.into()),
        }
    }

    fn finish(&mut self, at: usize) {
        if at >= self.running.len() {
            return;
        }
        let load = self.running.remove(at);
        let outcome = Outcome::Value(load.value.to_le_bytes().to_vec().into());
        let entry = Entry { outcome, loaded: self.now, expires: None, source_version: None };
        let hash = self.hash(load.key);
        let kept = self.group.cache.keep(
            CacheKind::Main,
            &key(load.key),
            hash,
            &entry.into(),
            Asked::Source(load.purge_state),
        );
        assert_eq!(kept, !load.overtaken);
        if kept {
            self.expected.insert(load.key, load.value);
        }
    }

    fn check(&self) {
        for n in 0..6 {
            let found =
                self.group.cached(key(n).as_bytes(), Origin::Client).map(|answer| answer.entry.outcome);
            let should_hold =
                self.expected.get(&n).map(|value| Outcome::Value(value.to_le_bytes().to_vec().into()));
            assert_eq!(found, should_hold, "key {n}");
        }
        assert_eq!(self.group.sizes().main_entries, self.expected.len() as u64);
    }
}

/// A Flush raises the generations and then replaces the caches. A load that is sent in between finds the old value, and
/// passes the generation check.
#[tokio::test(start_paused = true)]
async fn a_revalidation_that_starts_during_a_flush_is_not_cached() {
    struct Unchanged(Arc<Semaphore>);

    impl Loader for Unchanged {
        fn name(&self) -> &str {
            "unchanged"
        }

        fn load(&self, _: LoadRequest, cached: Metadata) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
            Box::pin(async move {
                drop(self.0.acquire().await);
                Ok(SourceAnswer::not_modified(None, cached))
            })
        }
    }

    let answers = Arc::new(Semaphore::new(0));
    let group = ReadThrough::alone(Settings::new("g", 8 << 20), Arc::new(Unchanged(answers.clone())));
    let mut metadata = Metadata::default();
    let ttl = Duration::from_secs(1);
    metadata.set_etag("1").unwrap();
    group
        .set(
            key(0),
            NewValue { value: "old".into(), metadata, ttl: Some(ttl), source_version: None },
            (Instant::now() + ttl).into(),
        )
        .await
        .unwrap();
    tokio::time::advance(ttl).await;
    let mut get = std::pin::pin!(get_or_load(&group, key(0), Instant::now() + ttl));
    assert!(tokio::time::timeout(ttl / 10, &mut get).await.is_err(), "the load is in flight");
    group.cache.drop_everything(|_raised_before_the_load| ());
    answers.add_permits(1);
    assert_eq!(get.await.unwrap().entry.value(), Some(&b"old"[..]));
    assert_eq!(group.cached(key(0).as_bytes(), Origin::Client), None);
}

/// The key's previous flight may end between a Get's lookup and the start of its own flight.
#[tokio::test(start_paused = true)]
async fn a_flight_looks_up_the_cache_again_before_it_loads_or_fetches() {
    let loader = Arc::new(FnLoader::new("none", |_| async { unreachable!("it is here already") }));
    let group = ReadThrough::alone(Settings::new("g", 8 << 20), loader);
    let key = key(0);
    let hash = group.cache.hasher.hash_one(&key);
    let purge_state = group.cache.generations.purge_state(hash, Instant::now());
    let outcome = Outcome::Value("v".into());
    let entry = Entry { outcome, loaded: Instant::now(), expires: None, source_version: None };
    assert!(group.cache.keep(CacheKind::Main, &key, hash, &entry.into(), Asked::Source(purge_state)));
    let state = group.cache.state.load_full();
    let in_a_second = Instant::now() + Duration::from_secs(1);
    let request = &key_requests(&group.cache, [key], None)[0];
    let load = group.gets.loads.join_or_start_load(request, &state, Origin::Client, None);
    let fetch = group.gets.fetches.join_or_start_fetch(request, &state, Origin::Client, true, Instant::now());
    for joined in [load, fetch] {
        let (waiter, miss) = joined.unwrap();
        assert!(miss.is_none(), "no load or fetch is needed");
        let outcome = waiter.wait(in_a_second).await.unwrap();
        assert!(matches!(outcome, FlightOutcome::Answered(answer) if answer.source == Source::Main));
    }
}

/// Peers that never answer.
struct SilentPeers;

impl Peers for SilentPeers {
    fn call<'a>(&'a self, _: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, std::future::pending())
    }
}

/// Otherwise a slow source and repeated flushes would keep several caches in memory at the same time.
#[tokio::test(start_paused = true)]
async fn running_flights_do_not_keep_a_replaced_cache_in_memory() {
    let loader = Arc::new(FnLoader::new("slow", |_| std::future::pending()));
    let group = ReadThrough::new(
        Settings::new("g", 8 << 20),
        loader,
        None,
        Arc::new(SilentPeers),
        Leases::standalone(),
        Scale::FULL,
        &MemoryAccount::unlimited(),
    );
    let version = Version::new(1, 1);
    let members = vec![Member::active("a", "h:1"), Member::active("b", "h:2")];
    let snapshot = groupcache_ring::Snapshot::new("u", version, version, Vec::new(), members).unwrap();
    group.adopt(Arc::new(View::new("a", Arc::new(snapshot))));
    let gets: Vec<_> = (0..20)
        .map(|n| {
            let group = group.clone();
            let deadline = Instant::now() + Duration::from_secs(60);
            tokio::spawn(async move { get_or_load(&group, key(n), deadline).await })
        })
        .collect();
    while group.sizes().flights < 20 {
        tokio::task::yield_now().await;
    }
    assert!(
        group.cache.load_flights.running() > 0 && group.cache.fetch_flights.running() > 0,
        "some loads and some fetches"
    );
    let former = Arc::downgrade(&group.cache.state.load().caches);
    group.cache.on_lease_expiry();
    group.cache.regain(Entries::Drop);
    while former.strong_count() > 0 {
        assert!(
            !gets.iter().any(tokio::task::JoinHandle::is_finished),
            "it was kept until the flights ended"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(group.sizes().flights, 20);
}

/// Applications may pass this to switch a limit off.
#[tokio::test(start_paused = true)]
async fn a_time_that_the_clock_cannot_count_is_no_limit() {
    let loader = Arc::new(FnLoader::new("any", |_| async { Ok(Loaded::value("v")) }));
    let end = Duration::MAX;
    let settings = Settings { load_timeout: end, purge_timeout: end, ..Settings::new("g", 8 << 20) };
    let group = ReadThrough::new(
        settings,
        loader,
        None,
        Arc::new(NoPeers),
        Leases::standalone(),
        Scale::FULL,
        &MemoryAccount::unlimited(),
    );
    group.adopt(view(1, "alone"));
    let in_a_second = Instant::now() + Duration::from_secs(1);
    assert!(get_or_load(&group, key(0), in_a_second).await.is_ok());
    assert_eq!(group.remove(vec![key(0)], None, in_a_second).await, Ok(()));
    // A node that is not a member fetches all keys.
    group.adopt(view(2, "stranger"));
    assert!(get_or_load(&group, key(0), in_a_second).await.is_ok());
}

/// Monitoring would take a counter that goes back for a restart.
#[test]
fn the_count_of_evictions_never_goes_back_while_caches_are_replaced() {
    let loader = Arc::new(FnLoader::new("none", |_| async { Ok(Loaded::not_found()) }));
    let group = ReadThrough::alone(Settings { hot_percent: 0, ..Settings::new("g", 512) }, loader);
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 1..3_000 {
                for n in 0..12 {
                    let purge_state = group.cache.generations.purge_state(n.into(), Instant::now());
                    let outcome = Outcome::Value("v".into());
                    let loaded = Instant::now();
                    let entry = Entry { outcome, loaded, expires: None, source_version: None };
                    group.cache.keep(
                        CacheKind::Main,
                        &key(n),
                        n.into(),
                        &entry.into(),
                        Asked::Source(purge_state),
                    );
                }
                group.cache.on_lease_expiry();
                group.cache.regain(Entries::Drop);
            }
            done.store(true, Ordering::Relaxed);
        });
        let mut last = 0;
        while !done.load(Ordering::Relaxed) {
            let evictions = group.stats().evictions;
            assert!(evictions >= last, "{evictions} after {last}");
            last = evictions;
        }
        assert!(last > 1_000, "{last}");
    });
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_cache_holds_only_results_that_no_purge_overtook(steps in prop::collection::vec(step(), 1..120)) {
        let mut model = Model::new();
        for step in &steps {
            model.apply(step);
            model.check();
        }
    }
}

pub(super) async fn get_or_load(
    group: &ReadThrough,
    key: Key,
    deadline: Instant,
) -> Result<Answer, GetFailure> {
    match group.cached(key.as_bytes(), Origin::Client) {
        Some(hit) => Ok(hit),
        None => group.get_uncached(key, Origin::Client, deadline).await,
    }
}
