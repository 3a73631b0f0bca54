//! Calls between nodes share a few streams, and do not wait behind slow calls or large values.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use groupcache_cluster::answer::Answer;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::peer::{
    Call, FetchManyRequest, FetchOutcome, FetchRequest, HeartbeatRequest, KeyValueAnswer, KeyValueRequest,
    PeekRequest, PeerError, Peers, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget,
    RemoveId, Reply, StoreRequest,
};
use groupcache_launcher::ports::free_port;
use groupcache_member::cluster::control::Control;
use groupcache_member::metrics::PeerMetrics;
use groupcache_member::peers::{IdleTimeout, PeerClient};
use groupcache_ports::dialing::Dialer;
use groupcache_ports::frames::HELLO;
use groupcache_proto::cluster::{ApplyRequest, ApplyResponse, SignedSnapshot};
use groupcache_proxy::Proxy;
use groupcache_ring::{Member, Version};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::edit_settings::EditSettings;
use crate::redis_commands::start_key_value;
use crate::support::{Cluster, Source, client, config, http_put, set, start, users, value};
use crate::virtual_time;

/// The size of a value that is too large for the stream of small calls.
const LARGE: usize = 512 << 10;

/// Calls other nodes on behalf of a node `x`.
pub(crate) fn peers(idle_timeout: IdleTimeout) -> Arc<dyn Peers> {
    peers_of("x", 1, idle_timeout)
}

/// Calls other nodes on behalf of this process.
pub(crate) fn peers_of(node: &str, boot: u64, idle_timeout: IdleTimeout) -> Arc<dyn Peers> {
    let (versions, _) = mpsc::channel(1);
    Arc::new(PeerClient::new(
        node.into(),
        boot,
        Dialer::tcp(),
        idle_timeout,
        versions,
        PeerMetrics::default(),
        Clock::runtime(),
    ))
}

/// Long timeouts, because test hosts are busy.
pub(crate) fn long_idle_timeout() -> IdleTimeout {
    IdleTimeout { first: Duration::from_secs(10), next: Duration::from_secs(10) }
}

pub(crate) fn default_deadline() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

/// A call about the group of the tests.
pub(crate) fn call<R>(request: R) -> Call<R> {
    Call { group: "users".into(), version: Version::new(1, 1), deadline: default_deadline(), request }
}

pub(crate) fn key(key: &str) -> Key {
    Key::new(key.to_owned(), 1024).unwrap()
}

pub(crate) fn fetch_request(of: &str) -> Call<FetchRequest> {
    call(FetchRequest { key: key(of), options: Default::default() })
}

pub(crate) fn fetch_many_request(keys: &[&str]) -> Call<FetchManyRequest> {
    call(FetchManyRequest { keys: keys.iter().map(|of| key(of)).collect(), options: Default::default() })
}

/// The value in the result of a fetch.
pub(crate) fn fetched_value(reply: Result<Reply<FetchOutcome>, PeerError>) -> Bytes {
    match reply.unwrap().answer {
        FetchOutcome::Found(Answer { entry: Entry { outcome: Outcome::Value(value), .. }, .. }) => value,
        other => panic!("no value but {other:?}"),
    }
}

pub(crate) fn purge_request(of: &str) -> Call<PurgeRequest> {
    call(PurgeRequest {
        what: PurgeTarget::Keys([key(of)].into()),
        window: Duration::from_millis(1),
        source_version: None,
        id: RemoveId(1),
        round: PurgeRound::First,
        store_follows: false,
        placement: None,
        absent: None,
    })
}

/// Starts a node. Also returns it as a member.
pub(crate) async fn start_node(source: &Source) -> (Cluster, Member) {
    let cluster = Cluster { nodes: vec![start(config("a")).await], configuration: users(source.address) };
    crate::support::apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    cluster.wait_until_serving().await;
    let member = cluster.members().remove(0);
    (cluster, member)
}

/// Starts a node behind a proxy. Also returns a caller, and the node as a member with the proxy's address.
pub(crate) async fn start_behind_proxy(source: &Source) -> (Cluster, Proxy, Arc<dyn Peers>, Member) {
    let (cluster, a) = start_node(source).await;
    let proxy = Proxy::to(a.address.parse().unwrap()).unwrap();
    let a = Member { address: proxy.address.to_string(), ..a };
    (cluster, proxy, peers(long_idle_timeout()), a)
}

