//! The Rust client, which sends the calls for each key to its owner, over one stream to each node.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{Stream, StreamExt, stream};
use groupcache_client::client::{Answer, Client, Source as AnswerSource};
use groupcache_client::config::Builder;
use groupcache_client::error::GetError;
use groupcache_client::token::Token;
use groupcache_cluster::stats::Stats;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::node::Node;
use groupcache_proto::cache::batch_answer::Answer as KeyAnswer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::{BatchCall, BatchRequest, BatchResponse, GroupCalls, Keys};
use groupcache_ring::{State, Version};
use tokio::time::timeout;
use tonic::Streaming;

use crate::shedding;
use crate::streams::StubControl;
use crate::support::{Cluster, Source, apply, client, snapshot, users, value};
use crate::tokens::{OTHER, READER, start_with_tokens};

const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn connect(builder: Builder, nodes: &[Node]) -> Client {
    let addresses: Vec<_> = nodes.iter().map(|node| node.data.to_string()).collect();
    let client = builder.deadline(TIMEOUT).connect(&addresses.join(",")).await.unwrap();
    assert!(client.wait_for_all(TIMEOUT).await);
    client
}

pub(crate) async fn get_value(client: &Client, key: &str) -> Bytes {
    client.get("users", key.to_owned()).await.unwrap().unwrap().bytes
}

pub(crate) fn stats(node: &Node) -> Stats {
    node.groups().get("users").unwrap().stats()
}

/// The number of Gets that nodes have sent to each other.
fn peer_gets(cluster: &Cluster) -> u64 {
    cluster.nodes.iter().map(|node| stats(node).peer_gets).sum()
}

/// Fails if the client does not recognize popular keys.
#[tokio::test]
async fn gets_of_a_popular_key_are_spread_over_all_nodes() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    // The key is hot after about 500 Gets.
    for _ in 0..800 {
        assert_eq!(get_value(&client, "front page").await, "front page");
    }
    let gets = cluster.nodes.iter().map(|node| stats(node).gets);
    assert!(gets.clone().all(|gets| gets > 40), "{:?}", gets.collect::<Vec<_>>());
    assert_eq!(source.loads_of("front page"), 1);
}

/// Fails if the client sends a Get to a node that does not own the key.
#[tokio::test]
async fn gets_go_directly_to_the_owner() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let keys: Vec<String> = (0..90).map(|n| format!("key-{n}")).collect();
    for key in &keys[..60] {
        assert_eq!(get_value(&client, key).await, *key);
    }
    // The first 60 keys are cached by now.
    let many = client.answer_many("users", keys.iter().cloned().map(Bytes::from).collect()).await.unwrap();
    for (at, (key, answer)) in keys.iter().zip(many).enumerate() {
        let answer = answer.unwrap();
        let source = if at < 60 { AnswerSource::Main } else { AnswerSource::Loader };
        assert_eq!((answer.bytes.as_deref(), answer.source), (Some(key.as_bytes()), source));
    }
    assert_eq!((peer_gets(&cluster), client.attempts().failed), (0, 0));
    assert!(cluster.nodes.iter().all(|node| stats(node).gets > 10), "every node owns some keys");
}

/// Fails if the client keeps the membership that it got when it connected.
#[tokio::test]
async fn the_client_follows_changes_of_the_membership() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let mut members = cluster.members();
    members[2].state = State::Draining;
    for node in &cluster.nodes {
        apply(node, snapshot(Version::new(1, 2), members.clone(), cluster.configuration.clone())).await;
    }
    let followed = async {
        for round in 0.. {
            let before = (peer_gets(&cluster), stats(&cluster.nodes[2]).gets);
            for n in 0..30 {
                get_value(&client, &format!("key-{round}-{n}")).await;
            }
            // A new owner may peek at the previous owner's entries, but that does not count as a Get.
            if before == (peer_gets(&cluster), stats(&cluster.nodes[2]).gets) {
                return;
            }
        }
    };
    timeout(TIMEOUT, followed).await.expect("the client did not get the new membership");
}

