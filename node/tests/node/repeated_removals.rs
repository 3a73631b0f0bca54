//! The Rust client repeats removals that have failed or were dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use groupcache_client::client::{Client, Loaded, SetOptions};
use groupcache_client::config::Builder;
use groupcache_client::error::{GetError, RemoveError};
use groupcache_client::token::Token;
use groupcache_proto::cluster::Configuration;
use groupcache_proxy::Proxy;
use groupcache_ring::Version;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::support::{Cluster, Source, apply, config, until};
use crate::tokens::{READER, start_with_tokens};
use crate::virtual_time::{self, fast_forward, start_cluster};

const TIMEOUT: Duration = Duration::from_secs(30);

fn configuration() -> Configuration {
    let groups = json!([
        {"name": "rows", "loader": "Caller", "maxBytes": "16Mi", "nearCache": "Leased"},
        {"name": "locks", "loader": "None", "maxBytes": "16Mi"},
    ]);
    let settings = json!({"groups": groups}).to_string();
    Configuration { settings, staleness_bound_ms: 2_000, purge_timeout_ms: 1_000, ..Configuration::default() }
}

/// A proxy to the first node. While it is cut, it closes all connections or lets nothing pass.
struct Link {
    proxy: Proxy,
    is_closed: Arc<AtomicBool>,
}

impl Link {
    fn to(cluster: &Cluster) -> Link {
        let target = cluster.nodes[0].data;
        let is_closed = Arc::new(AtomicBool::new(false));
        let refuses = is_closed.clone();
        let proxy = Proxy::balancing(move |_| (!refuses.load(Ordering::Relaxed)).then_some(target)).unwrap();
        Link { proxy, is_closed }
    }

    async fn connect(&self) -> Client {
        Client::connect(&self.proxy.address.to_string()).await.unwrap()
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.proxy.close_all();
    }

    fn silence(&self) {
        self.proxy.cut();
    }

    fn restore(&self) {
        self.is_closed.store(false, Ordering::Relaxed);
        self.proxy.restore();
    }
}

async fn connect(builder: Builder, cluster: &Cluster) -> Client {
    builder.connect(&cluster.nodes[0].data.to_string()).await.unwrap()
}

/// Returns the cached value of a row, or caches `current`. The key is also its tag.
async fn read(client: &Client, key: &str, current: &'static str) -> Bytes {
    let loaded = Loaded::value(current).with_tags([key.to_owned()]);
    let getter = move |_| std::future::ready(Ok::<_, String>(loaded.clone()));
    client.get_or_load("rows", key.to_owned(), getter).await.unwrap().unwrap().bytes
}

async fn wait_for_repeats(client: &Client) {
    until(async || client.stats().pending_removals == 0).await;
    assert_eq!(client.stats().lost_removals, 0);
}

/// Invalidates a key of six or more letters in the way that has this number.
async fn write(client: &Client, way: usize, group: &str, key: &'static str) -> Result<(), RemoveError> {
    match way {
        0 => client.remove(group, key).await,
        1 => client.remove_many(group, vec!["other".into(), key.into()]).await,
        2 => client.remove_tags(group, ["other", key]).await,
        3 => client.remove_prefix(group, &key[..3]).await,
        4 => client.flush(group).await,
        _ => client.set(group, key, "never stored", SetOptions::default()).await,
    }
}

const WAYS: usize = 6;

async fn check_cut(cut: fn(&Link)) {
    let cluster = start_cluster(2, configuration()).await;
    let link = Link::to(&cluster);
    let writer = link.connect().await;
    let other = connect(Client::builder().leased_near_cache(1 << 20), &cluster).await;
    let keys: Vec<String> = (0..20).map(|number| format!("row-{number}")).collect();
    for key in &keys {
        read(&other, key, "old").await;
    }
    assert!(writer.set_if_missing("locks", "lock", "writer", None).await.unwrap());

    cut(&link);
    let removals = keys.iter().map(|key| writer.remove("rows", key.clone()));
    let results = join_all(removals.chain([writer.remove("locks", "lock".to_owned())])).await;
    assert!(results.iter().all(Result::is_err), "{results:?}");
    assert_eq!(writer.stats().pending_removals, 21);
    other.swap("locks", "lock", "other", None).await.unwrap();
    fast_forward(Duration::from_secs(15)).await;
    for key in keys.iter().cycle().take(100) {
        assert_eq!(read(&other, key, "new").await, "old");
    }

    link.restore();
    let restored = Instant::now();
    wait_for_repeats(&writer).await;
    assert!(restored.elapsed() < Duration::from_secs(5), "{:?}", restored.elapsed());
    for key in &keys {
        assert_eq!(read(&other, key, "new").await, "new");
    }
    assert_eq!(other.get("locks", "lock").await.unwrap().unwrap().bytes, "other");
}