/// A stub for a node without a membership.
pub(crate) struct StubControl;

impl Control for StubControl {
    fn name(&self) -> &str {
        "a"
    }

    fn pod_uid(&self) -> &str {
        ""
    }

    fn boot(&self) -> u64 {
        7
    }

    fn is_draining(&self) -> bool {
        false
    }

    fn apply(&self, _: ApplyRequest) -> BoxFuture<'_, ApplyResponse> {
        Box::pin(async { ApplyResponse::default() })
    }

    fn snapshot(&self) -> Option<SignedSnapshot> {
        None
    }

    fn note_version(&self, _: &str, _: Version) {}

    fn catch_up(&self, _: &str, _: Version, _: Instant) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// Fails if each call needs its own connection.
#[tokio::test]
async fn a_thousand_concurrent_fetches_share_one_connection() {
    let source = Source::start().await;
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    let fetches = (0..1000).map(|n| {
        let peers = Arc::clone(&peers);
        let a = a.clone();
        tokio::spawn(async move { peers.ask(&a, fetch_request(&format!("slow-{}", n % 10))).await })
    });
    let fetches: Vec<_> = fetches.collect();
    source.release_slow_loads(10);
    for (n, fetch) in join_all(fetches).await.into_iter().enumerate() {
        assert_eq!(fetched_value(fetch.unwrap()), format!("slow-{}", n % 10));
    }
    assert_eq!(proxy.connections(), 1);
    // Purges have a second connection, so that they do not wait behind fetches. Further calls need no more.
    for _ in 0..2 {
        peers.ask(&a, purge_request("k")).await.unwrap();
        assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
        assert_eq!(proxy.connections(), 2);
    }
}

/// Fails if the connection for fetches is opened by the first fetch. With a thousand concurrent ones the node would
/// then count as unresponsive, and the key would be loaded twice.
#[tokio::test]
async fn the_connection_for_fetches_is_opened_before_the_first_one() {
    let source = Source::start().await;
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    peers.ask(&a, purge_request("k")).await.unwrap();
    let wait_for_both = async {
        while proxy.connections() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(10), wait_for_both).await.expect("there is no connection for fetches");
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
    assert_eq!(proxy.connections(), 2);
}

/// Fails if a write that a peer may have received counts as unsent, so that it would be applied twice.
#[tokio::test]
async fn a_key_value_message_counts_as_unsent_only_if_its_stream_never_opened() {
    let send = async |address: String| {
        let request = call(KeyValueRequest { body: "write".into(), is_urgent: false });
        let peers = peers(long_idle_timeout());
        peers.ask(&Member::active("a", address), request).await.map(|reply| reply.answer)
    };
    assert_eq!(send(free_port().to_string()).await, Ok(KeyValueAnswer::NotRunning));
    assert_eq!(send(hangs_up_after(&[0; HELLO.len()]).await).await, Ok(KeyValueAnswer::NotConnected));
    let received = send(hangs_up_after(HELLO).await).await;
    assert!(matches!(received, Err(PeerError::Unreachable(_))), "{received:?}");
}

/// The address of a server that answers the hello with `reply`, and closes the connection at the first call.
async fn hangs_up_after(reply: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_exact(&mut [0; HELLO.len()]).await.unwrap();
        stream.write_all(reply).await.unwrap();
        let _ = stream.read_u8().await;
    });
    address
}

/// Fails if keepalives are not sent, or are ignored.
#[tokio::test]
async fn keepalives_keep_a_slow_fetch_from_timing_out() {
    let source = Source::start().await;
    let cluster = virtual_time::start_cluster(1, users(source.address)).await;
    let a = cluster.members().remove(0);
    let peers = peers(IdleTimeout { first: Duration::from_millis(500), next: Duration::from_secs(10) });
    let fetch = tokio::spawn(async move { peers.ask(&a, fetch_request("slow")).await });
    source.wait_for_slow_loads(1).await;
    // Longer than the first timeout, which must not end the fetch.
    tokio::time::sleep(Duration::from_millis(800)).await;
    assert!(!fetch.is_finished(), "{:?}", fetch.await);
    source.release_slow_loads(1);
    assert_eq!(fetched_value(fetch.await.unwrap()), "slow");
}