/// Fails if calls are lost with the stream on which they were sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_get_fails_when_a_node_dies_under_load() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let answered = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let callers: Vec<_> = (0..200)
        .map(|caller| {
            let client = client.clone();
            let answered = answered.clone();
            let stop = stop.clone();
            tokio::spawn(async move {
                for n in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    get_value(&client, &format!("key-{}", (caller * 7 + n) % 100)).await;
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    let wait_for_gets = async |count| {
        let until = answered.load(Ordering::Relaxed) + count;
        while answered.load(Ordering::Relaxed) < until {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    wait_for_gets(2_000).await;
    cluster.nodes.remove(1).kill().await;
    wait_for_gets(2_000).await;
    stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.expect("a Get failed");
    }
    assert!(client.attempts().failed > 0, "no call met the dead node, so the test shows nothing");
}

/// Fails if a stream waits for its slowest call, or if the node is not told that a caller has left.
#[tokio::test]
async fn a_slow_load_does_not_delay_other_calls_and_ends_with_its_caller() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let spawn_get = |key: &'static str| {
        let client = client.clone();
        tokio::spawn(async move { client.get("users", key).await })
    };
    let get = spawn_get("slow-1");
    let abandoned_get = spawn_get("slow-2");
    source.wait_for_slow_loads(2).await;
    let many = ["a", "slow-1", "b"].map(Bytes::from).to_vec();
    let get_many = tokio::spawn({
        let client = client.clone();
        async move { client.get_many("users", many).await }
    });
    for n in 0..200 {
        assert_eq!(get_value(&client, &format!("key-{}", n % 10)).await, format!("key-{}", n % 10));
    }
    assert!(!get.is_finished() && !get_many.is_finished());
    abandoned_get.abort();
    while stats(&cluster.nodes[0]).abandoned == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    source.release_slow_loads(2);
    assert_eq!(get.await.unwrap().unwrap().unwrap().bytes, "slow-1");
    let many = get_many.await.unwrap().unwrap();
    let values = many.into_iter().map(|value| value.unwrap().unwrap().bytes);
    assert_eq!(values.collect::<Vec<_>>(), ["a", "slow-1", "b"]);
}

/// Fails if Gets that wait for a load use up the stream's concurrency limit.
#[tokio::test]
async fn a_cached_key_is_answered_while_a_thousand_gets_wait_for_a_load() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let client = connect(Client::builder().share_gets(false), &cluster.nodes).await;
    assert_eq!(get_value(&client, "key").await, "key");
    let mut waiting = Box::pin(join_all((0..1_000).map(|_| get_value(&client, "slow"))));
    tokio::select! {
        biased;
        _ = &mut waiting => panic!("the load has ended"),
        value = get_value(&client, "key") => assert_eq!(value, "key"),
    }
    source.release_slow_loads(1);
    assert!(waiting.await.iter().all(|value| value == "slow"));
    assert_eq!(source.loads_of("slow"), 1);
}

/// Fails if a value must fit into one message, or is loaded a second time because it does not.
#[tokio::test]
async fn a_huge_value_is_sent_in_parts_between_small_ones() {
    let source = Source::start().await;
    let huge: String = (0..300_000).map(|n| format!("{n:07}")).collect();
    // The value exceeds the group's limit, so it is returned but not cached.
    source.put("huge", &huge);
    let cluster = Cluster::start(1, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    // A group may have more concurrent loads than these.
    let small = join_all((0..50).map(|n| {
        let client = &client;
        async move { get_value(client, &format!("key-{n}")).await }
    }));
    let (large, small) = tokio::join!(get_value(&client, "huge"), small);
    assert!(large == huge, "{} bytes", large.len());
    assert_eq!((small.len(), source.loads_of("huge")), (50, 1));
    let many = client.get_many("users", ["key-1", "huge", "key-2"].map(Bytes::from).to_vec()).await.unwrap();
    let sizes = many.iter().map(|value| value.as_ref().unwrap().as_ref().unwrap().bytes.len());
    assert_eq!(sizes.collect::<Vec<_>>(), [5, huge.len(), 5]);
}

/// Fails if a column of the packed response is lost or shifted, or if a GetMany of cached keys is not counted.
#[tokio::test]
async fn a_get_many_of_cached_keys_returns_the_same_as_single_gets() {
    let source = Source::start().await;
    source.put("large", &"x".repeat(10_000));
    source.put("empty", "");
    let cluster = Cluster::start(1, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let keys = ["key-1", "none", "empty", "large", "key-2"];
    let mut single = Vec::new();
    for key in keys {
        client.answer("users", key).await.unwrap();
        single.push(client.answer("users", key).await.unwrap());
    }
    let many = client.answer_many("users", keys.map(Bytes::from).to_vec()).await.unwrap();
    let facts = |answer: &Answer| (answer.bytes.clone(), answer.source, answer.ttl.is_some());
    let many: Vec<_> = many.iter().map(|answer| facts(answer.as_ref().unwrap())).collect();
    assert_eq!(many, single.iter().map(facts).collect::<Vec<_>>());
    assert_eq!(stats(&cluster.nodes[0]).get_manys, 1);
    assert_eq!(client.get_many("users", Vec::new()).await.unwrap(), []);
}

#[tokio::test]
async fn each_call_of_a_batch_gets_its_own_error_and_does_not_affect_the_others() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let client = connect(Client::builder(), &cluster.nodes).await;
    let get = |group: &'static str, key: &'static str| {
        let client = &client;
        async move { client.get(group, key).await }
    };
    let (found, failed, unknown_group, empty_key, missing) = tokio::join!(
        get("users", "key"),
        get("users", "fail"),
        get("no-such-group", "key"),
        get("users", ""),
        get("users", "none"),
    );
    assert_eq!(found.unwrap().unwrap().bytes, "key");
    assert_eq!(missing, Ok(None));
    assert_eq!(empty_key.unwrap_err().kind(), "invalid_argument");
    assert!(
        matches!(unknown_group, Err(GetError::UnknownGroup(message)) if message.contains("no-such-group"))
    );
    assert!(matches!(failed, Err(GetError::Failed { message, .. }) if message.contains("the disk is gone")));
    let many = client.get_many("users", ["key", "fail", "none"].map(Bytes::from).to_vec()).await.unwrap();
    assert!(many[0].is_ok() && many[1].is_err() && many[2] == Ok(None));
    let too_many = client.get_many("users", vec!["key".into(); 1025]).await.unwrap_err();
    assert!(too_many.to_string().contains("at most 1024"), "{too_many}");
}

/// Fails if the client keeps using a stream that it opened with the old token.
#[tokio::test]
async fn a_client_uses_only_its_new_token() {
    let source = Source::start().await;
    let (mut cluster, folder) = start_with_tokens(&source).await;
    let file = folder.path().join("..client");
    fs::write(&file, READER).unwrap();
    let builder = Client::builder().token(Token::file(&file).unwrap());
    let client = connect(builder, &cluster.nodes).await;
    assert_eq!(get_value(&client, "key").await, "key");
    fs::write(&file, OTHER).unwrap();
    // The client reads its file every five seconds.
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(6)).await;
    tokio::time::resume();
    cluster.configuration.access.as_mut().unwrap().tokens.retain(|rule| rule.name != "reader");
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    for _ in 0..20 {
        assert_eq!(get_value(&client, "key").await, "key");
    }
    cluster.configuration.access.as_mut().unwrap().tokens.retain(|rule| rule.name != "other");
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 3))).await;
    let refused = client.get("users", "key").await.unwrap_err();
    assert_eq!(refused.kind(), "not_allowed", "{refused}");
}

