//! When the memory for responses is short, a node rejects calls early, and keeps serving other clients.

use std::net::SocketAddr;

use axum::body::Body;
use groupcache_proto::cluster::{FetchRequest, FetchResponse, fetch_response};
use http::{HeaderValue, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::client::conn::http2::SendRequest;
use prost::Message;
use tonic::Code;

use crate::redis::Client;
use crate::support::{Cluster, Source, http, metric, value};
use crate::unread::{connect, fetch, grpc_request, outgoing_bytes, over_grpc, over_http, start_with_memory};

/// The budget for responses of a node with 32 MiB.
const LARGE: usize = 1 << 20;

async fn start(source: &Source) -> Cluster {
    source.put("large", &"v".repeat(LARGE));
    let cluster = start_with_memory(source, 32 << 20).await;
    assert_eq!(value(&cluster.nodes[0], "large").await.len(), LARGE);
    cluster
}

/// Opens a connection with a large response that is not read. Also returns the response, which must be kept.
async fn connect_behind(address: SocketAddr, request: Request<Body>) -> (SendRequest<Body>, impl Sized) {
    let (mut sender, _) = connect(address).await;
    let unread = sender.send_request(request).await.unwrap();
    (sender, unread)
}

/// Fails if other responses must wait for the slow client, which would then be disconnected.
#[tokio::test]
async fn a_slow_reader_of_a_value_as_large_as_the_budget_delays_nobody() {
    let source = Source::start().await;
    let cluster = start(&source).await;
    let node = &cluster.nodes[0];
    let (mut sender, _unread) = connect_behind(node.data, over_http("large")).await;
    for (key, bytes) in [("small", 8 << 10), ("medium", 200 << 10)] {
        let expected = "v".repeat(bytes);
        source.put(key, &expected);
        assert_eq!(value(node, key).await, expected);
        assert!(
            http(node.data, "GET", &format!("/v1/groups/users/keys/{key}"), "").await.ends_with(&expected)
        );
        let reply = format!("${bytes}\r\n{expected}\r\n");
        let mut redis = Client::connect(&cluster, 0).await;
        redis.call(&format!("GET {key}\r\nMGET {key}"), &format!("{reply}*1\r\n{reply}")).await;
    }
    // Small responses also pass it on its own connection.
    let small = sender.send_request(over_http("small")).await.unwrap();
    assert_eq!(small.into_body().collect().await.unwrap().to_bytes().len(), 8 << 10);
    assert!(outgoing_bytes(node).await >= LARGE as u64);
}

/// Fails if calls wait until their deadline in a queue that does not move.
#[tokio::test]
async fn a_call_that_cannot_be_answered_in_time_is_rejected_with_a_retry_delay() {
    let source = Source::start().await;
    let cluster = start(&source).await;
    let node = &cluster.nodes[0];
    let (mut sender, _unread) = connect_behind(node.data, over_http("large")).await;
    let _waiting = sender.send_request(over_http("large"));
    let with = |mut request: Request<Body>, name, timeout| {
        request.headers_mut().insert(name, HeaderValue::from_static(timeout));
        request
    };
    // Calls time out until the node has seen that the queue does not move.
    let rejected = loop {
        let response =
            sender.send_request(with(over_http("large"), "groupcache-timeout-ms", "100")).await.unwrap();
        if response.status() != StatusCode::GATEWAY_TIMEOUT {
            break response;
        }
    };
    assert_eq!(rejected.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(rejected.headers()["retry-after"], "1");
    let code = loop {
        let response = sender.send_request(with(over_grpc("large"), "grpc-timeout", "100m")).await.unwrap();
        match Code::from_bytes(response.headers()["grpc-status"].as_bytes()) {
            Code::DeadlineExceeded => {}
            code => break code,
        }
    };
    assert_eq!(code, Code::ResourceExhausted);
    assert!(metric(node, "groupcache_responses_shed_total").await >= 2);
}

/// Fails if the caller sees a failed call, after which it would load the key itself.
#[tokio::test]
async fn a_fetch_that_cannot_be_answered_in_time_has_the_outcome_overloaded() {
    let source = Source::start().await;
    let cluster = start(&source).await;
    let request = |deadline_ms| {
        let message = FetchRequest { deadline_ms, ..fetch("large") }.encode_to_vec();
        grpc_request("groupcache.cluster.v1.ClusterService/Fetch", &[message], false)
    };
    let (mut sender, _unread) = connect_behind(cluster.nodes[0].cluster, request(30_000)).await;
    while outgoing_bytes(&cluster.nodes[0]).await < LARGE as u64 {
        tokio::task::yield_now().await;
    }
    let _waiting = sender.send_request(request(30_000)).await.unwrap();
    loop {
        let body = sender.send_request(request(100)).await.unwrap().into_body();
        let mut rest = body.collect().await.unwrap().to_bytes();
        // Keepalives may come first, and a fetch that times out has no outcome.
        while let Some((&[_, ref length @ ..], _)) = rest.split_first_chunk::<5>() {
            let length = u32::from_be_bytes(*length) as usize;
            let message = rest.split_to(5 + length).split_off(5);
            match FetchResponse::decode(message).unwrap().outcome.unwrap() {
                fetch_response::Outcome::Pending(_) => {}
                fetch_response::Outcome::Overloaded(overloaded) => {
                    return assert_eq!(overloaded.retry_after_ms, 1_000);
                }
                _ => panic!("the fetch was neither rejected nor timed out"),
            }
        }
    }
}
