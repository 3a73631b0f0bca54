//! GetMany: each owner gets one call, and the size of messages is bounded.

use bytes::Bytes;
use groupcache_node::node::Node;
use groupcache_proto::cache::{
    GetManyRequest, StreamRequest, get_response, key_result, stream_request, stream_response,
};
use groupcache_proto::cluster::{FetchManyRequest, FetchManyResponse, fetch_response::Outcome};
use prost::Message;
use tonic::{Code, Status};

use crate::support::{Cluster, Source, client, cluster_client, metric, users};

/// Sends a GetMany. Returns the value or the error of each key as text.
async fn get_many(node: &Node, keys: &[String]) -> Vec<String> {
    let keys = keys.iter().map(|key| Bytes::from(key.clone())).collect();
    let many = GetManyRequest { group: "users".into(), keys };
    let results = client(node).await.get_many(many).await.unwrap().into_inner().results;
    let to_text = |result| match result {
        Some(key_result::Result::Response(answer)) => match answer.outcome {
            Some(get_response::Outcome::Value(value)) => String::from_utf8_lossy(&value).into_owned(),
            other => format!("{other:?}"),
        },
        Some(key_result::Result::Failure(failure)) => format!("{:?}", Code::from(failure.code)),
        None => "nothing".into(),
    };
    results.into_iter().map(|result| to_text(result.result)).collect()
}

/// The number of successful calls of this kind from `node` to other nodes.
async fn peer_calls(node: &Node, call: &str) -> u64 {
    metric(node, &format!("groupcache_peer_requests_total{{call=\"{call}\",code=\"ok\"}}")).await
}

fn fetch_many(keys: &[&str], deadline_ms: u64) -> FetchManyRequest {
    let keys = keys.iter().map(|key| Bytes::from((*key).to_owned())).collect();
    FetchManyRequest { group: "users".into(), keys, deadline_ms, ..Default::default() }
}

/// Sends a FetchMany, and returns every message of the response.
async fn fetch_many_messages(
    node: &Node,
    request: FetchManyRequest,
) -> Result<Vec<FetchManyResponse>, Status> {
    let mut stream = cluster_client(node).fetch_many(request).await?.into_inner();
    let mut messages = Vec::new();
    while let Some(message) = stream.message().await? {
        messages.push(message);
    }
    Ok(messages)
}

#[tokio::test]
async fn a_get_many_sends_one_call_to_each_owner() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let keys: Vec<String> = (0..90).map(|n| format!("key-{n}")).collect();
    assert_eq!(get_many(&cluster.nodes[0], &keys).await, keys);
    assert_eq!(peer_calls(&cluster.nodes[0], "fetch_many").await, 2);
    assert_eq!(peer_calls(&cluster.nodes[0], "fetch").await, 0);
    assert!(keys.iter().all(|key| source.loads_of(key) == 1));
    let [asker, b, c] = [0, 1, 2].map(|at| cluster.nodes[at].groups().get("users").unwrap().stats());
    assert_eq!((asker.gets, asker.get_manys), (90, 1));
    assert_eq!((b.peer_gets, c.peer_gets), (b.loaded, c.loaded));
    assert_eq!(asker.loaded + b.loaded + c.loaded, 90);
    assert!(asker.loaded > 0 && b.loaded > 0 && c.loaded > 0);
    assert_eq!(get_many(&cluster.nodes[0], &keys).await, keys);
    assert_eq!(source.loads_of("key-0"), 1);
    // Each batch asks both owners for their hits, and the second one needs nothing more.
    assert_eq!(peer_calls(&cluster.nodes[0], "fetch_cached").await, 4);
    assert_eq!(peer_calls(&cluster.nodes[0], "fetch_many").await, 2);
}

#[tokio::test]
async fn keys_of_a_dead_node_are_answered_by_their_second_owners() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    let ring = groupcache_ring::Ring::new(&cluster.members());
    let keys = (0..).map(|n| format!("key-{n}"));
    // The owner is c and the second owner b, so that a has to ask both.
    let keys: Vec<String> = keys.filter(|key| ring.ranked(key.as_bytes(), 2) == [2, 1]).take(20).collect();
    cluster.nodes.remove(2).kill().await;
    assert_eq!(get_many(&cluster.nodes[0], &keys).await, keys);
    let stats = cluster.nodes[0].groups().get("users").unwrap().stats();
    assert_eq!((stats.second_owner_fetches, stats.fetch_failures), (20, 20), "{stats:?}");
    assert_eq!(cluster.nodes[1].groups().get("users").unwrap().stats().loads, 20);
    assert_eq!(peer_calls(&cluster.nodes[0], "fetch_many").await, 1);
}

