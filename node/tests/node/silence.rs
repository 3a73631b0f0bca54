//! Nodes that are unresponsive, lose connections or stop: they delay their peers only briefly, and are called again
//! later.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::peer::{
    Ask, Call, ClientCopiesRequest, FenceRequest, HeartbeatRequest, KeyValueRequest, PeekManyRequest,
    PeekRequest, PeerError, RemoveId,
};
use groupcache_group::handoff::PageRequest;
use groupcache_member::peers::IdleTimeout;
use groupcache_node::node::Node;
use groupcache_process::shutdown::{Shutdown, ShutdownResult};
use groupcache_ring::{Member, Version};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout, timeout_at};

use crate::streams::{
    call, default_deadline, fetch_many_request, fetch_request, fetched_value, key, long_idle_timeout, peers,
    purge_request, start_behind_proxy,
};
use crate::support::{Source, apply, config, snapshot, users};
use crate::virtual_time;

/// Fails without a circuit breaker, or if it also stops heartbeats.
#[tokio::test]
async fn an_unresponsive_node_delays_only_the_first_fetches() {
    virtual_time::start();
    // The node accepts connections but never answers.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let a = Member::active("a", silent.local_addr().unwrap().to_string());
    let peers = peers(IdleTimeout::default());
    let started = Instant::now();
    // Many calls that fail at the same time count as one failure, so there are three rounds.
    for round in 0..3 {
        for answer in join_all((0..64).map(|_| peers.ask(&a, fetch_request("k")))).await {
            // The breaker may open before the last round.
            let is_silence = |why: &str| why.contains("peer timed out") || round > 0;
            assert!(matches!(&answer, Err(PeerError::Unreachable(why)) if is_silence(why)), "{answer:?}");
        }
    }
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(130) && took < Duration::from_millis(4500), "{took:?}");
    let started = Instant::now();
    let answer = peers.ask(&a, fetch_request("k")).await;
    assert!(
        matches!(&answer, Err(PeerError::Unreachable(why)) if why.contains("not responding")),
        "{answer:?}"
    );
    assert!(started.elapsed() < Duration::from_millis(140), "{:?}", started.elapsed());
    // A heartbeat is still sent, and waits for its answer.
    let deadline = Instant::now() + Duration::from_millis(50);
    let answer = peers.ask(&a, Call { deadline, ..call(HeartbeatRequest::default()) }).await;
    assert_eq!(answer.unwrap_err(), PeerError::DeadlineExceeded);
    assert!(Instant::now() >= deadline);
}

/// Fails if calls for several keys ignore the circuit breaker, or do not report their failures to it.
#[tokio::test]
async fn the_circuit_breaker_includes_calls_for_several_keys() {
    virtual_time::start();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let a = Member::active("a", silent.local_addr().unwrap().to_string());
    let peers = peers(IdleTimeout::default());
    for _ in 0..3 {
        for answer in join_all((0..8).map(|_| peers.ask(&a, fetch_many_request(&["k", "l"])))).await {
            assert!(matches!(answer, Err(PeerError::Unreachable(_))), "{answer:?}");
        }
    }
    let started = Instant::now();
    let answer = peers.ask(&a, fetch_many_request(&["k", "l"])).await;
    assert!(
        matches!(&answer, Err(PeerError::Unreachable(why)) if why.contains("not responding")),
        "{answer:?}"
    );
    let answer = peers.ask(&a, fetch_request("k")).await;
    assert!(
        matches!(&answer, Err(PeerError::Unreachable(why)) if why.contains("not responding")),
        "{answer:?}"
    );
    assert!(started.elapsed() < Duration::from_millis(140), "{:?}", started.elapsed());
}

/// Fails if only a successful fetch can close the circuit breaker.
#[tokio::test]
async fn any_answer_of_a_node_closes_the_circuit_breaker() {
    let source = Source::start().await;
    let (_cluster, proxy, _, a) = start_behind_proxy(&source).await;
    let peers = peers(IdleTimeout::default());
    proxy.hold_from(0);
    // Long enough that the circuit breaker stays open for seconds.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(2) {
        let answers = join_all((0..5).map(|_| peers.ask(&a, fetch_request("k")))).await;
        assert!(answers.iter().all(|answer| matches!(answer, Err(PeerError::Unreachable(_)))));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    proxy.release();
    // The connection may have been replaced meanwhile, so the first heartbeats can fail.
    let beat =
        || Call { deadline: Instant::now() + Duration::from_secs(1), ..call(HeartbeatRequest::default()) };
    let deadline = default_deadline();
    let answer = loop {
        while peers.ask(&a, beat()).await.is_err() {
            tokio::task::yield_now().await;
        }
        match peers.ask(&a, fetch_request("k")).await {
            // The breaker has let it through, but a busy host has delayed the answer.
            Err(PeerError::Unreachable(why)) if why.contains("peer timed out") => {
                assert!(Instant::now() < deadline, "every fetch times out");
            }
            answer => break answer,
        }
    };
    assert_eq!(fetched_value(answer), "k");
}

