//! Hits: which entries each node keeps, and for how long.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::loader::{FnLoader, LoadError, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Outcome;
use tokio::time::{Instant, advance, sleep_until};

use crate::network::{Cluster, GROUP, Message, key, settings};
use crate::source::Response;

const MINUTE: Duration = Duration::from_secs(60);

async fn source_of(cluster: &Cluster, at: usize, key: &groupcache_store::value::Key) -> Source {
    cluster.get(at, key).await.unwrap().source
}

#[tokio::test(start_paused = true)]
async fn the_second_get_of_another_owners_key_makes_a_hot_copy() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    assert_eq!(source_of(&cluster, 0, &key).await, Source::Peer);
    assert_eq!(source_of(&cluster, 0, &key).await, Source::Peer);
    assert_eq!(source_of(&cluster, 0, &key).await, Source::Hot);
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 2);
    let sizes = cluster.group(0).sizes();
    assert_eq!((sizes.main_entries, sizes.hot_entries), (0, 1));
    assert_eq!(cluster.group(1).stats().peer_gets, 2);
    assert_eq!(cluster.group(0).stats().hot_hits, 1);
}

#[tokio::test(start_paused = true)]
async fn a_string_is_a_valid_key_unless_it_is_empty_or_too_long() {
    let cluster = Cluster::start(1).await;
    let group = cluster.group(0);
    let soon = Instant::now() + MINUTE;
    let loaded = group.get("k", Origin::Client, soon).await.unwrap();
    let hit = group.get(&key("k"), Origin::Client, soon).await.unwrap();
    assert_eq!((loaded.source, hit.source), (Source::Loader, Source::Main));
    assert_eq!(group.get(&"k".to_owned(), Origin::Client, soon).await.unwrap().entry, loaded.entry);
    for text in [String::new(), "k".repeat(group.settings().max_key_bytes + 1)] {
        let refused = group.get(&text, Origin::Client, soon).await.map_err(|failure| failure.error);
        assert!(matches!(refused, Err(GetError::Load(LoadError::Failed { code: 3, .. }))), "{refused:?}");
    }
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_memory_for_hot_copies_none_is_kept() {
    let cluster = Cluster::with_settings(2, Settings { hot_percent: 0, ..settings() }).await;
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..5 {
        assert_eq!(source_of(&cluster, 0, &key).await, Source::Peer);
    }
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn k6_a_hot_copy_never_answers_a_peer() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..3 {
        cluster.get(0, &key).await.unwrap();
    }
    let group = cluster.group(0);
    assert_eq!(group.cached(key.as_bytes(), Origin::Client).unwrap().source, Source::Hot);
    assert_eq!(group.cached(key.as_bytes(), Origin::Peer), None);
    let soon = Instant::now() + Duration::from_secs(1);
    let answer = group.get(key, Origin::Peer, soon).await.unwrap();
    assert_eq!(answer.source, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn a_value_over_the_limit_is_answered_but_kept_nowhere() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.source.respond_with(Response::LargeValue(1024 * 1024 + 1));
    for gets in 1..=3 {
        assert_eq!(cluster.get(0, &key).await.unwrap().entry.value_bytes(), 1024 * 1024 + 1);
        assert_eq!(cluster.source.loads(), gets);
    }
    assert_eq!(cluster.group(1).stats().oversize, 3);
    assert_eq!(cluster.group(1).sizes().main_entries + cluster.group(0).sizes().hot_entries, 0);
}

#[tokio::test(start_paused = true)]
async fn one_large_value_does_not_evict_the_whole_cache() {
    let settings = Settings { max_bytes: 1 << 20, hot_percent: 0, ..settings() };
    let cluster = Cluster::with_settings(1, settings).await;
    let small: Vec<_> = (0..1_000).map(|n| key(&format!("small-{n}"))).collect();
    for key in &small {
        cluster.get(0, key).await.unwrap();
    }
    cluster.source.respond_with(Response::LargeValue(900 * 1024));
    assert!(!cluster.get(0, &key("big")).await.unwrap().keep);
    let group = cluster.group(0);
    assert_eq!(group.stats().no_room, 1);
    assert!(small.iter().all(|key| group.cached(key.as_bytes(), Origin::Client).is_some()));
}

#[tokio::test(start_paused = true)]
async fn values_expire_within_the_last_tenth_of_their_ttl_and_never_later() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(MINUTE), ..settings() }).await;
    let group = cluster.group(0);
    let keys: Vec<_> = (0..200).map(|n| key(&format!("{n}"))).collect();
    for key in &keys {
        cluster.get(0, key).await.unwrap();
    }
    let alive = || keys.iter().filter(|key| group.cached(key.as_bytes(), Origin::Client).is_some()).count();
    let start = Instant::now();
    sleep_until(start + MINUTE * 9 / 10 - Duration::from_millis(1)).await;
    assert_eq!(alive(), 200);
    sleep_until(start + MINUTE * 19 / 20).await;
    assert!((50..150).contains(&alive()), "{} of 200 alive in the middle of the spread", alive());
    sleep_until(start + MINUTE).await;
    assert_eq!(alive(), 0);
    assert_eq!(source_of(&cluster, 0, &keys[0]).await, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn the_shorter_ttl_of_loader_and_group_counts_and_zero_keeps_nothing() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(MINUTE), ..settings() }).await;
    *cluster.source.ttl.lock() = Some(MINUTE / 2);
    let remaining =
        |answer: groupcache_cluster::answer::Answer| answer.entry.remaining(Instant::now()).unwrap();
    assert!(remaining(cluster.get(0, &key("short")).await.unwrap()) <= MINUTE / 2);
    *cluster.source.ttl.lock() = Some(MINUTE * 2);
    assert!(remaining(cluster.get(0, &key("long")).await.unwrap()) > MINUTE / 2);
    *cluster.source.ttl.lock() = Some(Duration::ZERO);
    assert!(!cluster.get(0, &key("never")).await.unwrap().keep);
    assert_eq!(source_of(&cluster, 0, &key("never")).await, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn a_hot_copy_expires_with_the_owners_entry() {
    let cluster = Cluster::with_settings(2, Settings { ttl: Some(MINUTE), ..settings() }).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(0, &key).await.unwrap();
    advance(MINUTE / 3).await;
    let hot = cluster.get(0, &key).await.unwrap();
    let own = cluster.group(1).cached(key.as_bytes(), Origin::Client).unwrap();
    assert_eq!(hot.entry.expires, own.entry.expires);
    advance(MINUTE).await;
    assert_eq!(cluster.group(0).cached(key.as_bytes(), Origin::Client), None);
}

#[tokio::test(start_paused = true)]
async fn missing_keys_are_cached_only_with_a_negative_ttl() {
    let cluster = Cluster::start(1).await;
    cluster.source.respond_with(Response::NotFound);
    cluster.get(0, &key("k")).await.unwrap();
    assert_eq!(source_of(&cluster, 0, &key("k")).await, Source::Loader);

    let cluster = Cluster::with_settings(1, Settings { negative_ttl: Some(MINUTE), ..settings() }).await;
    cluster.source.respond_with(Response::NotFound);
    cluster.get(0, &key("k")).await.unwrap();
    assert_eq!(source_of(&cluster, 0, &key("k")).await, Source::Main);
    assert_eq!(cluster.group(0).stats().not_found, 2);
    advance(MINUTE).await;
    assert_eq!(source_of(&cluster, 0, &key("k")).await, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn new_settings_and_loaders_apply_immediately_and_keep_the_entries() {
    let cluster = Cluster::start(1).await;
    let group = cluster.group(0);
    cluster.get(0, &key("old")).await.unwrap();
    let other = Arc::new(FnLoader::new("other", |_| async { Ok(Loaded::value("new")) }));
    let changed = Settings { ttl: Some(MINUTE), aliases: vec!["other name".into()], ..settings() };
    cluster.nodes[0].configure(vec![(changed.clone(), Loading::ByLoader(other.clone()))]);
    assert!(Arc::ptr_eq(&group, &cluster.group(0)));
    assert!(Arc::ptr_eq(&group, &cluster.nodes[0].get("other name").unwrap()));
    assert_eq!(source_of(&cluster, 0, &key("old")).await, Source::Main);
    let new = cluster.get(0, &key("new")).await.unwrap().entry;
    assert_eq!(new.outcome, Outcome::Value("new".into()));
    assert!(new.remaining(Instant::now()).unwrap() <= MINUTE);

    cluster.nodes[0].configure(vec![(Settings { max_bytes: 1 << 20, ..changed }, Loading::ByLoader(other))]);
    assert_eq!(group.sizes().main_entries, 2);
    assert_eq!(source_of(&cluster, 0, &key("old")).await, Source::Main);
    cluster.nodes[0].configure(Vec::new());
    assert!(cluster.nodes[0].get(GROUP).is_none());
}