/// Fails if large values arrive in a batch, where the node that asks has reserved no memory for them.
#[tokio::test]
async fn the_large_values_of_a_batch_are_announced_and_fetched_singly() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let keys = ["small", "large", "also-small", "also-large"].map(|name| cluster.key_of(1, name));
    let values = [10, 900_000, 20, 600_000].map(|bytes| "x".repeat(bytes));
    for (key, value) in keys.iter().zip(&values) {
        source.put(key, value);
    }
    assert!(get_many(&cluster.nodes[0], &keys).await == values);
    assert!(keys.iter().all(|key| source.loads_of(key) == 1));

    let request = fetch_many(&keys.each_ref().map(String::as_str), 10_000);
    let request = FetchManyRequest { max_value_bytes: 600_000, ..request };
    let messages = fetch_many_messages(&cluster.nodes[1], request).await.unwrap();
    let answers = messages.iter().flat_map(|message| &message.answers);
    let announced: Vec<_> = answers.map(|answer| matches!(answer.outcome, Some(Outcome::Large(_)))).collect();
    assert_eq!(announced, [false, true, false, false]);
}

#[tokio::test]
async fn a_fetch_many_sends_at_most_4_mib_in_small_messages() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let keys: Vec<String> = (0..200).map(|n| format!("big-{n}")).collect();
    let ring = groupcache_ring::Ring::new(&cluster.members());
    let keys: Vec<&str> =
        keys.iter().map(String::as_str).filter(|k| ring.owner(k.as_bytes()) == Some(1)).take(12).collect();
    for key in &keys {
        source.put(key, &"x".repeat(500 << 10));
    }
    let messages = fetch_many_messages(&cluster.nodes[1], fetch_many(&keys, 10_000)).await.unwrap();
    let messages: Vec<_> = messages.into_iter().filter(|message| !message.answers.is_empty()).collect();
    assert!(messages.iter().all(|message| message.encoded_len() <= 512 << 10));
    let answers: Vec<usize> = messages.iter().map(|message| message.answers.len()).collect();
    assert_eq!(answers, [1; 8], "the response ends before it exceeds 4 MiB");

    let keys: Vec<String> = keys.into_iter().map(String::from).collect();
    let values = get_many(&cluster.nodes[0], &keys).await;
    assert!(
        values[..7].iter().all(|value| value.len() == 500 << 10),
        "these fit into the application's response"
    );
    assert_eq!(values[7..], ["ResourceExhausted"; 5]);
    let fetches = peer_calls(&cluster.nodes[0], "fetch_many").await;
    assert_eq!(fetches, 1, "values that do not fit into the response are not fetched");
}

/// Catches: cached values at the beginning of a call that do not count towards the size of its response.
#[tokio::test]
async fn a_response_has_the_same_limit_however_many_of_its_keys_are_cached() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    for cached in [0, 3, 7, 8, 9] {
        let mut keys: Vec<String> = (0..9).map(|n| format!("big-{cached}-{n}")).collect();
        keys.iter().for_each(|key| source.put(key, &"x".repeat(500 << 10)));
        for key in keys[..cached].chunks(1) {
            get_many(&cluster.nodes[0], key).await;
        }
        keys.push(String::new());
        let values = get_many(&cluster.nodes[0], &keys).await;
        assert!(values[..7].iter().all(|value| value.len() == 500 << 10), "{cached} were cached");
        assert!(
            values[7..] == ["ResourceExhausted", "ResourceExhausted", "InvalidArgument"],
            "{cached} were cached"
        );
    }
}

/// Catches: results that move to another key because an invalid one has none.
#[tokio::test]
async fn an_invalid_key_fails_alone_wherever_it_stands() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    for at in 0..4 {
        for invalid in [String::new(), "x".repeat(2_000)] {
            // The first key is cached from the second call on.
            let mut keys =
                vec!["first".to_owned(), format!("new-{at}-{}", invalid.len()), "first".to_owned()];
            let mut expected = keys.clone();
            keys.insert(at, invalid);
            expected.insert(at, "InvalidArgument".to_owned());
            assert_eq!(get_many(&cluster.nodes[0], &keys).await, expected);
        }
    }
}

