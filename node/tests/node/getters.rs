//! The Rust client's getters and leased near cache. The `clients` scenarios add several processes and faults.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use groupcache_client::client::{Client, Loaded, SetOptions, Source};
use groupcache_client::config::Builder;
use groupcache_client::error::GetError;
use groupcache_proto::cluster::Configuration;
use groupcache_proxy::Proxy;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::support::{Cluster, until};
use crate::virtual_time;

const TIMEOUT: Duration = Duration::from_secs(20);

async fn start(nodes: usize) -> Cluster {
    Cluster::start(nodes, configuration()).await
}

fn configuration() -> Configuration {
    let groups = json!([
        {"name": "app", "aliases": ["alias"], "loader": "Caller", "maxBytes": "32Mi", "nearCache": "Leased",
            "loadTimeoutMilliseconds": 15_000, "negativeTtlSeconds": 60},
        {"name": "stale", "loader": "Caller", "maxBytes": "16Mi", "ttlSeconds": 60, "staleWhileRevalidateSeconds": 60},
        {"name": "hasty", "loader": "Caller", "maxBytes": "16Mi", "loadTimeoutMilliseconds": 1000},
    ]);
    let settings = json!({"groups": groups}).to_string();
    Configuration { settings, staleness_bound_ms: 2_000, purge_timeout_ms: 1_000, ..Configuration::default() }
}

async fn connect(builder: Builder, cluster: &Cluster) -> Client {
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.data.to_string()).collect();
    let client =
        builder.deadline(TIMEOUT).connect_timeout(TIMEOUT).connect(&addresses.join(",")).await.unwrap();
    assert!(client.wait_for_all(TIMEOUT).await);
    client
}

async fn load(client: &Client, group: &str, key: &str, loaded: Loaded) -> Option<Bytes> {
    let getter = move |_| std::future::ready(Ok::<_, String>(loaded.clone()));
    client.get_or_load(group, key.to_owned(), getter).await.unwrap().map(|value| value.bytes)
}

async fn echo(keys: Vec<Bytes>) -> Result<Vec<Result<Loaded, String>>, String> {
    Ok(keys.into_iter().map(|key| Ok(Loaded::value(key))).collect())
}

/// Fails if a result or a call exceeds the size of a message, which would end the stream.
#[tokio::test]
async fn large_values_tags_errors_and_key_lists_pass_through_the_stream() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    let large: String = (0..100_000).map(|n| format!("{n:07}")).collect();
    let loaded = Loaded::value(large.clone())
        .with_ttl(TIMEOUT * 3)
        .with_content_type("text/plain")
        .with_source_version(7);
    assert!(load(&client, "app", "large", loaded).await.unwrap() == large);
    let cached = client.lookup("app", "large").await.unwrap();
    assert_eq!((cached.content_type.as_deref(), cached.source_version), (Some("text/plain"), Some(7)));
    assert!(cached.ttl.unwrap() <= TIMEOUT * 3);

    let tagged = Loaded::value("v").with_tags((0..100_000).map(|n| n.to_string()));
    assert_eq!(load(&client, "app", "tagged", tagged).await.unwrap(), "v");
    assert_eq!(client.get("app", "tagged").await, Ok(None), "it cannot be cached without its tags");
    let failed = client.get_or_load("app", "error", |_| async { Err("€".repeat(200_000)) }).await;
    assert!(failed.unwrap_err().to_string().contains("€€€"));

    let keys: Vec<Bytes> = (0..400).map(|n| format!("{n:01000}").into()).collect();
    let values = client.get_or_load_many("app", keys.clone(), echo).await.unwrap();
    assert!(values.into_iter().map(|value| value.unwrap().unwrap().bytes).eq(keys));
    assert_eq!(client.attempts().retries, 0);
}