/// Fails if the owner still waits for the result of an abandoned fetch, or cancels the load.
#[tokio::test]
async fn an_abandoned_fetch_is_cancelled_but_its_load_is_finished() {
    let source = Source::start().await;
    let (cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    let fetch = tokio::spawn({
        let peers = Arc::clone(&peers);
        let a = a.clone();
        async move { peers.ask(&a, fetch_request("slow")).await }
    });
    source.wait_for_slow_loads(1).await;
    fetch.abort();
    let stats = || cluster.nodes[0].groups().get("users").unwrap().stats();
    while stats().abandoned == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    source.release_slow_loads(1);
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("slow")).await), "slow");
    assert_eq!(source.loads_of("slow"), 1);
}

/// Fails if the process id in a request is not checked when the key is cached.
#[tokio::test]
async fn a_call_for_a_previous_process_is_rejected() {
    let source = Source::start().await;
    let (cluster, a) = start_node(&source).await;
    assert_eq!(value(&cluster.nodes[0], "k").await, "k");
    let peers = peers(long_idle_timeout());
    let former = Member { boot: a.boot ^ 1, ..a.clone() };
    for key in ["k", "other"] {
        let answer = peers.ask(&former, fetch_request(key)).await;
        assert!(
            matches!(&answer, Err(PeerError::Refused(why)) if why.contains("started since")),
            "{answer:?}"
        );
    }
    let answer = peers.ask(&former, purge_request("k")).await;
    assert!(matches!(&answer, Err(PeerError::Refused(_))), "{answer:?}");
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
}

/// Fails if a node counts as unresponsive while the connection for calls with several keys is being opened.
#[tokio::test]
async fn the_first_call_for_several_keys_waits_for_its_connection() {
    let source = Source::start().await;
    let (_cluster, proxy, _, a) = start_behind_proxy(&source).await;
    let peers = peers(IdleTimeout { first: Duration::from_millis(300), next: Duration::from_secs(10) });
    proxy.hold_from(0);
    let many = tokio::spawn(async move { peers.ask(&a, fetch_many_request(&["k", "l"])).await });
    // Longer than the first timeout, which must not end the fetch.
    tokio::time::sleep(Duration::from_millis(600)).await;
    assert!(!many.is_finished(), "{:?}", many.await);
    proxy.release();
    assert_eq!(many.await.unwrap().unwrap().answer.len(), 2);
}

/// Fails if large values use the stream of small ones, or if large Stores and Peeks fail there.
#[tokio::test]
async fn a_small_value_does_not_wait_behind_a_large_one() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("small-0")).await), "small-0");
    // Holds all connections but the first one.
    proxy.hold_from(1);
    let large = tokio::spawn({
        let peers = Arc::clone(&peers);
        let a = a.clone();
        async move { peers.ask(&a, fetch_request("large")).await }
    });
    while proxy.connections() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for n in 1..10 {
        let key = format!("small-{n}");
        assert_eq!(fetched_value(peers.ask(&a, fetch_request(&key)).await), key);
    }
    assert!(!large.is_finished());
    proxy.release();
    assert_eq!(fetched_value(large.await.unwrap()).len(), LARGE);
    let key = key("large");
    let entry =
        peers.ask(&a, call(PeekRequest { key: key.clone(), is_read: false })).await.unwrap().answer.unwrap();
    assert_eq!(entry.value_bytes(), LARGE);
    let ack = peers.ask(&a, purge_request("large")).await.unwrap().answer;
    let PurgeOutcome::Purged(PurgeReport { generation, .. }) = ack.outcome else { panic!("{ack:?}") };
    assert!(
        peers.ask(&a, call(StoreRequest { key, entry, generation, is_direct: false })).await.unwrap().answer
    );
    // One connection each for small calls, large fetches, large peeks, large stores and purges.
    assert_eq!((proxy.connections(), source.loads_of("large")), (5, 1));
}

/// Fails if the owner does not keep a large result until the caller fetches it over the other connection.
#[tokio::test]
async fn a_large_value_that_is_not_cached_is_loaded_once_for_each_fetch() {
    let source = Source::start().await;
    // The value exceeds the group's limit, so it is returned but not cached.
    source.put("huge", &"v".repeat(2 << 20));
    let (_cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("huge")).await).len(), 2 << 20);
    assert_eq!(source.loads_of("huge"), 1);
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("huge")).await).len(), 2 << 20);
    assert_eq!(source.loads_of("huge"), 2);
}