#[tokio::test]
async fn no_old_value_outlives_a_cut_that_closes_connections() {
    check_cut(Link::close).await;
}

#[tokio::test]
async fn no_old_value_outlives_a_silent_cut() {
    check_cut(Link::silence).await;
}

/// Also fails if the repeat leaves the old value in the writer's TTL-only near cache.
#[tokio::test]
async fn every_kind_of_write_is_repeated_as_an_invalidation() {
    let cluster = start_cluster(1, configuration()).await;
    let client = connect(Client::builder().near_cache(1 << 20, Duration::from_secs(60)), &cluster).await;
    let hasty = client.with_deadline(Duration::ZERO);
    for way in 0..WAYS {
        assert_eq!(read(&client, "changed", "old").await, "old");
        let result = write(&hasty, way, "rows", "changed").await;
        assert_eq!(result, Err(RemoveError::Call(GetError::DeadlineExceeded)));
        read(&client, "changed", "new").await;

        wait_for_repeats(&client).await;
        assert_eq!(read(&client, "changed", "new").await, "new", "way {way}");
        client.remove("rows", "changed").await.unwrap();
    }
}

#[tokio::test]
async fn a_write_whose_future_is_dropped_is_repeated() {
    let cluster = start_cluster(1, configuration()).await;
    let link = Link::to(&cluster);
    let writer = link.connect().await;
    let other = connect(Client::builder(), &cluster).await;
    for way in 0..WAYS {
        assert_eq!(read(&other, "changed", "old").await, "old");
        link.close();
        until(async || writer.addresses().is_empty()).await;
        assert_eq!(write(&writer, way, "rows", "changed").now_or_never(), None);
        link.restore();

        wait_for_repeats(&writer).await;
        assert_eq!(read(&other, "changed", "new").await, "new", "way {way}");
        other.remove("rows", "changed").await.unwrap();
    }
}

/// Otherwise that Set could arrive after the repeat, and restore an old value.
#[tokio::test]
async fn a_repeat_waits_until_the_attempt_of_a_dropped_set_has_expired() {
    let cluster = start_cluster(1, configuration()).await;
    let client = connect(Client::builder(), &cluster).await;
    let started = Instant::now();
    assert_eq!(client.set("rows", "k", "old", SetOptions::default()).now_or_never(), None);

    wait_for_repeats(&client).await;
    assert!(started.elapsed() >= Duration::from_secs(1), "{:?}", started.elapsed());
}

#[tokio::test]
async fn no_repeat_changes_a_key_value_group() {
    let cluster = start_cluster(1, configuration()).await;
    let client = connect(Client::builder(), &cluster).await;
    client.set("locks", "locked", "by another caller", SetOptions::default()).await.unwrap();
    for way in 0..WAYS {
        write(&client.with_deadline(Duration::ZERO), way, "locks", "locked").await.unwrap_err();
    }
    assert_eq!(client.stats().pending_removals, 7);

    wait_for_repeats(&client).await;
    assert_eq!(client.get("locks", "locked").await.unwrap().unwrap().bytes, "by another caller");
}

#[tokio::test]
async fn a_repeat_states_its_source_version_and_clears_no_later_one() {
    let cluster = start_cluster(1, configuration()).await;
    let client = connect(Client::builder(), &cluster).await;
    let hasty = client.with_deadline(Duration::ZERO);
    let version = |version| SetOptions { ttl: None, source_version: Some(version) };
    client.remove_versioned("rows", "known", Some(7)).await.unwrap();
    hasty.remove_many("rows", vec!["known".into()]).await.unwrap_err();
    hasty.set("rows", "known", "v", SetOptions::default()).await.unwrap_err();
    hasty.remove_versioned("rows", "removed", Some(7)).await.unwrap_err();
    hasty.set("rows", "replaced", "v", version(7)).await.unwrap_err();

    wait_for_repeats(&client).await;
    for key in ["known", "removed", "replaced"] {
        let result = client.set("rows", key, "older", version(6)).await;
        assert!(matches!(result, Err(RemoveError::Call(GetError::Failed { .. }))), "{key}: {result:?}");
    }
}

#[tokio::test]
async fn a_node_that_is_starting_is_not_taken_for_a_key_value_group() {
    virtual_time::start();
    let nodes = vec![virtual_time::node(config("a")).await];
    let cluster = Cluster { nodes, configuration: configuration() };
    let client = connect(Client::builder(), &cluster).await;
    client.with_deadline(Duration::ZERO).flush("rows").await.unwrap_err();
    until(async || client.attempts().failed >= 4 || client.stats().pending_removals == 0).await;
    assert_eq!(client.stats().pending_removals, 1);

    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    wait_for_repeats(&client).await;
}

