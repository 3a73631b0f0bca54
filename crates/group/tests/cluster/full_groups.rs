//! Key-value groups that are full: which entries stay, and that the replicas agree on it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::failure::SetError;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::replica::Filling;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::simulation::seed_hashers;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_group::pool::PoolSettings;
use groupcache_key_value::results::GetOrLock;
use groupcache_ring::State;
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, default_deadline, key, member};
use crate::partitioned::owned;
use crate::replicated::replicated;

const LIMIT: u64 = 256 << 10;

/// A node holds about 230 of these.
static PAGE: [u8; 1_000] = [7; 1_000];

const HOUR: Duration = Duration::from_secs(3600);

fn small(settings: Settings) -> Settings {
    Settings { max_bytes: LIMIT, ..settings }
}

fn all_modes() -> [Settings; 3] {
    [owned(1), owned(2), replicated()].map(small)
}

fn named(name: &str, numbers: Range<usize>) -> Vec<Key> {
    numbers.map(|n| key(&format!("{name}-{n:05}"))).collect()
}

async fn set_page(cluster: &Cluster, key: &Key, ttl: Option<Duration>) -> Result<(), SetError> {
    let result = cluster
        .group(0)
        .set(key.clone(), NewValue { ttl, ..Bytes::from_static(&PAGE).into() }, default_deadline())
        .await;
    result.map(drop)
}

async fn set_pages(cluster: &Cluster, keys: &[Key]) {
    for result in join_all(keys.iter().map(|key| set_page(cluster, key, None))).await {
        result.unwrap();
    }
}

/// With pages of this size, a primary can lend all of its entries at once.
async fn set_large_pages(cluster: &Cluster, keys: &[Key]) {
    let group = cluster.group(0);
    let page = Bytes::from(PAGE.repeat(4));
    let sets = keys.iter().map(|key| group.set(key.clone(), page.clone(), default_deadline()));
    for result in join_all(sets).await {
        result.unwrap();
    }
}

/// Tries 1,000 keys, many at a time, and returns those that were accepted.
async fn fill_up(cluster: &Cluster, name: &str) -> Vec<Key> {
    let mut stored = Vec::new();
    for keys in named(name, 0..1_000).chunks(50) {
        for (key, result) in
            keys.iter().zip(join_all(keys.iter().map(|key| set_page(cluster, key, None))).await)
        {
            match result {
                Ok(()) => stored.push(key.clone()),
                Err(error) => assert!(error.is_full(), "{error}"),
            }
        }
    }
    stored
}

/// The number of these nodes that store the key. This is no use of it.
fn copies(cluster: &Cluster, nodes: &[usize], key: &Key) -> usize {
    let explanations = nodes.iter().map(|at| cluster.group(*at).explain(key));
    explanations.filter(|explanation| explanation.copy.is_some() && !explanation.is_hot).count()
}

fn with_copies(cluster: &Cluster, nodes: &[usize], keys: &[Key], count: usize) -> usize {
    keys.iter().filter(|key| copies(cluster, nodes, key) == count).count()
}

async fn missing(cluster: &Cluster, at: usize, keys: &[Key]) -> usize {
    join_all(keys.iter().map(|key| cluster.value(at, key)))
        .await
        .iter()
        .filter(|value| value.is_none())
        .count()
}

fn most_bytes(cluster: &Cluster) -> u64 {
    let sizes = (0..cluster.nodes.len()).map(|at| cluster.group(at).sizes());
    sizes.map(|sizes| sizes.main_bytes + sizes.hot_bytes).max().unwrap()
}

fn forbid_eviction(cluster: &Cluster) {
    for at in 0..cluster.nodes.len() {
        cluster.change_settings(at, |settings| settings.eviction = Eviction::Forbidden);
    }
}

fn set_limit(cluster: &Cluster, max_bytes: u64) {
    for (at, node) in cluster.nodes.iter().enumerate() {
        let settings = Settings { max_bytes, ..Settings::clone(&cluster.group(at).settings()) };
        node.configure(vec![(settings, Loading::None)]);
    }
}

async fn crash(cluster: &Cluster, at: usize) {
    cluster.network.isolate(&format!("n{at}"));
    sleep(DEFAULT_BOUND * 3).await;
}