/// A value for each way to another node: the streams for small, medium and large values.
const SIZES: [usize; 3] = [10 << 10, 100 << 10, 600 << 10];

/// Fails if the second call for a large value counts as a hit.
#[tokio::test]
async fn a_fetch_of_any_size_counts_once() {
    let source = Source::start().await;
    let (cluster, a) = start_node(&source).await;
    let group = cluster.nodes[0].groups().get("users").unwrap();
    let peers = peers(long_idle_timeout());
    for bytes in SIZES {
        let key = format!("of-{bytes}");
        source.put(&key, &"v".repeat(bytes));
        for hits in [0, 1] {
            let before = group.stats();
            assert_eq!(fetched_value(peers.ask(&a, fetch_request(&key)).await).len(), bytes);
            assert_eq!(group.stats().peer_gets - before.peer_gets, 1, "{key}");
            assert_eq!(group.stats().main_hits - before.main_hits, hits, "{key}");
        }
    }
}

#[tokio::test]
async fn a_fetch_of_a_stale_value_of_any_size_counts_once() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_group("ttlSeconds", 1);
    configuration.set_group("staleWhileRevalidateSeconds", 600);
    let cluster = Cluster::start(1, configuration).await;
    let group = cluster.nodes[0].groups().get("users").unwrap();
    let peers = peers(long_idle_timeout());
    for bytes in SIZES {
        // Its refresh hangs, so the value stays stale.
        let key = format!("slow-{bytes}");
        client(&cluster.nodes[0]).await.set(set(&key, vec![0; bytes])).await.unwrap();
    }
    for bytes in SIZES {
        let key = format!("slow-{bytes}");
        while group.held(key.as_bytes()).is_some() {
            sleep(Duration::from_millis(10)).await;
        }
        let before = group.stats();
        assert_eq!(fetched_value(peers.ask(&cluster.members()[0], fetch_request(&key)).await).len(), bytes);
        assert_eq!(group.stats().peer_gets - before.peer_gets, 1, "{key}");
        assert_eq!(group.stats().stale_hits - before.stale_hits, 1, "{key}");
    }
}

#[tokio::test]
async fn a_fetch_of_any_size_counts_once_in_a_key_value_group() {
    let cluster = start_key_value(1).await;
    let group = cluster.nodes[0].groups().get("sessions").unwrap();
    let peers = peers(long_idle_timeout());
    for bytes in SIZES {
        http_put(cluster.nodes[0].data, "/v1/groups/sessions/keys/k", "", &vec![0; bytes]).await;
        let before = group.stats();
        let request = Call { group: "sessions".into(), ..fetch_request("k") };
        assert_eq!(fetched_value(peers.ask(&cluster.members()[0], request).await).len(), bytes);
        assert_eq!(group.stats().peer_gets - before.peer_gets, 1, "{bytes} bytes");
    }
}

/// Fails if values up to 512 KiB share their stream with larger ones.
#[tokio::test]
async fn values_of_medium_size_have_a_stream_of_their_own() {
    let source = Source::start().await;
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    for (bytes, connections) in [(64 << 10, 1), ((64 << 10) + 1, 2), (512 << 10, 2), ((512 << 10) + 1, 3)] {
        let key = format!("of-{bytes}");
        source.put(&key, &"v".repeat(bytes));
        for _ in 0..2 {
            assert_eq!(fetched_value(peers.ask(&a, fetch_request(&key)).await).len(), bytes);
        }
        assert_eq!((proxy.connections(), source.loads_of(&key)), (connections, 1), "{bytes} bytes");
    }
}

/// Fails if each fetch first asks on the stream for small values, or if a small value is then asked for on the other.
#[tokio::test]
async fn a_group_of_medium_values_needs_one_call_for_each() {
    const MEDIUM: usize = 100 << 10;
    let source = Source::start().await;
    let (cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    // The key is most of a call, so the bytes beside the value tell the number of calls.
    let key = "k".repeat(1_000);
    source.put(&key, &"v".repeat(MEDIUM));
    let calls_for_a_fetch = async || {
        let before = proxy.bytes();
        assert_eq!(fetched_value(peers.ask(&a, fetch_request(&key)).await).len(), MEDIUM);
        (proxy.bytes() - before - MEDIUM) / key.len()
    };
    for _ in 0..8 {
        calls_for_a_fetch().await;
    }
    let group = cluster.nodes[0].groups().get("users").unwrap();
    let before = group.stats().peer_gets;
    assert_eq!(calls_for_a_fetch().await, 1);
    assert_eq!(group.stats().peer_gets - before, 1);
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("small")).await), "small");
    proxy.hold_from(1);
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("small")).await), "small");
}