#[tokio::test]
async fn repeats_back_off_to_between_one_and_two_seconds() {
    virtual_time::start();
    let nodes = vec![virtual_time::node(config("a")).await];
    let cluster = Cluster { nodes, configuration: configuration() };
    let client = connect(Client::builder(), &cluster).await;
    client.with_deadline(Duration::ZERO).remove("rows", "k").await.unwrap_err();
    let repeats = || client.attempts().sent - client.attempts().retries;
    fast_forward(Duration::from_secs(4)).await;
    let before = repeats();

    fast_forward(Duration::from_secs(12)).await;
    assert!((4..=13).contains(&(repeats() - before)), "{before}, then {}", repeats());
}

#[tokio::test]
async fn a_reconnection_ends_the_backoff() {
    let cluster = start_cluster(1, configuration()).await;
    let link = Link::to(&cluster);
    let client = link.connect().await;
    link.close();
    client.remove("rows", "k").await.unwrap_err();
    fast_forward(Duration::from_secs(4)).await;
    let sent = client.attempts().sent;

    link.restore();
    client.wait_for_any(TIMEOUT).await.unwrap();
    sleep(Duration::from_millis(1)).await;
    assert!(client.attempts().sent > sent);
}

#[tokio::test]
async fn a_rejected_call_is_not_repeated_and_a_rejected_repeat_is_lost() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens(&source).await;
    let client = connect(Client::builder().token(Token::new(READER).unwrap()), &cluster).await;
    for way in 0..WAYS {
        let result = write(&client, way, "users", "changed").await;
        assert!(matches!(result, Err(RemoveError::Call(GetError::NotAllowed(_)))), "{result:?}");
    }
    assert_eq!(client.stats().pending_removals, 0);

    client.with_deadline(Duration::ZERO).remove("users", "k").await.unwrap_err();
    until(async || client.stats().pending_removals == 0).await;
    assert_eq!(client.stats().lost_removals, 1);
}

#[tokio::test]
async fn closing_or_dropping_a_client_delivers_what_is_pending() {
    let cluster = start_cluster(1, configuration()).await;
    let link = Link::to(&cluster);
    let other = connect(Client::builder(), &cluster).await;
    let closed = link.connect().await;
    let dropped = link.connect().await;
    link.close();
    for (client, key) in [(&closed, "closed"), (&dropped, "dropped")] {
        read(&other, key, "old").await;
        client.remove("rows", key).await.unwrap_err();
    }
    link.restore();

    drop(dropped);
    closed.close().await;
    assert_eq!(closed.stats().lost_removals, 0);
    assert_eq!(read(&other, "closed", "new").await, "new");
    until(async || read(&other, "dropped", "new").await != "old").await;
}

#[tokio::test]
async fn closing_on_a_silent_link_takes_at_most_the_write_timeout() {
    const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
    let cluster = start_cluster(1, configuration()).await;
    let link = Link::to(&cluster);
    let builder = Client::builder().change_deadline(WRITE_TIMEOUT);
    let client = builder.connect(&link.proxy.address.to_string()).await.unwrap();
    link.silence();
    let keys = (0..100).map(|number| Bytes::from(format!("row-{number}"))).collect();
    client.with_deadline(Duration::ZERO).remove_many("rows", keys).await.unwrap_err();

    let started = Instant::now();
    client.close().await;
    assert!(started.elapsed() < WRITE_TIMEOUT + Duration::from_millis(50), "{:?}", started.elapsed());
    assert_eq!(client.stats().lost_removals, 100);
}

mod long {
    use super::*;

    #[test]
    fn a_million_failed_removals_take_bounded_memory_and_flush_nothing() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let cluster = runtime.block_on(start_cluster(1, configuration()));
        let client = runtime.block_on(connect(Client::builder(), &cluster));
        runtime.block_on(read(&client, "unrelated", "kept"));
        let hasty = client.with_deadline(Duration::ZERO);
        let fail_removals = async {
            let mut key = [0; 100];
            for call in 0..1_000_u32 {
                let mut keys = Vec::new();
                for number in call * 1_000..(call + 1) * 1_000 {
                    key[..4].copy_from_slice(&number.to_le_bytes());
                    keys.push(Bytes::copy_from_slice(&key));
                }
                hasty.remove_many("rows", keys).await.unwrap_err();
            }
        };

        let allocated = allocation_counter::measure(|| runtime.block_on(fail_removals));

        assert!(allocated.bytes_max < 3 << 20, "{allocated:?}");
        assert_eq!(client.stats().pending_removals, 10_000);
        assert_eq!(client.stats().lost_removals, 990_000);
        runtime.block_on(until(async || client.stats().pending_removals < 9_900));
        assert_eq!(runtime.block_on(read(&client, "unrelated", "loaded again")), "kept");
    }
}
