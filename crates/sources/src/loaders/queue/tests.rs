//! Tests cold starts and overload with real groups and guards, default limits and a paused clock.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use futures::future::{BoxFuture, join_all};
use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::loader::{FnLoader, LoadError, LoadRequest, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{Call, PeerError, Peers, Reply, with_deadline};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_ring::{Member, Ring, Snapshot, Version};
use groupcache_settings::loader::Concurrency;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::*;
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::settings;
use crate::loaders::limit::AdaptiveLimit;
use crate::loaders::metrics::LoadMetrics;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(30);

/// Calls the other nodes directly.
struct DirectPeers {
    me: String,
    nodes: Arc<OnceLock<HashMap<String, Arc<Groups>>>>,
}

impl Peers for DirectPeers {
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, self.nodes.get().unwrap()[&peer.name].answer(&self.me, call, usize::MAX))
    }
}

/// What the source has seen.
#[derive(Default)]
struct Seen {
    loads: usize,
    /// The most loads in flight from one node for one group.
    most_in_flight: usize,
}

/// Nodes with the groups `a` and `b`, whose source needs 300 to 400 ms for a key.
struct Cluster {
    members: Vec<Member>,
    nodes: Vec<Arc<Groups>>,
    seen: Arc<Mutex<Seen>>,
}

fn default_limits() -> LoaderSettings {
    let Concurrency { max_in_flight_per_node, max_queued, queue_timeout_milliseconds } =
        Concurrency::default();
    assert_eq!(queue_timeout_milliseconds, None);
    let [max_in_flight, max_queued] =
        [max_in_flight_per_node, max_queued].map(|limit| limit.unsigned_abs() as usize);
    LoaderSettings { queue_timeout: None, ..settings(max_in_flight, max_queued, 1) }
}

fn guard(group: &str, limits: &LoaderSettings, seen: &Arc<Mutex<Seen>>) -> Loading {
    // Each load in flight holds a clone.
    let seen = Arc::clone(seen);
    let in_flight = Arc::new(());
    let source = FnLoader::new("source", move |request: LoadRequest| {
        let mut seen = seen.lock();
        let load = Arc::clone(&in_flight);
        seen.loads += 1;
        seen.most_in_flight = seen.most_in_flight.max(Arc::strong_count(&load) - 1);
        let takes = Duration::from_millis(300 + seen.loads as u64 * 37 % 101);
        async move {
            sleep(takes).await;
            drop(load);
            Ok(Loaded::value(request.key.to_bytes()))
        }
    });
    Loading::ByLoader(Arc::new(Guard::new(
        Box::new(source),
        &Arc::from(group),
        limits,
        &LoadMetrics::default(),
    )))
}

impl Cluster {
    async fn start(count: usize, limits: &LoaderSettings) -> Self {
        let names: Vec<String> = (0..count).map(|at| format!("n{at}")).collect();
        let members: Vec<Member> =
            names.iter().map(|name| Member::active(name, format!("{name}:1"))).collect();
        let version = Version::new(1, 1);
        let snapshot =
            Arc::new(Snapshot::new("u", version, version, names.clone(), members.clone()).unwrap());
        let by_name = Arc::new(OnceLock::new());
        let seen = Arc::default();
        let node = |name: &String| {
            let peers = DirectPeers { me: name.clone(), nodes: Arc::clone(&by_name) };
            let groups = Arc::new(Groups::new(Arc::new(peers), Leases::new(Clock::runtime())));
            let group = |name| {
                let ttl = Some(LONG * 10);
                let stale_if_error = LONG * 10;
                let settings = Settings {
                    load_timeout: limits.timeout,
                    ttl,
                    stale_if_error,
                    ..Settings::new(name, 8 << 20)
                };
                (settings, guard(name, limits, &seen))
            };
            groups.configure(vec![group("a"), group("b")]);
            groups.adopt(Arc::new(View::new(name.as_str(), Arc::clone(&snapshot))));
            tokio::spawn(heartbeats::renew_forever(Arc::clone(&groups)));
            groups
        };
        let nodes: Vec<_> = names.iter().map(node).collect();
        assert!(by_name.set(names.into_iter().zip(nodes.clone()).collect()).is_ok());
        while !nodes.iter().all(|node| node.leases().serves_now()) {
            sleep(SECOND).await;
        }
        Cluster { members, nodes, seen }
    }