#[tokio::test]
async fn an_offer_is_cached_unless_its_key_was_removed_since_its_view_began() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    client.remove("app", "unused").await.unwrap();
    // A view must be younger than the node's lease, by a share of its age for the drift of clocks. The last one below
    // is a second old.
    until(async || {
        let view = client.begin_view();
        sleep(Duration::from_secs(1)).await;
        client.offer("app", "first", Loaded::value("v"), &view).await.unwrap()
    })
    .await;
    let before = client.begin_view();
    client.remove("app", "removed").await.unwrap();
    assert_eq!(client.offer("app", "removed", Loaded::value("old"), &before).await, Ok(false));
    assert_eq!(client.get("app", "removed").await, Ok(None));
    assert_eq!(
        client.offer("app", "first", Loaded::value("old"), &before).await,
        Ok(false),
        "it is cached already"
    );

    // It outlasts the load of another caller, whose getter hangs.
    let (started, mut has_started) = mpsc::unbounded_channel();
    let hanging = client.get_or_load("hasty", "slow", move |_| {
        started.send(()).unwrap();
        pending::<Result<Loaded, String>>()
    });
    let offered = async {
        has_started.recv().await;
        client.offer("hasty", "slow", Loaded::value("offered"), &client.begin_view()).await
    };
    let (hung, offered) = tokio::join!(hanging, offered);
    assert!(hung.is_err() && offered == Ok(true), "{hung:?}, {offered:?}");
    assert_eq!(client.get("hasty", "slow").await.unwrap().unwrap().bytes, "offered");
}

#[tokio::test]
async fn a_getter_that_panics_omits_results_or_hangs_fails_its_call_and_frees_its_key() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    let panicking = |_| -> std::future::Ready<Result<Loaded, String>> { panic!("on purpose") };
    let error = client.get_or_load("app", "a", panicking).await.unwrap_err();
    assert!(error.to_string().contains("the getter panicked"), "{error}");
    let omitting = |mut keys: Vec<Bytes>| echo(keys.split_off(1));
    for result in client.get_or_load_many("app", vec!["a".into(), "b".into()], omitting).await.unwrap() {
        assert!(result.unwrap_err().to_string().contains("1 results for 2 keys"));
    }
    assert_eq!(load(&client, "app", "a", Loaded::value("v")).await.unwrap(), "v");

    let (running, mut dropped) = mpsc::channel::<()>(1);
    let hanging = move |_| {
        let running = running.clone();
        async move {
            let _running = running;
            pending::<Result<Loaded, String>>().await
        }
    };
    timeout(TIMEOUT / 2, client.get_or_load("hasty", "a", hanging)).await.unwrap().unwrap_err();
    assert_eq!(timeout(TIMEOUT, dropped.recv()).await, Ok(None));
    assert_eq!(load(&client, "hasty", "a", Loaded::value("v")).await.unwrap(), "v");
}

#[tokio::test]
async fn a_stale_hit_returns_at_once_and_its_refresh_outlives_the_call_and_the_client() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    let other = connect(Client::builder(), &cluster).await;
    load(&client, "stale", "a", Loaded::value("old").with_ttl(Duration::from_millis(500))).await;
    let (started, mut refreshes) = mpsc::unbounded_channel();
    let getter = move |_| {
        let (finish, result) = oneshot::channel();
        started.send(finish).unwrap();
        result
    };
    until(async || {
        client.get_or_load("stale", "a", getter.clone()).await.unwrap().unwrap().source == Source::Stale
    })
    .await;
    let finish = refreshes.recv().await.unwrap();
    drop(client);
    assert_eq!(other.get("stale", "a").await.unwrap().unwrap().bytes, "old");
    finish.send(Loaded::value("new")).unwrap();
    until(async || other.get("stale", "a").await.unwrap().unwrap().bytes == "new").await;
}