fn calls(node: &Node) -> Calls {
    Calls::new(Arc::clone(node.groups()), Incoming::new(4 << 10), Access::open())
}

/// Sends these messages on a stream. Returns the first response, and the stream of the others.
async fn first_response(
    calls: &Calls,
    messages: impl Stream<Item = BatchRequest> + Send + 'static,
) -> (BatchResponse, Streaming<BatchResponse>) {
    let (endpoints, _) = endpoints::data(calls, Arc::new(StubControl), &Arc::default()).unwrap();
    let answers = CacheServiceClient::new(endpoints.router).batch(messages).await;
    let mut answers = answers.unwrap().into_inner();
    (answers.message().await.unwrap().unwrap(), answers)
}

/// A message with a GetMany.
fn get_many_request(id: u64, keys: Vec<Bytes>) -> BatchRequest {
    let wanted = Some(Wanted::Keys(Keys { keys, packed: true }));
    let calls = vec![BatchCall { id, deadline_ms: 20_000, wanted }];
    BatchRequest { groups: vec![GroupCalls { group: "users".into(), calls }], withdrawn: Vec::new() }
}

/// Fails if the node keeps reading requests for cached keys although the client does not read the responses.
#[tokio::test]
async fn a_stream_is_not_read_while_many_responses_are_unsent() {
    let source = Source::start().await;
    source.put("k", &"v".repeat(3000));
    let cluster = Cluster::start(1, users(source.address)).await;
    assert_eq!(value(&cluster.nodes[0], "k").await.len(), 3000);
    let sent = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&sent);
    let requests = stream::iter(0..50_000).map(move |id| {
        counter.fetch_add(1, Ordering::Relaxed);
        get_many_request(id, vec!["k".into()])
    });
    let (first, _others) = first_response(&calls(&cluster.nodes[0]), requests).await;
    assert!(!first.answers.is_empty());
    // The client has encoded some requests that the node has not read yet.
    assert!(sent.load(Ordering::Relaxed) < 10_000, "{sent:?}");
}

/// Fails if the error for the keys that are not cached is sent before the value of one that is. The client would then
/// treat it as the result of all keys.
#[tokio::test]
async fn an_error_for_some_keys_is_sent_after_the_values_of_the_others() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    assert_eq!(value(&cluster.nodes[0], "k").await, "k");
    shedding::overload(&cluster.nodes[0], "users");
    let mut failures = 0;
    for number in 0..shedding::CALLS {
        let mut request = get_many_request(1, vec!["k".into(), format!("other-{number}").into()]);
        request.groups[0].calls[0].deadline_ms = 1_000;
        let responses = client(&cluster.nodes[0]).await.batch(stream::iter([request])).await.unwrap();
        let responses: Vec<_> = responses.into_inner().map(Result::unwrap).collect().await;
        let answers = responses.into_iter().flat_map(|response| response.answers);
        match &answers.map(|answer| answer.answer.unwrap()).collect::<Vec<_>>()[..] {
            [KeyAnswer::Packed(_), KeyAnswer::Failure(_)] => failures += 1,
            [KeyAnswer::Packed(_), KeyAnswer::GetMany(_)] => {}
            answers => panic!("{answers:?}"),
        }
    }
    assert!(failures > 0);
}
