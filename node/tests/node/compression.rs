//! gRPC clients that compress their messages.

use std::convert::Infallible;
use std::io::Write;

use axum::body::Body;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{StreamExt, stream};
use groupcache_memory::budget::GroupId;
use groupcache_proto::cache::{StreamRequest, stream_request::Call};
use prost::Message;
use tonic::Code;

use crate::grpc_calls::{every_call, framed, send};
use crate::support::{Cluster, Source, metric, set, users, value};
use crate::unread::start_with_memory;

const GZIP: (&str, &str) = ("grpc-encoding", "gzip");
const SET: &str = "/groupcache.v1.CacheService/Set";
const HEALTH: &str = "/grpc.health.v1.Health/Check";

fn compressed(message: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(message).unwrap();
    framed(true, &encoder.finish().unwrap())
}

#[tokio::test]
async fn every_call_has_the_same_result_with_gzip() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let data = cluster.nodes[0].data;
    for call in every_call("users", "k") {
        let plain = send(data, &call.path, ("grpc-encoding", "identity"), framed(false, &call.message)).await;
        let with_gzip = send(data, &call.path, GZIP, compressed(&call.message)).await;
        assert_eq!(with_gzip.code, plain.code, "{call:?}: {with_gzip:?}");
    }
    assert_eq!(send(data, HEALTH, GZIP, compressed(b"")).await.code, Code::Ok);
}

#[tokio::test]
async fn a_stream_may_mix_compressed_and_plain_messages_in_any_frames() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    for frame_bytes in [3, 1 << 20] {
        let long = frame_bytes.to_string().repeat(100_000);
        let message = |key, value: &str| {
            StreamRequest { id: 1, deadline_ms: 0, call: Some(Call::Set(set(key, value.to_owned()))) }
                .encode_to_vec()
        };
        let bytes = [
            compressed(&message("a", &long)),
            framed(false, &message("b", "2")),
            compressed(&message("c", "3")),
        ];
        let frames: Vec<_> =
            bytes.concat().chunks(frame_bytes).map(<[u8]>::to_vec).map(Ok::<_, Infallible>).collect();
        let body = Body::from_stream(stream::iter(frames));
        let received = send(node.data, "/groupcache.v1.CacheService/Stream", GZIP, body).await;
        assert_eq!((received.code, received.messages.len()), (Code::Ok, 3));
        assert_eq!(
            [value(node, "a").await, value(node, "b").await, value(node, "c").await],
            [&long, "2", "3"]
        );
    }
}

#[tokio::test]
async fn invalid_and_oversized_messages_are_rejected_with_their_cause() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let data = cluster.nodes[0].data;
    let large = compressed(&vec![0; 1 << 20]);
    for (path, body, code, cause) in [
        (HEALTH, large.clone(), Code::OutOfRange, "decompression"),
        ("/groupcache.v1.CacheService/Batch", large.clone(), Code::OutOfRange, "decompression"),
        (SET, framed(true, b"this is plain text"), Code::Internal, "gzip"),
        (SET, framed(true, &large[5..100]), Code::Internal, "gzip"),
        (SET, large[..100].to_vec(), Code::Internal, "within"),
    ] {
        let received = send(data, path, GZIP, body).await;
        assert_eq!(received.code, code, "{received:?}");
        assert!(received.headers["grpc-message"].to_str().unwrap().contains(cause), "{received:?}");
    }
    let received = send(data, SET, ("grpc-encoding", "snappy"), framed(true, b"")).await;
    assert_eq!(received.code, Code::Unimplemented);
    assert_eq!(received.headers["grpc-accept-encoding"], "gzip,identity");
}

#[tokio::test]
async fn a_message_needs_memory_while_it_arrives_and_while_it_is_decompressed() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 32 << 20).await;
    let node = &cluster.nodes[0];
    let beginning = framed(true, &vec![0; 8 << 20])[..100].to_vec();
    let body = Body::from_stream(stream::iter([Ok::<_, Infallible>(beginning)]).chain(stream::pending()));
    let incomplete = tokio::spawn(send(node.data, SET, GZIP, body));
    while metric(node, "groupcache_incoming_bytes").await < 7 << 20 {
        tokio::task::yield_now().await;
    }
    // The incomplete message overdraws the working memory, and other values take what it leaves.
    let fetches = &node.groups().memory().fetches;
    let _rest: Vec<_> = (0..).map_while(|group| fetches.try_reserve(GroupId(group), 64 << 10)).collect();
    // This one waits for memory while it is decompressed, so the other one loses its own.
    let message = compressed(&set("k", vec![0; 500_000]).encode_to_vec());
    assert_eq!(send(node.data, SET, GZIP, message).await.code, Code::Ok);
    assert_eq!(incomplete.await.unwrap().code, Code::ResourceExhausted);
}
