//! Groups without a budget share the node's memory.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded, Loader};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_group::pool::PoolSettings;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, advance, sleep};

use crate::network::{default_deadline, key};
use crate::predictions::skewed;

const MEMORY: u64 = 8 << 20;

/// About 680 such entries fit into the memory.
const VALUE_BYTES: usize = 12_000;

struct Node(Groups);

impl Node {
    fn start(groups: &[(&str, Option<u64>)]) -> Self {
        let node = Node(Groups::new(Arc::new(NoPeers), Leases::standalone()));
        node.configure(groups);
        node.0.adopt(Arc::new(View::alone("a").unwrap()));
        tokio::spawn(node.0.pool().clone().balance_forever());
        node
    }

    /// Takes the names and budgets of the groups.
    fn configure(&self, groups: &[(&str, Option<u64>)]) {
        let pooled = groups.iter().filter(|(_, budget)| budget.is_none()).map(|(name, _)| (*name).to_owned());
        self.0.pool().prepare(PoolSettings { cache_memory: MEMORY, groups: pooled.collect() });
        let loader: Arc<dyn Loader> =
            Arc::new(FnLoader::new("zeros", |_| async { Ok(Loaded::value(vec![0; VALUE_BYTES])) }));
        let with_loader = |(name, budget): &(&str, Option<u64>)| {
            let settings =
                Settings { max_value_bytes: VALUE_BYTES, ..Settings::new(name, budget.unwrap_or(1)) };
            (settings, Loading::ByLoader(loader.clone()))
        };
        self.0.configure(groups.iter().map(with_loader).collect());
    }

    fn group(&self, name: &str) -> Arc<Group> {
        self.0.get(name).unwrap()
    }

    fn limit(&self, name: &str) -> u64 {
        self.group(name).settings().max_bytes
    }

    fn assert_within_memory(&self) {
        let claim = |group: &Arc<Group>| group.sizes().bytes().max(group.settings().max_bytes);
        let claims: Vec<u64> = self.0.all().iter().map(claim).collect();
        assert!(claims.iter().sum::<u64>() <= MEMORY, "the groups hold or may take {claims:?}");
    }

    async fn get(&self, group: &str, key: u32) {
        let deadline = Instant::now() + Duration::from_secs(60);
        self.group(group).get(&key.to_string(), Origin::Client, deadline).await.unwrap();
        advance(Duration::from_micros(500)).await;
        self.assert_within_memory();
    }