    fn group(&self, node: usize, name: &str) -> Arc<Group> {
        self.nodes[node].get(name).unwrap()
    }

    /// These of the keys that the first node owns.
    fn keys(&self, range: Range<usize>) -> Vec<String> {
        let ring = Ring::new(&self.members);
        let owned = (0..).map(|n| format!("k{n}")).filter(|key| ring.owner(key.as_bytes()) == Some(0));
        owned.take(range.end).skip(range.start).collect()
    }

    /// Starts a Get in the group `a`, which returns its result and its duration.
    fn get(&self, node: usize, key: &str, timeout: Duration) -> impl Future<Output = Got> + use<> {
        let group = self.group(node, "a");
        let key = key.to_owned();
        let called = Instant::now();
        let get = async move {
            let result = group
                .get(key.as_str(), Origin::Client, called + timeout)
                .await
                .map_err(|failure| failure.error);
            (result.map(|answer| answer.source), called.elapsed())
        };
        let task = tokio::spawn(get);
        async { task.await.unwrap() }
    }

    /// Gives the first node's queue of the group `a` about 3.5 s of work, and waits until it knows its speed.
    async fn fill_queue(&self) -> impl Future<Output = Vec<Got>> + use<> {
        let gets: Vec<_> = self.keys(100..800).iter().map(|key| self.get(0, key, LONG)).collect();
        sleep(SECOND / 2).await;
        join_all(gets)
    }
}

type Got = (Result<Source, GetError>, Duration);

fn is_rejected((result, _): &Got) -> bool {
    matches!(result, Err(GetError::Load(LoadError::Overloaded { .. })))
}

#[tokio::test(start_paused = true)]
async fn no_key_of_a_cold_batch_fails() {
    let cluster = Cluster::start(3, &default_limits()).await;
    let keys: Vec<String> = (0..1_000).map(|n| format!("k{n}")).collect();
    let keys: Vec<&[u8]> = keys.iter().map(String::as_bytes).collect();
    let results =
        cluster.group(0, "a").get_many(&keys, Origin::Client, Instant::now() + LONG, usize::MAX).await;
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1_000);
    let seen = cluster.seen.lock();
    assert_eq!((seen.loads, seen.most_in_flight), (1_000, 64));
}

#[tokio::test(start_paused = true)]
async fn no_cold_caller_with_time_left_is_rejected() {
    for callers in [300, 6_000] {
        let cluster = Cluster::start(3, &default_limits()).await;
        let results = join_all((0..callers).map(|n| cluster.get(n % 3, &format!("k{n}"), LONG))).await;
        assert_eq!(results.iter().find(|(result, _)| result.is_err()), None);
        let seen = cluster.seen.lock();
        assert_eq!((seen.loads, seen.most_in_flight), (callers, 64));
    }
}

#[tokio::test(start_paused = true)]
async fn a_load_that_would_be_too_late_is_rejected_immediately_and_other_groups_do_not_wait() {
    let cluster = Cluster::start(3, &default_limits()).await;
    let queued = cluster.fill_queue().await;
    let key = &cluster.keys(0..1)[0];
    for node in [0, 1] {
        let got = cluster.get(node, key, SECOND * 2).await;
        assert!(is_rejected(&got) && got.1.is_zero(), "{got:?}");
    }
    cluster.group(1, "b").get(key.as_str(), Origin::Client, Instant::now() + SECOND / 2).await.unwrap();
    assert!(queued.await.iter().all(|(result, _)| result.is_ok()));
}

#[tokio::test(start_paused = true)]
async fn at_a_cold_start_loads_are_rejected_as_soon_as_the_speed_is_known() {
    let cluster = Cluster::start(1, &default_limits()).await;
    let results = join_all(cluster.keys(0..2_000).iter().map(|key| cluster.get(0, key, SECOND * 2))).await;
    assert!(results[..250].iter().all(|(result, _)| result.is_ok()));
    // The first loads to end are the fastest. At their speed, 64 permits serve 427 loads in 2 s.
    assert!(results[430..].iter().all(|got| is_rejected(got) && got.1 < SECOND / 2));
}