#[tokio::test]
async fn getters_run_directly_only_on_request_and_only_while_the_cluster_is_unreachable() {
    let mut cluster = start(1).await;
    let strict = Client::connect(&cluster.nodes[0].data.to_string()).await.unwrap();
    let lenient = connect(Client::builder().load_when_unreachable(true), &cluster).await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let failing = move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async { Err("down") }
    };
    assert_eq!(lenient.get_or_load("app", "a", failing.clone()).await.unwrap_err().kind(), "failed");
    assert_eq!(lenient.get_or_load("typo", "a", failing.clone()).await.unwrap_err().kind(), "unknown_group");
    cluster.nodes.remove(0).kill().await;
    assert!(matches!(strict.get_or_load("app", "a", failing).await, Err(GetError::Unavailable(_))));
    assert_eq!(calls.load(Ordering::Relaxed), 1);

    until(async || lenient.addresses().is_empty()).await;
    assert_eq!(load(&lenient, "app", "a", Loaded::value("direct")).await.unwrap(), "direct");
    assert_eq!(load(&lenient, "app", "a", Loaded::not_found()).await, None);
    let keys = ["b", "a", "b"].map(Bytes::from);
    let values = lenient.get_or_load_many("app", keys.to_vec(), echo).await.unwrap();
    assert!(values.into_iter().map(|value| value.unwrap().unwrap().bytes).eq(keys));
}

/// Fails if loans go to the wrong keys, or a write through another name or by the holder itself leaves a copy.
#[tokio::test]
async fn a_write_invalidates_the_leased_copies_of_a_get_many() {
    let cluster = start(3).await;
    let client = connect(Client::builder().leased_near_cache(1 << 20), &cluster).await;
    let keys: Vec<Bytes> = (0..20).map(|n| n.to_string().into()).collect();
    until(async || {
        let before = client.near_cache_stats().hits;
        let values = client.get_or_load_many("alias", keys.clone(), echo).await.unwrap();
        assert!(values.into_iter().map(|value| value.unwrap().unwrap().bytes).eq(keys.clone()));
        assert_eq!(load(&client, "alias", "absent", Loaded::not_found().with_tags(["t"])).await, None);
        client.near_cache_stats().hits - before == 21
    })
    .await;
    client.set("app", "7", "new", SetOptions::default()).await.unwrap();
    client.remove("app", "8").await.unwrap();
    client.remove_tags("app", ["t"]).await.unwrap();
    for key in ["7", "8", "absent"] {
        assert_eq!(load(&client, "alias", key, Loaded::value("new")).await.unwrap(), "new");
    }
}

#[tokio::test]
async fn waiters_for_one_key_share_calls_and_bytes_but_not_a_load_from_before_a_remove() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    let (started, mut loads) = mpsc::unbounded_channel();
    let getter = move |_| {
        let (finish, result) = oneshot::channel();
        started.send(finish).unwrap();
        result
    };
    // A node that has just started delays its first Remove.
    client.remove("app", "other").await.unwrap();
    let mut waiters: Vec<_> =
        (0..2_000).map(|_| Box::pin(client.get_or_load("app", "k", getter.clone()))).collect();
    assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
    let source = async {
        let old_load = loads.recv().await.unwrap();
        // The calls of a stream are handled in order, so all waiters have joined the load after this.
        until(async || client.attempts().sent >= 4).await;
        client.get("app", "other").await.unwrap();
        client.remove("app", "k").await.unwrap();
        let new = Bytes::from(vec![b'n'; 500_000]);
        assert!(load(&client, "app", "k", Loaded::value(new.clone())).await.unwrap() == new);
        old_load.send(Loaded::value(vec![b'o'; 500_000])).unwrap();
    };
    let (values, ()) = tokio::join!(join_all(waiters), source);
    let values: Vec<Bytes> = values.into_iter().map(|value| value.unwrap().unwrap().bytes).collect();
    let copies: BTreeSet<_> = values.iter().map(|value| value.as_ptr()).collect();
    assert_eq!(copies.len(), 3);
}

