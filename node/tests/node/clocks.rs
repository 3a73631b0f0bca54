//! Times in the responses of a node whose host was suspended: the entries' clock kept running, but the runtime's did
//! not.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use groupcache_cluster::answer::Answer;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{FetchOutcome, NoPeers, PeekManyRequest, PeekRequest, Peers, StoreRequest};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_member::cluster;
use groupcache_member::cluster::control::Control;
use groupcache_member::metrics::PeerMetrics;
use groupcache_member::peers::PeerClient;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_ports::dialing::Dialer;
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::secured;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::{GetManyRequest, GetResponse, key_result};
use groupcache_proto::family;
use groupcache_proto::family::group_cache_client::GroupCacheClient;
use groupcache_ring::Member;
use groupcache_store::value::{Entry, Outcome};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::streams::{StubControl, call, fetch_many_request, fetch_request, key, long_idle_timeout};
use crate::support::{channel, get, http};

const TTL: Duration = Duration::from_secs(60);

/// How long the host was suspended, which is much longer than any TTL here.
const SLEEP_TIME: Duration = Duration::from_secs(3600);

/// The longest time that a test may take, even on a busy host.
const MAX_TEST_TIME: Duration = Duration::from_secs(30);

/// The clock of a host that was suspended: it is ahead of the runtime's clock.
fn clock_after_sleep() -> Clock {
    Clock::new(|| Instant::now() + SLEEP_TIME)
}

/// A node whose host was suspended.
struct NodeAfterSleep {
    groups: Arc<Groups>,
    data: SocketAddr,
    member: Member,
}

impl NodeAfterSleep {
    async fn start() -> Self {
        let leases = Leases::new(clock_after_sleep());
        let bound = Duration::from_secs(2);
        leases.set_bounds(bound, bound);
        let groups = Arc::new(Groups::new(Arc::new(NoPeers), leases));
        let loader = FnLoader::new("source", |_| async { Ok(Loaded::value("v")) });
        let settings = Settings { ttl: Some(TTL), ..Settings::new("users", 1 << 20) };
        groups.configure(vec![(settings, Loading::ByLoader(Arc::new(loader)))]);
        groups.adopt(Arc::new(View::alone("a").unwrap()));
        tokio::spawn(heartbeats::renew_forever(Arc::clone(&groups)));
        while !groups.leases().serves_now() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let control = || Arc::new(StubControl) as Arc<dyn Control>;
        let calls = Calls::new(Arc::clone(&groups), Incoming::new(1 << 20), Access::open());
        let data = serve(endpoints::data(&calls, control(), &Arc::default()).unwrap().0.router).await;
        let cluster = serve_cluster_port(Arc::clone(&groups), control()).await;
        NodeAfterSleep { groups, data, member: Member::active("a", cluster.to_string()) }
    }
}

async fn serve(router: axum::Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

async fn serve_cluster_port(groups: Arc<Groups>, control: Arc<dyn Control>) -> SocketAddr {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let limits = Limits {
        port: "cluster",
        max_connections: 16,
        max_streams: 16,
        max_age: None,
        spread: Duration::ZERO,
    };
    tokio::spawn(listener::serve(
        secured::acceptor(socket, None),
        cluster::endpoints::of(groups, control),
        limits,
        PortShutdown::default(),
        Outgoing::new(1 << 20),
        Default::default(),
    ));
    address
}

fn peers(clock: Clock) -> Arc<dyn Peers> {
    let (versions, _) = mpsc::channel(1);
    let metrics = PeerMetrics::default();
    Arc::new(PeerClient::new("x".into(), 1, Dialer::tcp(), long_idle_timeout(), versions, metrics, clock))
}

/// Asserts that by this clock the entry has just been loaded.
fn assert_is_new(entry: &Entry, clock: &Clock) {
    let now = clock.now();
    let left = entry.remaining(clock.now()).unwrap();
    assert!(left <= TTL && left > TTL / 2, "{left:?}");
    assert!(entry.loaded <= now && now - entry.loaded < MAX_TEST_TIME, "{:?}", now - entry.loaded);
}

/// Fails if a response to an application has times by the runtime's clock.
#[tokio::test]
async fn applications_get_the_remaining_ttl_of_entries() {
    let node = NodeAfterSleep::start().await;
    let mut client = CacheServiceClient::new(channel(node.data).await);
    let check = |answer: &GetResponse| {
        let left = answer.ttl_remaining_ms.unwrap();
        let age = answer.age_ms;
        assert!(
            u128::from(left) <= TTL.as_millis() && u128::from(age) < MAX_TEST_TIME.as_millis(),
            "{answer:?}"
        );
    };
    for _ in 0..2 {
        check(client.get(get("k")).await.unwrap().get_ref());
    }
    let many = GetManyRequest { group: "users".into(), keys: vec!["k".into(), "l".into()] };
    for result in client.get_many(many).await.unwrap().into_inner().results {
        match result.result {
            Some(key_result::Result::Response(answer)) => check(&answer),
            other => panic!("{other:?}"),
        }
    }
    let answer = http(node.data, "GET", "/v1/groups/users/keys/k", "").await;
    let ttl = answer.lines().find_map(|line| line.strip_prefix("cache-status: groupcache; hit; ttl="));
    assert!(ttl.unwrap().trim().parse::<u64>().unwrap() <= TTL.as_secs(), "{answer}");
    let request = family::GetRequest { group: Bytes::from("users"), key: Bytes::from("k") };
    let response = GroupCacheClient::new(channel(node.data).await).get(request).await.unwrap().into_inner();
    let latest = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + TTL;
    assert!(u128::try_from(response.expire.unwrap()).unwrap() <= latest.as_nanos());
}

/// Fails if the sender or the receiver of an entry converts its times by the runtime's clock.
#[tokio::test]
async fn nodes_send_each_other_the_remaining_ttl_of_entries() {
    let node = NodeAfterSleep::start().await;
    // The other node's host was suspended for as long, or not at all.
    for clock in [clock_after_sleep(), Clock::runtime()] {
        let peers = peers(clock.clone());
        let fetched = peers.ask(&node.member, fetch_request("k")).await.unwrap();
        let many = peers.ask(&node.member, fetch_many_request(&["k", "l"])).await.unwrap();
        for outcome in many.answer.into_iter().chain([fetched.answer]) {
            match outcome {
                FetchOutcome::Found(Answer { entry, keep: true, .. }) => assert_is_new(&entry, &clock),
                other => panic!("{other:?}"),
            }
        }
        let key = key("k");
        let peeked =
            peers.ask(&node.member, call(PeekRequest { key: key.clone(), is_read: false })).await.unwrap();
        assert_is_new(&peeked.answer.unwrap(), &clock);
        let peek = call(PeekManyRequest { keys: vec![key.clone()] });
        let peeked = peers.ask(&node.member, peek).await.unwrap();
        assert_is_new(peeked.answer[0].as_ref().unwrap(), &clock);

        let now = clock.now();
        let entry = Entry {
            outcome: Outcome::Value("set".into()),
            loaded: now,
            expires: Some(now + TTL),
            source_version: None,
        };
        let store =
            StoreRequest { key: key.clone(), entry: entry.into(), generation: u64::MAX, is_direct: false };
        assert!(peers.ask(&node.member, call(store)).await.unwrap().answer);
        let held = node.groups.get("users").unwrap().held(key.as_bytes()).unwrap();
        assert_is_new(&held, &clock_after_sleep());
    }
}