/// The first Get starts the flight before the speed is known, and has too little time for it.
#[tokio::test(start_paused = true)]
async fn a_load_waits_for_the_latest_deadline_of_its_gets() {
    for (first, second) in [(0, 0), (0, 1), (1, 0), (1, 1), (1, 2)] {
        let cluster = Cluster::start(3, &default_limits()).await;
        let keys = cluster.keys(0..700);
        // Two Gets of each, so that the first key does not overtake them.
        let queued: Vec<_> =
            keys[1..].iter().chain(&keys[1..]).map(|key| cluster.get(0, key, LONG)).collect();
        sleep(SECOND / 100).await;
        let impatient = cluster.get(first, &keys[0], SECOND);
        sleep(SECOND / 100).await;
        let (result, _) = cluster.get(second, &keys[0], LONG).await;
        assert!(result.is_ok(), "at the nodes {first} and {second}: {result:?}");
        assert!(matches!(impatient.await, (Err(_), took) if took <= SECOND));
        join_all(queued).await;
        assert_eq!(cluster.seen.lock().loads, keys.len());
    }
}

/// The source can answer 183 loads a second.
#[tokio::test(start_paused = true)]
async fn at_ten_times_its_capacity_the_source_answers_callers_that_still_wait() {
    let cluster = Cluster::start(1, &default_limits()).await;
    let mut gets = Vec::new();
    for tick in 0..600 {
        gets.extend((0..18).map(|n| cluster.get(0, &format!("k{tick}-{n}"), SECOND)));
        sleep(SECOND / 100).await;
    }
    let results = join_all(gets).await;
    let answered = results.iter().filter(|(result, _)| result.is_ok()).count();
    assert!(answered > 6 * 183 * 9 / 10, "{answered}");
    assert!(results.iter().all(|(_, took)| *took <= SECOND));
}

#[tokio::test(start_paused = true)]
async fn a_configured_queue_timeout_applies_whatever_the_deadline() {
    let limits = LoaderSettings { queue_timeout: Some(SECOND / 4), ..default_limits() };
    let cluster = Cluster::start(3, &limits).await;
    let results = join_all(cluster.keys(0..100).iter().map(|key| cluster.get(1, key, LONG))).await;
    assert_eq!(results.iter().filter(|got| is_rejected(got) && got.1 == SECOND / 4).count(), 100 - 64);
}

#[tokio::test(start_paused = true)]
async fn a_get_with_a_stale_value_does_not_wait_in_a_long_queue() {
    let cluster = Cluster::start(3, &default_limits()).await;
    let key = &cluster.keys(0..1)[0];
    cluster.get(0, key, LONG).await.0.unwrap();
    sleep(LONG * 11).await;
    let _queued = cluster.fill_queue().await;
    for node in [0, 1] {
        assert_eq!(cluster.get(node, key, LONG).await, (Ok(Source::Stale), Duration::ZERO));
    }
}

/// Catches: loads that wait until their deadline behind a lowered limit, because the configured one would serve them.
#[tokio::test(start_paused = true)]
async fn a_load_is_rejected_early_if_the_limit_stays_too_low_for_its_deadline() {
    let permits = Permits::new(AdaptiveLimit::new(1..=1, LONG));
    let queue = LoadQueue::new(&LoaderSettings { max_in_flight: 4, ..default_limits() }, permits);
    (0..MIN_LOADS).for_each(|_| queue.record(SECOND));
    let start = Instant::now();
    let deadline = || start + SECOND * 12;
    let load = async |_| {
        let _permit = queue.acquire(&deadline, &|| 1).await.map_err(|_| start.elapsed())?;
        sleep(SECOND).await;
        Ok(())
    };
    let results: Vec<Result<(), Duration>> = join_all((0..40).map(load)).await;
    assert_eq!(results[..10], [Ok(()); 10]);
    assert_eq!(results[25..], [Err(SECOND * 3); 15]);
}
