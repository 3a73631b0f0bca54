//! The gRPC API: the response to each kind of valid and invalid request.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::stream_response::Answer;
use groupcache_proto::cache::{
    FillRequest, FlushRequest, GetManyRequest, GetRequest, StreamRequest, get_response, key_result,
};
use groupcache_proto::family;
use groupcache_proto::family::group_cache_client::GroupCacheClient;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::Instant;
use tonic::{Code, Request};
use tonic_types::StatusExt;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, channel, client, config, get, http, remove, set, start, text, users};
use crate::virtual_time;

#[tokio::test]
async fn each_invalid_request_gets_its_own_error() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = client(&cluster.nodes[0]).await;
    let group = |group: &str| GetRequest { group: group.to_owned(), ..get("k") };
    for (request, code, message) in [
        (get(""), Code::InvalidArgument, "1 to 1024 bytes"),
        (get(vec![b'x'; 2048]), Code::InvalidArgument, "2048 bytes long"),
        (group("nope"), Code::FailedPrecondition, "no group \"nope\""),
        (group("no such/name"), Code::InvalidArgument, "[A-Za-z0-9._-]"),
        (group(""), Code::InvalidArgument, "[A-Za-z0-9._-]"),
        (get("fail"), Code::DataLoss, "loader source: the disk is gone"),
    ] {
        let status = client.get(request).await.unwrap_err();
        assert_eq!(status.code(), code, "{status:?}");
        assert!(status.message().contains(message), "{status:?}");
    }
    let unknown_group = client.get(group("nope")).await.unwrap_err();
    assert_eq!(unknown_group.get_details_error_info().unwrap().reason, "UNKNOWN_GROUP");

    for key in ["none", "absent-by-status"] {
        let absent = client.get(get(key)).await.unwrap().into_inner();
        assert!(matches!(absent.outcome, Some(get_response::Outcome::NotFound(_))), "{absent:?}");
    }
    let answer = client.get(group("old/users")).await.unwrap().into_inner();
    assert_eq!((text(&answer).as_str(), answer.source_version), ("k", Some(7)));
}

#[tokio::test]
async fn a_node_without_a_membership_rejects_every_request_as_not_ready() {
    let node = start(config("a")).await;
    let mut client = client(&node).await;
    for status in [
        client.get(get("k")).await.unwrap_err(),
        client.set(set("k", "v")).await.unwrap_err(),
        client.remove(remove("k")).await.unwrap_err(),
        client.flush(FlushRequest { group: "users".into(), attempt: None }).await.unwrap_err(),
    ] {
        assert_eq!(status.code(), Code::Unavailable, "{status:?}");
        assert_eq!(status.get_details_error_info().unwrap().reason, "NOT_READY");
    }
    for (method, path) in [("GET", "keys/k"), ("DELETE", "keys/k"), ("DELETE", "all-keys"), ("PUT", "keys/k")]
        .map(|(m, p)| (m, format!("/v1/groups/users/{p}")))
    {
        let answer = http(node.data, method, &path, "content-length: 0\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("/not-ready"), "{method}: {answer}");
    }
    assert!(!node.readiness().is_ready());
}

#[tokio::test]
async fn a_call_ends_at_its_deadline_and_does_not_delay_others() {
    let source = Source::start().await;
    let cluster = virtual_time::start_cluster(1, users(source.address)).await;
    // With tonic's own channel, the client would enforce the deadline instead of the node.
    let plain = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
    let origin = format!("http://{}", cluster.nodes[0].data).parse().unwrap();
    let mut client = CacheServiceClient::with_origin(plain, origin);
    let mut request = Request::new(get("slow"));
    request.metadata_mut().insert("grpc-timeout", "200m".parse().unwrap());
    let started = Instant::now();
    let status = client.get(request).await.unwrap_err();
    let took = started.elapsed();
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status:?}");
    assert!(took >= Duration::from_millis(190) && took < Duration::from_millis(700), "{took:?}");
    assert_eq!(text(&client.get(get("quick")).await.unwrap().into_inner()), "quick");
}

#[tokio::test]
async fn loads_that_exceed_concurrency_and_queue_are_rejected_immediately() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_loader("concurrency.maxInFlightPerNode", 1);
    configuration.set_loader("concurrency.maxQueued", 1);
    configuration.set_loader("concurrency.queueTimeoutMilliseconds", 5_000);
    let cluster = Cluster::start(1, configuration).await;
    let client = client(&cluster.nodes[0]).await;
    let spawn_get = |key: &'static str| {
        let mut client = client.clone();
        tokio::spawn(async move { client.get(get(key)).await })
    };
    let first = spawn_get("slow-1");
    source.wait_for_slow_loads(1).await;
    // One of these waits in the queue, and the other one finds it full. The order in which they arrive is random.
    let second = spawn_get("slow-2");
    let third = spawn_get("slow-3");
    let (refused, queued) = match futures::future::select(second, third).await {
        futures::future::Either::Left((refused, queued)) => (refused, queued),
        futures::future::Either::Right((refused, queued)) => (refused, queued),
    };
    let status = refused.unwrap().unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
    assert!(status.get_details_retry_info().unwrap().retry_delay.is_some(), "{status:?}");
    source.release_slow_loads(2);
    assert!(first.await.unwrap().is_ok());
    assert!(queued.await.unwrap().is_ok());
}