    async fn get_all(&self, group: &str, keys: Range<u32>) {
        for key in keys {
            self.get(group, key).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_takes_free_memory_before_it_evicts_but_no_reserved_memory() {
    let node = Node::start(&[("busy", None), ("idle", None), ("unused", None), ("fixed", Some(2 << 20))]);
    node.get_all("idle", 0..30).await;
    node.get_all("busy", 0..380).await;
    assert_eq!(["busy", "idle"].map(|name| node.group(name).sizes().main_entries), [380, 30]);
    node.get_all("busy", 0..1_000).await;
    assert_eq!(node.limit("fixed"), 2 << 20);
    assert_eq!(node.limit("unused"), (6 << 20) / 3 / 8);
}

#[tokio::test(start_paused = true)]
async fn a_scan_does_not_take_memory_that_saves_loads() {
    let node = Node::start(&[("scan", None), ("useful", None)]);
    let mut random = SmallRng::seed_from_u64(1);
    node.get_all("scan", 0..700).await;
    let mut loads = Vec::new();
    for round in 1..=5 {
        for key in round * 700..(round + 1) * 700 {
            node.get("scan", key).await;
            node.get("useful", random.random_range(0..400)).await;
        }
        loads.push(node.group("useful").stats().loads);
    }
    assert!(loads[4] - loads[3] < 50, "{loads:?}");
}

#[tokio::test(start_paused = true)]
async fn under_shifting_demand_three_groups_load_about_as_much_as_one() {
    let loads = async |groups: &[(&str, Option<u64>)]| {
        let node = Node::start(groups);
        let mut random = SmallRng::seed_from_u64(1);
        for get in 0..12_000 {
            let tenant = if random.random_bool(0.85) { get / 4_000 } else { random.random_range(0..3) };
            node.get(groups[tenant as usize % groups.len()].0, skewed(&mut random, 1_300) * 3 + tenant).await;
        }
        node.0.all().iter().map(|group| group.stats().loads).sum::<u64>() as f64
    };
    let one = loads(&[("all", None)]).await;
    let pooled = loads(&["a", "b", "c"].map(|name| (name, None))).await / one;
    let fixed = loads(&["a", "b", "c"].map(|name| (name, Some(MEMORY / 3)))).await / one;
    println!("loads relative to one group: pooled {pooled:.3}, fixed {fixed:.3}");
    assert!(pooled < 1.08 && fixed > 1.15);
}

#[tokio::test(start_paused = true)]
async fn a_new_configuration_keeps_what_fits() {
    let node = Node::start(&[("a", Some(MEMORY))]);
    node.get_all("a", 0..800).await;
    let entries = node.group("a").sizes().main_entries;
    for _ in 0..2 {
        node.configure(&[("a", None)]);
        sleep(Duration::from_secs(2)).await;
        assert_eq!((node.limit("a"), node.group("a").sizes().main_entries), (MEMORY, entries));
    }
    for (budget, left) in [(None, MEMORY / 16), (Some(MEMORY / 4), MEMORY * 3 / 4)] {
        node.configure(&[("a", budget), ("b", None)]);
        node.assert_within_memory();
        sleep(Duration::from_millis(100)).await;
        assert_eq!(node.limit("b"), left);
        assert!(node.group("a").sizes().bytes() > (MEMORY - left) * 9 / 10);
    }
}

#[tokio::test(start_paused = true)]
async fn lent_memory_is_available_once_it_is_free_and_never_comes_from_a_budget() {
    let node = Node::start(&[("pooled", None), ("fixed", Some(MEMORY / 2))]);
    node.get_all("pooled", 0..400).await;
    let loan = node.0.pool().lend(MEMORY);
    assert_eq!(loan.granted, MEMORY / 2 * 7 / 8);
    assert!(loan.available < MEMORY / 100, "{loan:?}");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node.0.pool().lend(MEMORY).available, loan.granted);
    assert_eq!([node.limit("pooled"), node.limit("fixed")], [MEMORY / 16, MEMORY / 2]);
    node.0.pool().lend(0);
    assert_eq!(node.limit("pooled"), MEMORY / 2);
}

/// Catches: connections that are refused because the minimums take the pool, and a loan that makes values too large.
#[tokio::test(start_paused = true)]
async fn groups_lend_from_their_minimums_and_still_cache_their_largest_value() {
    const LARGEST_BYTES: usize = 800 << 10;
    let names = ["a", "b", "c", "d"];
    let node = Node::start(&names.map(|name| (name, None)));
    let loader: Arc<dyn Loader> =
        Arc::new(FnLoader::new("zeros", |_| async { Ok(Loaded::value(vec![0; VALUE_BYTES])) }));
    let with_large_values = |name| {
        let settings = Settings { max_value_bytes: LARGEST_BYTES, ..Settings::new(name, 1) };
        (settings, Loading::ByLoader(loader.clone()))
    };
    node.0.configure(names.map(with_large_values).into());
    let counted = || node.0.all().iter().map(|group| group.caches().memory().counted).sum::<u64>();
    let fill = async || {
        for name in names {
            node.get_all(name, 0..400).await;
        }
    };
    fill().await;
    let loan = node.0.pool().lend(MEMORY);
    assert!(loan.granted >= MEMORY / 4 && loan.available < MEMORY / 20, "{loan:?}");
    // The groups evict in the background, on the paused clock.
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node.0.pool().lend(MEMORY).available, loan.granted);
    assert!(counted() <= MEMORY - loan.granted, "{}", counted());

    let group = node.group("a");
    group.set(key("large"), Bytes::from(vec![1; LARGEST_BYTES]), default_deadline()).await.unwrap();
    let cached = group.cached(b"large", Origin::Client).expect("it is cached");
    assert_eq!(cached.entry.value_bytes(), LARGEST_BYTES);

    node.0.pool().lend(0);
    fill().await;
    assert!(counted() > MEMORY * 9 / 10, "{}", counted());
}

#[tokio::test(start_paused = true)]
async fn pooled_groups_make_room_for_a_group_that_may_not_evict_its_excess() {
    let node = Node::start(&[("pooled", None)]);
    let source = Arc::new(FnLoader::new("empty", |_| async { Ok(Loaded::not_found()) }));
    let pooled = Settings::clone(&node.group("pooled").settings());
    let forbidding =
        |max_bytes| Settings { eviction: Eviction::Forbidden, ..Settings::new("locks", max_bytes) };
    node.0.configure(vec![(pooled, Loading::ByLoader(source)), (forbidding(MEMORY / 8), Loading::None)]);
    // As in a migration, the group grows beyond the budget that the pool knows.
    let locks = node.group("locks");
    locks.configure(forbidding(MEMORY), &Loading::None);
    for number in 0..200 {
        let value = bytes::Bytes::from(vec![0; VALUE_BYTES]);
        locks.set(key(&number.to_string()), value, default_deadline()).await.unwrap();
    }
    locks.configure(forbidding(MEMORY / 8), &Loading::None);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(node.limit("pooled"), MEMORY - locks.sizes().bytes());

    locks.flush(None, default_deadline()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(node.limit("pooled"), MEMORY - MEMORY / 8);
}