#[tokio::test]
async fn a_call_falls_back_within_its_deadline_if_all_nodes_hang_but_not_if_its_load_is_slow() {
    let cluster = virtual_time::start_cluster(1, configuration()).await;
    let proxy = Proxy::to(cluster.nodes[0].data).unwrap();
    let builder = Client::builder().load_when_unreachable(true).deadline(TIMEOUT).connect_timeout(TIMEOUT);
    let client = builder.connect(&proxy.address.to_string()).await.unwrap();
    let slow = |_| sleep(Duration::from_millis(1_500)).map(|()| Ok::<_, String>(Loaded::value("cached")));
    client.get_or_load("app", "a", slow).await.unwrap();
    assert_eq!(client.stats().fallbacks, 0);

    proxy.hold_from(0);
    // Giving up the connection takes longer than this.
    let hasty = client.with_deadline(Duration::from_millis(1_500));
    assert_eq!(load(&hasty, "app", "a", Loaded::value("direct")).await.unwrap(), "direct");
    proxy.release();
    until(async || load(&client, "app", "a", Loaded::value("direct")).await.unwrap() == "cached").await;
}

#[tokio::test]
async fn neither_a_client_that_is_still_connecting_nor_a_getter_that_declines_falls_back() {
    let cluster = start(1).await;
    let builder = Client::builder().load_when_unreachable(true).deadline(TIMEOUT).connect_timeout(TIMEOUT);
    let client = builder.connect_lazy(&cluster.nodes[0].data.to_string()).unwrap();
    load(&client, "app", "a", Loaded::value("v")).await;
    let declined = client.get_or_load("app", "b", |_| async { Ok::<_, String>(Loaded::declined()) }).await;
    assert!(declined.unwrap_err().to_string().contains("declined"));
    assert_eq!((client.stats().fallbacks, client.stats().getter_calls), (0, 2));
    assert_eq!(load(&client, "app", "b", Loaded::value("v")).await.unwrap(), "v");
}

#[tokio::test]
async fn a_value_that_cannot_be_decoded_is_loaded_directly_and_removed_only_once_it_is_old() {
    let cluster = start(1).await;
    let client = connect(Client::builder(), &cluster).await;
    load(&client, "stale", "a", Loaded::value("seven")).await;
    let getter = |_| async { Ok::<_, String>(Loaded::value("7")) };
    let decode = |bytes: &[u8]| String::from_utf8_lossy(bytes).parse::<u8>();
    for _ in 0..10 {
        assert_eq!(client.get_or_load_decoded("stale", "a", getter, decode).await, Ok(Some(7)));
    }
    assert_eq!(client.get("stale", "a").await.unwrap().unwrap().bytes, "seven");
    client.reload("stale", "a", Duration::from_secs(10), getter).await.unwrap();
    until(async || client.get("stale", "a").await == Ok(None)).await;
}

/// Fails if results are not announced, or if keys that do not fit into one response are not requested again.
#[tokio::test]
async fn results_that_exceed_the_nodes_memory_for_requests_wait_instead_of_failing() {
    let cluster = virtual_time::start_cluster(1, configuration()).await;
    let client = connect(Client::builder(), &cluster).await;
    let keys: Vec<Bytes> = (0..200).map(|n| n.to_string().into()).collect();
    let getter = |keys: Vec<Bytes>| echo(vec![Bytes::from(vec![b'v'; 200_000]); keys.len()]);
    for value in client.get_or_load_many("app", keys, getter).await.unwrap() {
        assert_eq!(value.unwrap().unwrap().bytes.len(), 200_000);
    }
}

#[tokio::test]
async fn a_hot_key_is_spread_over_all_nodes_and_still_loaded_once() {
    let cluster = start(3).await;
    let client = connect(Client::builder(), &cluster).await;
    // The key is hot after about 500 Gets.
    for _ in 0..800 {
        assert_eq!(load(&client, "app", "front page", Loaded::value("v")).await.unwrap(), "v");
    }
    for node in &cluster.nodes {
        assert!(node.groups().get("app").unwrap().stats().gets > 40);
    }
    assert_eq!(client.stats().getter_calls, 1);
}