/// Fails if calls on a closed stream wait until they time out, or if no new stream is opened.
#[tokio::test]
async fn calls_on_a_broken_connection_fail_immediately_and_the_next_call_succeeds() {
    let source = Source::start().await;
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    for round in 1..4 {
        let fetches: Vec<_> = (0..8)
            .map(|_| {
                let peers = Arc::clone(&peers);
                let a = a.clone();
                tokio::spawn(async move { peers.ask(&a, fetch_request(&format!("slow-{round}"))).await })
            })
            .collect();
        source.wait_for_slow_loads(1).await;
        let closed = Instant::now();
        proxy.close_all();
        for answer in join_all(fetches).await {
            let answer = answer.unwrap();
            assert!(matches!(answer, Err(PeerError::Unreachable(_))), "{answer:?}");
        }
        assert!(closed.elapsed() < long_idle_timeout().first / 2, "{:?}", closed.elapsed());
        // The failures may have opened the circuit breaker, which the answer to a purge closes.
        peers.ask(&a, purge_request("k")).await.unwrap();
        assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
        source.release_slow_loads(1);
    }
    // One connection at first, and in each round two more: for the purge and for the fetch.
    assert_eq!(proxy.connections(), 7);
}

/// Fails if a connection is used until the operating system closes it. That takes a quarter of an hour if the other end
/// disappeared without closing it.
#[tokio::test]
async fn an_unresponsive_connection_is_replaced() {
    let source = Source::start().await;
    let (_cluster, proxy, peers, a) = start_behind_proxy(&source).await;
    let purge = || Call { deadline: Instant::now() + Duration::from_millis(100), ..purge_request("k") };
    peers.ask(&a, purge_request("k")).await.unwrap();
    let started = Instant::now();
    let before = proxy.connections();
    proxy.hold_from(0);
    while proxy.connections() < before + 2 {
        assert!(started.elapsed() < Duration::from_secs(20), "the silent connection is still used");
        assert!(peers.ask(&a, purge()).await.is_err());
    }
    proxy.release();
    peers.ask(&a, purge_request("k")).await.unwrap();
}

/// Callers set no timer of their own.
#[tokio::test]
async fn calls_to_an_unresponsive_node_end_at_their_deadline() {
    virtual_time::start();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let a = Member::active("a", silent.local_addr().unwrap().to_string());
    let peers = peers(long_idle_timeout());
    let requests = [
        fetch_request("k").request.into_request(),
        fetch_many_request(&["k", "l"]).request.into_request(),
        purge_request("k").request.into_request(),
        ClientCopiesRequest { id: RemoveId(1) }.into_request(),
        PeekRequest { key: key("k"), is_read: false }.into_request(),
        PeekManyRequest { keys: vec![key("k"), key("l")] }.into_request(),
        HeartbeatRequest::default().into_request(),
        FenceRequest { id: RemoveId(1), nodes: ["b".to_owned()].into(), unfence: false }.into_request(),
        KeyValueRequest { body: Bytes::from_static(b"k"), is_urgent: true }.into_request(),
        KeyValueRequest { body: vec![0; 1 << 20].into(), is_urgent: false }.into_request(),
    ];
    let deadline = Instant::now() + Duration::from_millis(100);
    let calls = join_all(requests.map(|request| peers.ask(&a, Call { deadline, ..call(request) })));
    let page = peers.list_page(&a, Call { deadline, ..call(PageRequest { ring_hash: 1, cursor: None }) });
    let ended = timeout_at(deadline + Duration::from_millis(500), async { tokio::join!(calls, page) });
    let (answers, page) = ended.await.expect("a call has outlived its deadline");
    for (number, answer) in answers.into_iter().enumerate() {
        assert_eq!(answer.unwrap_err(), PeerError::DeadlineExceeded, "request {number}");
    }
    assert_eq!(page.unwrap_err(), PeerError::DeadlineExceeded);
}

/// Fails if keepalives extend the deadline.
#[tokio::test]
async fn a_fetch_ends_at_its_deadline_despite_keepalives() {
    let source = Source::start().await;
    let cluster = virtual_time::start_cluster(1, users(source.address)).await;
    let a = cluster.members().remove(0);
    let peers = peers(long_idle_timeout());
    let deadline = Instant::now() + Duration::from_millis(300);
    let answer = peers.ask(&a, Call { deadline, ..fetch_request("slow") }).await;
    assert_eq!(answer.unwrap_err(), PeerError::DeadlineExceeded);
    let late = Instant::now().saturating_duration_since(deadline);
    // The owner answers shortly before the deadline. Calls should end at most 50 ms late; this allows ten times as
    // much.
    assert!(late < Duration::from_millis(500), "{late:?}");
    source.release_slow_loads(1);
}

/// Fails if the node does not end its streams. Its port would then wait for half a minute.
#[tokio::test]
async fn a_draining_node_ends_its_streams_after_the_last_answer() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let node = Node::start(config("a"), shutdown.clone(), None).await.unwrap();
    let a = Member::active("a", node.cluster.to_string());
    apply(&node, snapshot(Version::new(1, 1), vec![a.clone()], users(source.address))).await;
    let peers = peers(long_idle_timeout());
    assert_eq!(fetched_value(peers.ask(&a, fetch_request("k")).await), "k");
    peers.ask(&a, purge_request("k")).await.unwrap();
    let slow = tokio::spawn({
        let peers = Arc::clone(&peers);
        let a = a.clone();
        async move { peers.ask(&a, fetch_request("slow")).await }
    });
    source.wait_for_slow_loads(1).await;
    let running = tokio::spawn(node.run());
    shutdown.drain();
    while tokio::net::TcpStream::connect(&a.address).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    source.release_slow_loads(1);
    assert_eq!(fetched_value(slow.await.unwrap()), "slow");
    let ending = timeout(Duration::from_secs(10), running).await.expect("the node waits for its streams");
    assert_eq!(ending.unwrap(), ShutdownResult::Clean);
    let answer = peers.ask(&a, fetch_request("k")).await;
    assert!(matches!(answer, Err(PeerError::Unreachable(_))), "{answer:?}");
}