/// Fails if a backlog of large values queues on their stream, where the owner cannot reject or drop late calls.
#[tokio::test]
async fn large_values_beyond_a_few_in_flight_take_separate_calls() {
    const BYTES: usize = 1 << 20;
    let source = Source::start().await;
    source.put("large", &"v".repeat(BYTES));
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    let fetch = || async { fetched_value(peers.ask(&a, fetch_request("large")).await).len() };
    assert_eq!(join_all((0..4).map(|_| fetch())).await, [BYTES; 4]);
    assert_eq!(proxy.connections(), 2);
    proxy.hold_from(1);
    let release = async {
        while proxy.connections() < 3 {
            sleep(Duration::from_millis(1)).await;
        }
        proxy.release();
    };
    let (lengths, ()) = tokio::join!(join_all((0..5).map(|_| fetch())), release);
    assert_eq!(lengths, [BYTES; 5]);
}

/// The address of a link to `target` that carries 320 KiB/s back.
async fn slow_link_to(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let (mut from_near, mut to_near) = near.into_split();
            let (mut from_far, mut to_far) = TcpStream::connect(&target).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut from_near, &mut to_far).await });
            tokio::spawn(async move {
                let mut piece = vec![0; 32 << 10];
                while let Ok(read @ 1..) = from_far.read(&mut piece).await
                    && to_near.write_all(&piece[..read]).await.is_ok()
                {
                    sleep(Duration::from_millis(100)).await;
                }
            });
        }
    });
    address
}

/// Fails if a peer counts as silent while a value of it is arriving, so that the key would be loaded a second time.
#[tokio::test]
async fn a_value_may_take_longer_to_arrive_than_the_idle_timeout_and_the_pings() {
    let source = Source::start().await;
    source.put("huge", &"v".repeat(2 << 20));
    let cluster = virtual_time::start_cluster(1, users(source.address)).await;
    let a = cluster.members().remove(0);
    let a = Member { address: slow_link_to(a.address.clone()).await, ..a };
    let peers = peers(IdleTimeout { first: Duration::from_secs(10), next: Duration::from_secs(2) });
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("huge")).await).len(), 2 << 20);
}

/// A large value takes a second call, which finds it in the cache.
#[tokio::test]
async fn a_fetch_is_a_hit_only_if_the_owner_did_not_load_for_it() {
    let source = Source::start().await;
    source.put("small", "v");
    source.put("large", &"v".repeat(200 << 10));
    let (_cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    for (key, is_hit) in [("small", false), ("small", true), ("large", false), ("large", true)] {
        let outcome = peers.ask(&a, fetch_request(key)).await.unwrap().answer;
        assert!(matches!(outcome, FetchOutcome::Found(served) if served.is_hit == is_hit), "{key}, {is_hit}");
    }
}

/// Fails if other calls count towards the limit for fetches, or wait behind them at the other node.
#[tokio::test]
async fn other_calls_do_not_wait_behind_a_thousand_slow_fetches() {
    let source = Source::start().await;
    let (cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    let fetches: Vec<_> = (0..1100)
        .map(|_| {
            let peers = Arc::clone(&peers);
            let a = a.clone();
            tokio::spawn(async move { peers.ask(&a, fetch_request("slow")).await })
        })
        .collect();
    let stats = || cluster.nodes[0].groups().get("users").unwrap().stats();
    source.wait_for_slow_loads(1).await;
    while stats().peer_gets < 1100 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let other_calls = async {
        assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
        peers.ask(&a, purge_request("k")).await.unwrap();
        peers.ask(&a, call(HeartbeatRequest::default())).await.unwrap();
    };
    timeout(Duration::from_secs(10), other_calls).await.expect("they wait behind the fetches");
    assert!(fetches.iter().all(|fetch| !fetch.is_finished()));
    source.release_slow_loads(1);
    for fetch in fetches {
        assert_eq!(fetched_value(fetch.await.unwrap()), "slow");
    }
}