#[tokio::test(start_paused = true)]
async fn replicas_evict_the_same_entries_and_keep_those_that_are_used_anywhere() {
    for (settings, replicas) in all_modes().into_iter().zip([1, 2, 3]) {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        cluster.network.delay_up_to(Message::KeyValue, 3);
        let read = cluster.keys_owned_by(&[1, 2], 10);
        let locks = named("lock", 0..10);
        let pages = named("page", 0..2_000);
        cluster.put_all(&[&read[..], &locks].concat(), "value").await;
        for some in pages.chunks(40) {
            set_pages(&cluster, some).await;
            assert_eq!(missing(&cluster, 0, &read).await, 0);
            for lock in &locks {
                assert!(!cluster.lock(0, lock, HOUR).await, "{lock:?} has a second holder");
            }
            assert!(most_bytes(&cluster) <= LIMIT);
        }
        sleep(DEFAULT_BOUND).await;
        let kept = with_copies(&cluster, &[0, 1, 2], &pages, replicas);
        assert!(kept * replicas > 600, "{kept} pages with {replicas} copies");
        assert_eq!(with_copies(&cluster, &[0, 1, 2], &pages, 0), pages.len() - kept);
        let evictions: u64 = (0..3).map(|at| cluster.group(at).stats().evictions).sum();
        let of_hot_copies = evictions as usize - (pages.len() - kept);
        assert!(of_hot_copies < 100, "{evictions} evictions");
    }
}

#[tokio::test(start_paused = true)]
async fn new_entries_outlast_older_idle_ones_whichever_primary_has_them() {
    let cluster = Cluster::key_value_cluster(3, small(owned(2))).await;
    let old = cluster.keys_owned_by(&[0, 1], 200);
    set_pages(&cluster, &old).await;
    assert_eq!(missing(&cluster, 0, &old).await, 0);
    let new = cluster.keys_owned_by(&[2, 1], 150);
    for some in new.chunks(10) {
        set_pages(&cluster, some).await;
    }
    assert_eq!(missing(&cluster, 2, &new).await, 0);
    assert!((100..150).contains(&missing(&cluster, 0, &old).await));
}

/// Catches: reads that outrank a later write, because they have its tick or are reported after it.
#[tokio::test(start_paused = true)]
async fn new_entries_outlast_those_that_were_read_just_before() {
    for settings in [owned(2), replicated()].map(small) {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        let old = named("old", 0..400);
        for some in old.chunks(10) {
            set_pages(&cluster, some).await;
        }
        sleep(Duration::from_secs(40)).await;
        for at in 0..3 {
            assert!(missing(&cluster, at, &old).await > 0, "the group is not full");
        }
        let locks = named("lock", 0..100);
        for lock in &locks {
            assert!(cluster.put(0, lock, "held").await);
        }
        for some in named("new", 0..50).chunks(10) {
            set_pages(&cluster, some).await;
        }
        assert_eq!(missing(&cluster, 0, &locks).await, 0);
    }
}

/// Catches: a recall that counts as a use, so that all entries that were ever lent outrank the newest ones.
#[tokio::test(start_paused = true)]
async fn new_entries_outlast_those_that_were_lent_before() {
    let mut losses = Vec::new();
    for seed in 0..8 {
        seed_hashers(seed);
        let cluster = Cluster::key_value_cluster(3, Settings { max_bytes: 4 * LIMIT, ..owned(2) }).await;
        let old = named("old", 0..400);
        for some in old.chunks(10) {
            set_large_pages(&cluster, some).await;
        }
        for at in [0, 0, 1, 1, 2] {
            missing(&cluster, at, &old).await;
        }
        let sessions = named("session", 0..100);
        cluster.put_all(&sessions, "value").await;
        cluster.network.delay_up_to(Message::KeyValue, if seed % 2 == 0 { 3 } else { 60 });
        for some in named("new", 0..100).chunks(25) {
            set_large_pages(&cluster, some).await;
            missing(&cluster, 0, &sessions).await;
        }
        losses.push(missing(&cluster, 0, &sessions).await);
    }
    assert!(losses.iter().all(|lost| *lost == 0), "{losses:?}");
}

#[tokio::test(start_paused = true)]
async fn one_primary_can_use_all_the_space_of_its_backups() {
    let cluster = Cluster::key_value_cluster(3, Settings { max_keys: Some(100), ..replicated() }).await;
    cluster.network.delay_up_to(Message::KeyValue, 3);
    let keys = cluster.keys_owned_by(&[1], 100);
    set_pages(&cluster, &keys).await;
    sleep(DEFAULT_BOUND).await;
    assert_eq!(cluster.entries(), [100; 3]);
}