#[tokio::test]
async fn an_owner_sends_keepalives_while_it_loads_several_keys() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let request = fetch_many(&["slow-1", "none", "fail", "fast"], 10_000);
    let mut stream = cluster_client(&cluster.nodes[0]).fetch_many(request).await.unwrap().into_inner();
    let first = stream.message().await.unwrap().unwrap();
    assert!(first.answers.is_empty() && first.version.is_some(), "{first:?}");
    source.release_slow_loads(1);
    let answers = loop {
        let message = stream.message().await.unwrap().unwrap();
        if !message.answers.is_empty() {
            break message.answers;
        }
    };
    let kinds = answers.iter().map(|answer| match answer.outcome.as_ref().unwrap() {
        Outcome::Value(entry) => String::from_utf8_lossy(&entry.value).into_owned(),
        Outcome::NotFound(_) => "not found".into(),
        Outcome::LoaderError(error) => format!("{:?}", Code::from(error.code)),
        other => format!("{other:?}"),
    });
    assert_eq!(kinds.collect::<Vec<_>>(), ["slow-1", "not found", "DataLoss", "fast"]);
    assert!(stream.message().await.unwrap().is_none());
}

#[tokio::test]
async fn a_key_that_exceeds_the_deadline_ends_the_response_after_the_keys_before_it() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    // After this call the node knows that the loader has no LoadMany. Otherwise all keys would be loaded and answered
    // together.
    fetch_many_messages(node, fetch_many(&["x", "y"], 5_000)).await.unwrap();
    let messages = fetch_many_messages(node, fetch_many(&["a", "b", "slow-1", "c"], 300)).await.unwrap();
    assert_eq!(messages.iter().map(|message| message.answers.len()).sum::<usize>(), 2, "{messages:?}");
    let status = fetch_many_messages(node, fetch_many(&["slow-2", "a"], 300)).await.unwrap_err();
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status:?}");
}

#[tokio::test]
async fn an_invalid_fetch_many_is_rejected() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    for keys in [vec![], vec!["k"; 1025], vec!["a", ""]] {
        let status = fetch_many_messages(node, fetch_many(&keys, 1_000)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    }
    let unknown = FetchManyRequest { group: "nobody".into(), ..fetch_many(&["a", "b"], 1_000) };
    let messages = fetch_many_messages(node, unknown).await.unwrap();
    let answers: Vec<_> = messages.into_iter().flat_map(|message| message.answers).collect();
    assert!(
        answers.len() == 2 && answers.iter().all(|a| matches!(a.outcome, Some(Outcome::UnknownGroup(_))))
    );
}

#[tokio::test]
async fn a_slow_key_fails_alone_at_the_deadline_of_a_get_many() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let mine = cluster.key_of(0, "key");
    let slow = cluster.key_of(1, "slow");
    let keys = [&mine, &slow].map(|key| Bytes::from(key.clone())).to_vec();
    let many = GetManyRequest { group: "users".into(), keys };
    let call = StreamRequest { id: 1, deadline_ms: 400, call: Some(stream_request::Call::GetMany(many)) };
    let calls = tokio_stream::iter([call]);
    let mut answers = client(&cluster.nodes[0]).await.stream(calls).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap().answer;
    let Some(stream_response::Answer::GetMany(many)) = answer else { panic!("{answer:?}") };
    assert!(matches!(many.results[0].result, Some(key_result::Result::Response(_))), "{many:?}");
    let Some(key_result::Result::Failure(failure)) = &many.results[1].result else { panic!("{many:?}") };
    assert_eq!(Code::from(failure.code), Code::DeadlineExceeded);
    source.release_slow_loads(1);
    assert_eq!(get_many(&cluster.nodes[0], std::slice::from_ref(&slow)).await.concat(), slow);
    assert_eq!(source.loads_of(&slow), 1, "the load was finished and kept");
}

/// The loader has no LoadMany, so at first batches are loaded key by key.
#[tokio::test]
async fn a_get_many_of_more_cold_keys_than_the_loader_takes_at_once_loses_none() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let keys: Vec<String> = (0..1_000).map(|n| format!("slow-{n}")).collect();
    let release = async {
        source.wait_for_slow_loads(100).await;
        source.release_slow_loads(keys.len() * 2);
    };
    assert_eq!(tokio::join!(get_many(&cluster.nodes[0], &keys), release).0, keys);
}