#[tokio::test]
async fn get_many_returns_a_result_for_each_key() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let mut client = client(&cluster.nodes[0]).await;
    let keys =
        vec![Bytes::from("x"), Bytes::from("none"), Bytes::new(), Bytes::from("fail"), Bytes::from("x")];
    let many = GetManyRequest { group: "users".into(), keys };
    let results = client.get_many(many).await.unwrap().into_inner().results;
    let results: Vec<String> = results
        .into_iter()
        .map(|result| match result.result.unwrap() {
            key_result::Result::Response(answer) if answer.outcome.is_some() => match answer.outcome.unwrap()
            {
                get_response::Outcome::Value(value) => String::from_utf8_lossy(&value).into_owned(),
                _ => "not found".into(),
            },
            key_result::Result::Failure(failure) => format!("{:?}", Code::from(failure.code)),
            other => format!("{other:?}"),
        })
        .collect();
    assert_eq!(results, ["x", "not found", "InvalidArgument", "DataLoss", "x"]);
    assert_eq!(source.loads_of("x"), 1);

    let too_many = GetManyRequest { group: "users".into(), keys: vec![Bytes::from("x"); 1025] };
    assert_eq!(client.get_many(too_many).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_stream_answers_every_call_and_survives_failed_ones() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = client(&cluster.nodes[0]).await;
    let calls = vec![
        Call::Get(get("a")),
        Call::Get(get("fail")),
        Call::Remove(remove("a")),
        Call::Set(set("a", "set")),
        Call::Set(set("", "set")),
        Call::GetMany(GetManyRequest { group: "users".into(), keys: vec![Bytes::from("b")] }),
    ];
    let requests =
        calls.into_iter().zip(1..).map(|(call, id)| StreamRequest { id, deadline_ms: 0, call: Some(call) });
    let answers = client.stream(tokio_stream::iter(requests.collect::<Vec<_>>())).await.unwrap().into_inner();
    let mut answers: Vec<_> = answers.map(Result::unwrap).collect().await;
    answers.sort_by_key(|answer| answer.id);
    let kinds: Vec<_> = answers
        .iter()
        .map(|answer| match answer.answer.as_ref().unwrap() {
            Answer::Get(_) => "get",
            Answer::GetMany(_) => "get_many",
            Answer::Remove(_) => "remove",
            Answer::Set(_) => "set",
            Answer::Failure(_) => "failure",
            _ => "other",
        })
        .collect();
    assert_eq!(kinds, ["get", "failure", "remove", "set", "failure", "get_many"]);
}

#[tokio::test]
async fn a_fill_needs_the_token_of_its_key() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = client(&cluster.nodes[0]).await;
    let request = FillRequest { group: "users".into(), key: "k".into(), ..FillRequest::default() };
    let status = client.fill(request).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("this is not a fill token of this key"), "{status:?}");
}

#[tokio::test]
async fn the_groupcachepb_service_answers_as_other_groupcache_libraries_expect() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let mut client = GroupCacheClient::new(channel(cluster.nodes[0].data).await);
    let mut get = async |group: &'static str, key: &'static [u8]| {
        client.get(family::GetRequest { group: Bytes::from(group), key: Bytes::from_static(key) }).await
    };
    let answer = get("users", b"\xFF\x00 not text").await.unwrap().into_inner();
    assert_eq!(answer.value.as_deref(), Some(&b"\xFF\x00 not text"[..]));
    assert_eq!(get("users", b"none").await.unwrap_err().code(), Code::NotFound);
    assert_eq!(get("nope", b"k").await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(get("users", b"").await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn health_follows_readiness_and_reflection_lists_the_services() {
    use tonic_health::pb::health_check_response::ServingStatus;
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
    use tonic_reflection::pb::{v1, v1alpha};

    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    node.readiness().ready().await;
    let channel = channel(node.data).await;
    let mut health = HealthClient::new(channel.clone());
    let request = HealthCheckRequest { service: "groupcache.v1.CacheService".into() };
    let mut watch = health.watch(request).await.unwrap().into_inner();
    while watch.message().await.unwrap().unwrap().status() != ServingStatus::Serving {}

    let list = v1::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = v1::ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut reflection = v1::server_reflection_client::ServerReflectionClient::new(channel.clone());
    let mut answers =
        reflection.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
    let services = format!("{:?}", answers.message().await.unwrap().unwrap());
    assert!(
        services.contains("groupcache.v1.CacheService") && services.contains("groupcachepb.GroupCache"),
        "{services}"
    );
    assert!(!services.contains("ClusterService"), "{services}");

    let list = v1alpha::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = v1alpha::ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut reflection = v1alpha::server_reflection_client::ServerReflectionClient::new(channel);
    let mut answers =
        reflection.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
    assert!(format!("{:?}", answers.message().await.unwrap()).contains("groupcache.v1.CacheService"));
}