#[tokio::test(start_paused = true)]
async fn usage_survives_a_failover_and_a_migration() {
    for (copies, is_graceful) in [(2, false), (2, true), (1, true)] {
        let cluster = Cluster::key_value_cluster(3, small(owned(copies))).await;
        let used = cluster.keys_owned_by(&[2], 20);
        set_pages(&cluster, &used).await;
        for some in named("old", 0..540 / copies).chunks(10) {
            set_pages(&cluster, some).await;
        }
        assert_eq!(missing(&cluster, 2, &used).await, 0);
        sleep(Duration::from_secs(1)).await;
        if is_graceful {
            cluster.stop_gracefully(2).await;
        } else {
            crash(&cluster, 2).await;
        }
        let new = named("new", 0..200);
        for some in new.chunks(10) {
            set_pages(&cluster, some).await;
        }
        assert_eq!(missing(&cluster, 0, &[used, new].concat()).await, 0, "{copies} {is_graceful}");
        let oldest = named("old", 0..60);
        assert!(missing(&cluster, 0, &oldest).await >= 55, "{copies} {is_graceful}");
    }
}

#[tokio::test(start_paused = true)]
async fn copies_are_restored_after_a_crash_only_when_they_fit() {
    for (pages, fits) in [(150, true), (260, false)] {
        let settings = small(owned(2));
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = named("page", 0..pages);
        set_pages(&cluster, &keys).await;
        crash(&cluster, 2).await;
        sleep(Duration::from_secs(130)).await;
        assert_eq!(missing(&cluster, 0, &keys).await, 0);
        assert_eq!(with_copies(&cluster, &[0, 1], &keys, 2) == pages, fits);
        assert!(cluster.group(0).count_entries().await.abs_diff(pages as u64) < 15);
        cluster.start_again(2, &settings);
        cluster.wait_for_partitions().await;
        assert_eq!(with_copies(&cluster, &[0, 1, 2], &keys, 2), pages);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_evicts_nothing_and_a_scale_down_evicts_for_the_copies() {
    let settings = small(owned(2));
    let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
    let keys = named("page", 0..300);
    set_pages(&cluster, &keys).await;
    for at in 0..3 {
        cluster.stop_gracefully(at).await;
        sleep(DEFAULT_BOUND * 2).await;
        cluster.start_again(at, &settings);
        cluster.wait_for_partitions().await;
        assert_eq!(with_copies(&cluster, &[0, 1, 2], &keys, 2), keys.len());
        sleep(DEFAULT_BOUND * 2).await;
    }
    assert_eq!(missing(&cluster, 0, &keys[..50]).await, 0);
    cluster.stop_gracefully(2).await;
    sleep(Duration::from_secs(130)).await;
    assert_eq!(with_copies(&cluster, &[0, 1], &keys, 1), 0);
    assert!(with_copies(&cluster, &[0, 1], &keys, 2) > 200);
    assert_eq!(missing(&cluster, 0, &keys[..50]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_full_group_serves_the_keys_that_a_frozen_node_does_not_hold() {
    let cluster = Cluster::key_value_cluster(3, small(owned(2))).await;
    fill_up(&cluster, "page").await;
    cluster.network.hold(Message::KeyValue, "n2");
    let began = Instant::now();
    for some in cluster.keys_owned_by(&[0, 1], 300).chunks(10) {
        set_pages(&cluster, some).await;
    }
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
}

/// The writes that succeed one after another in three seconds.
async fn count_writes(cluster: &Cluster, keys: &[Key]) -> usize {
    let end = Instant::now() + Duration::from_secs(3);
    let mut count = 0;
    while Instant::now() < end {
        let began = Instant::now();
        set_page(cluster, &keys[count], None).await.unwrap();
        assert!(began.elapsed() < Duration::from_millis(250), "a write has waited for the slow node");
        count += 1;
    }
    count
}

/// Lets the node 4 get its messages only at this interval.
async fn stall(cluster: &Cluster, interval: Duration) {
    loop {
        cluster.network.hold(Message::KeyValue, "n4");
        sleep(interval).await;
        cluster.network.release(Message::KeyValue, "n4");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_neither_delays_the_writes_of_other_keys_nor_empties_their_nodes() {
    const MAX_BYTES: u64 = 4 * LIMIT;
    // The hash seeds of a cluster decide how many writes need a second round trip for a grant: up to one in six.
    const CLUSTERS: usize = 4;
    let seed: u64 = std::env::var("HASH_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    eprintln!("to repeat this run, set HASH_SEED={seed}");
    seed_hashers(seed);
    let mut counts = BTreeMap::<u64, usize>::new();
    for milliseconds in [1, 300, 4_000].repeat(CLUSTERS) {
        let cluster = Cluster::key_value_cluster(5, Settings { max_bytes: MAX_BYTES, ..owned(2) }).await;
        for some in named("page", 0..3_000).chunks(50) {
            set_pages(&cluster, some).await;
        }
        cluster.network.wire.set(Duration::from_millis(4), 1_000_000_000);
        let keys = cluster.keys_owned_by(&[0, 1], 1_000);
        tokio::select! {
            biased;
            () = stall(&cluster, Duration::from_millis(milliseconds)) => {}
            count = count_writes(&cluster, &keys) => *counts.entry(milliseconds).or_default() += count,
        }
        cluster.network.release(Message::KeyValue, "n4");
        sleep(Duration::from_secs(1)).await;
        for at in [0, 1] {
            let bytes = cluster.group(at).sizes().main_bytes;
            assert!((MAX_BYTES * 9 / 10..=MAX_BYTES).contains(&bytes), "{bytes} after {milliseconds} ms");
        }
    }
    assert!(counts.values().all(|count| count * 10 >= counts[&1] * 9), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn entries_can_take_all_of_max_keys_and_hot_copies_give_way() {
    let settings = Settings { max_keys: Some(100), ..owned(1) };
    for is_forbidden in [false, true] {
        let cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        if is_forbidden {
            forbid_eviction(&cluster);
        }
        let popular = cluster.keys_owned_by(&[1], 10);
        set_pages(&cluster, &popular).await;
        for _ in 0..3 {
            assert_eq!(missing(&cluster, 0, &popular).await, 0);
        }
        assert_eq!(cluster.group(0).sizes().hot_entries, 10);
        set_pages(&cluster, &cluster.keys_owned_by(&[0], 100)).await;
        assert_eq!(missing(&cluster, 0, &popular).await, 0);
        let sizes = cluster.group(0).sizes();
        assert_eq!((sizes.main_entries, sizes.hot_entries), (100, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_with_lower_limits_drops_nothing_from_a_group_that_forbids_eviction() {
    let fewer_keys = Settings { max_bytes: 8 << 20, max_keys: Some(100), ..owned(2) };
    for lower in all_modes().into_iter().chain([fewer_keys]) {
        let settings = Settings { max_bytes: 8 << 20, max_keys: None, ..lower.clone() };
        let mut cluster = Cluster::key_value_cluster(3, settings).await;
        forbid_eviction(&cluster);
        let keys = named("page", 0..2_600);
        set_pages(&cluster, &keys).await;
        let entries = cluster.entries().iter().sum::<u64>();
        for at in 0..3 {
            cluster.stop_gracefully(at).await;
            cluster.start_again(at, &lower);
            forbid_eviction(&cluster);
            cluster.nodes[at].pool().prepare(PoolSettings { cache_memory: 16 << 20, groups: Vec::new() });
            cluster.nodes[at].configure(vec![(
                Settings { eviction: Eviction::Forbidden, ..lower.clone() },
                Loading::None,
            )]);
            cluster.wait_until(|| cluster.key_value(at).waiting_for().is_none()).await;
            sleep(DEFAULT_BOUND * 2).await;
        }
        assert_eq!(missing(&cluster, 0, &keys).await, 0);
        assert_eq!(cluster.entries().iter().sum::<u64>(), entries);
        assert!(set_page(&cluster, &key("new"), None).await.unwrap_err().is_full());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_memory_for_its_share_is_not_ready_but_forwards_calls() {
    let settings = Settings { max_bytes: 4 << 20, ..owned(2) };
    let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
    forbid_eviction(&cluster);
    let keys = named("page", 0..3_000);
    set_pages(&cluster, &keys).await;
    cluster.stop_gracefully(2).await;
    cluster.start_again(2, &small(settings));
    forbid_eviction(&cluster);
    cluster
        .wait_until(|| cluster.key_value(2).waiting_for().is_some_and(|what| what.contains("maxBytes")))
        .await;
    assert_eq!(missing(&cluster, 2, &keys).await, 0);

    cluster.group(2).remove(keys[200..].to_vec(), None, default_deadline()).await.unwrap();
    cluster.wait_for_partitions().await;
    assert_eq!(with_copies(&cluster, &[0, 1, 2], &keys, 2), 200);
}

#[tokio::test(start_paused = true)]
async fn a_fill_that_a_write_has_outdated_needs_no_memory() {
    let cluster = Cluster::key_value_cluster(1, small(owned(1))).await;
    forbid_eviction(&cluster);
    let key = key("filled");
    let group = cluster.group(0);
    let GetOrLock::Lock(turn) =
        group.key_value().unwrap().get_or_lock(&key, default_deadline()).await.unwrap()
    else {
        panic!("the key is missing");
    };
    cluster.remove(0, &key).await.unwrap();
    fill_up(&cluster, "page").await;
    let outcome = Some(Outcome::Value(vec![7; 2 * PAGE.len()].into()));
    group
        .key_value()
        .unwrap()
        .fill(Filling { key, token: turn.token, outcome, ttl: None }, default_deadline())
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_that_forbids_eviction_refuses_only_growth() {
    for settings in all_modes() {
        let cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        forbid_eviction(&cluster);
        cluster.network.delay_up_to(Message::KeyValue, 3);
        let stored = fill_up(&cluster, "page").await;
        assert!((LIMIT - 2_500..=LIMIT).contains(&most_bytes(&cluster)), "{}", most_bytes(&cluster));
        assert_eq!(missing(&cluster, 1, &named("page", 0..1_000)).await, 1_000 - stored.len());
        for key in &stored[..20] {
            cluster.remove(1, key).await.unwrap();
            set_page(&cluster, key, None).await.unwrap();
        }

        set_limit(&cluster, LIMIT / 2);
        sleep(DEFAULT_BOUND).await;
        assert!(!cluster.put(0, &key("short"), "").await);
        assert_eq!(missing(&cluster, 1, &stored).await, 0);
        for key in &stored {
            set_page(&cluster, key, Some(DEFAULT_BOUND)).await.unwrap();
        }
        sleep(DEFAULT_BOUND).await;
        set_pages(&cluster, &named("late", 0..100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_group_that_forbids_eviction_survives_a_crash_and_a_replacement() {
    let settings = small(owned(2));
    let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
    forbid_eviction(&cluster);
    let mut stored = fill_up(&cluster, "page").await;
    crash(&cluster, 2).await;
    stored.extend(fill_up(&cluster, "more").await);
    assert!(most_bytes(&cluster) <= LIMIT);
    cluster.start_again(2, &settings);
    forbid_eviction(&cluster);
    cluster.wait_for_partitions().await;
    assert_eq!(with_copies(&cluster, &[0, 1, 2], &stored, 2), stored.len());

    sleep(DEFAULT_BOUND * 2).await;
    crash(&cluster, 1).await;
    let node = cluster.start_process(3, &settings, DEFAULT_BOUND);
    cluster.nodes.push(node);
    forbid_eviction(&cluster);
    cluster.adopt(2, [0, 2, 3].map(|at| member(at, State::Active)).into());
    sleep(DEFAULT_BOUND * 4).await;
    assert_eq!(with_copies(&cluster, &[0, 2, 3], &stored, 2), stored.len());
}

#[tokio::test(start_paused = true)]
async fn a_lower_limit_evicts_the_least_recently_used_at_all_replicas() {
    let settings = small(owned(2));
    let cluster = Cluster::key_value_cluster(3, settings.clone()).await;
    let keys = named("page", 0..300);
    set_pages(&cluster, &keys).await;
    sleep(DEFAULT_BOUND).await;
    assert_eq!(missing(&cluster, 0, &keys[..50]).await, 0);
    set_limit(&cluster, LIMIT / 2);
    sleep(DEFAULT_BOUND).await;
    assert!((LIMIT * 2 / 5..=LIMIT / 2).contains(&most_bytes(&cluster)), "{}", most_bytes(&cluster));
    assert_eq!(with_copies(&cluster, &[0, 1, 2], &keys, 1), 0);
    assert_eq!(missing(&cluster, 0, &keys[..50]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_alone_on_its_machine_does_not_limit_the_group() {
    let cluster = Cluster::key_value_cluster(5, small(owned(2))).await;
    for (at, node) in cluster.nodes.iter().enumerate() {
        node.roles().set_machine(if at < 4 { "one" } else { "other" });
    }
    cluster.wait_for_partitions().await;
    let keys = named("page", 0..450);
    for some in keys.chunks(10) {
        set_pages(&cluster, some).await;
    }
    cluster.wait_for_partitions().await;
    assert_eq!(with_copies(&cluster, &[0, 1, 2, 3, 4], &keys, 2), keys.len());
}
