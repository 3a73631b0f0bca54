//! The content type of a stored value, at every way to write and read it.

use bytes::Bytes;
use groupcache_client::client::{Client, SetOptions};
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::stream_response::Answer;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{GetRequest, SetRequest, StreamRequest, UpdateRequest};
use tokio::time::Duration;
use tonic::Code;

use crate::redis_commands::start_key_value;
use crate::support::{Cluster, Source, client, get, http, http_put, send_raw, set, users};

/// The value of a header of a response.
pub(crate) fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    let head = response.split("\r\n\r\n").next()?;
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[tokio::test]
async fn a_stored_page_keeps_its_type_on_every_path_and_is_sandboxed() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    // Large values do not take the fast path.
    for (prefix, page) in [("small", "<script></script>".to_owned()), ("large", "<p>".repeat(10_000))] {
        let path = format!("/v1/groups/users/keys/{}", cluster.key_of(0, prefix));
        let html = "content-type: text/html; charset=utf-8\r\n";
        assert!(
            http_put(cluster.nodes[1].data, &path, html, page.as_bytes()).await.starts_with("HTTP/1.1 204 ")
        );
        for node in cluster.nodes.iter().map(|node| node.data) {
            // A request that keeps its connection open is answered without hyper.
            let plain =
                format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\nGET / HTTP/1.1\r\nconnection: close\r\n\r\n");
            for (status, response) in [
                (200, String::from_utf8(send_raw(node, plain.as_bytes()).await).unwrap()),
                (200, http(node, "GET", &path, "").await),
                (200, http(node, "HEAD", &path, "").await),
                (304, http(node, "GET", &path, "if-none-match: *\r\n").await),
            ] {
                assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response:.400}");
                let found =
                    ["content-type", "content-security-policy", "x-content-type-options", "cache-status"];
                let expected = ["text/html; charset=utf-8", "sandbox", "nosniff", "groupcache; hit"];
                assert_eq!(found.map(|name| header(&response, name)), expected.map(Some), "{response:.400}");
            }
        }
    }
}

#[tokio::test]
async fn every_write_over_http_replaces_the_type() {
    let cluster = start_key_value(1).await;
    let node = cluster.nodes[0].data;
    let path = "/v1/groups/sessions/keys/k";
    for (headers, served) in [
        ("content-type: application/json\r\n", "application/json"),
        ("content-type: application/x-www-form-urlencoded\r\n", "application/octet-stream"),
        ("content-type: image/svg+xml\r\nif-match: *\r\n", "image/svg+xml"),
        ("if-match: *\r\n", "application/octet-stream"),
        ("content-type: text/plain\r\n", "text/plain"),
    ] {
        assert!(http_put(node, path, headers, b"1").await.starts_with("HTTP/1.1 204 "), "{headers}");
        assert_eq!(header(&http(node, "GET", path, "").await, "content-type"), Some(served), "{headers}");
    }
    http(node, "POST", path, "groupcache-operation: expire\r\ngroupcache-ttl-ms: 600000\r\n").await;
    for (invalid, cause) in [("t".repeat(256), "1 to 255 bytes"), ("text/käse".to_owned(), "printable ASCII")]
    {
        let refused = http_put(node, path, &format!("content-type: {invalid}\r\n"), b"2").await;
        assert!(refused.starts_with("HTTP/1.1 400 ") && refused.contains(cause), "{refused}");
    }
    assert_eq!(header(&http(node, "GET", path, "").await, "content-type"), Some("text/plain"));
}

#[tokio::test]
async fn grpc_callers_set_and_get_the_type_as_a_field() {
    let cluster = start_key_value(1).await;
    let mut grpc = client(&cluster.nodes[0]).await;
    let typed =
        |text: &str| SetRequest { group: "sessions".into(), content_type: text.into(), ..set("k", "v") };
    let read = GetRequest { group: "sessions".into(), ..get("k") };
    grpc.set(typed("text/csv")).await.unwrap();
    assert_eq!(grpc.set(typed("a\r\nset-cookie: b")).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(grpc.get(read.clone()).await.unwrap().get_ref().content_type, "text/csv");

    let mut answers = Vec::new();
    for call in [Call::Set(typed("text/css")), Call::Get(read.clone())] {
        let calls = tokio_stream::once(StreamRequest { id: 1, deadline_ms: 0, call: Some(call) });
        answers.push(grpc.stream(calls).await.unwrap().into_inner().message().await.unwrap().unwrap().answer);
    }
    assert!(matches!(&answers[1], Some(Answer::Get(got)) if got.content_type == "text/css"), "{answers:?}");

    let update = |action| UpdateRequest {
        group: "sessions".into(),
        key: "k".into(),
        action: Some(action),
        content_type: "font/ttf".into(),
        ..UpdateRequest::default()
    };
    grpc.update(update(Action::Set("w".into()))).await.unwrap();
    assert_eq!(grpc.update(update(Action::Add(1))).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(grpc.get(read).await.unwrap().get_ref().content_type, "font/ttf");
}

#[tokio::test]
async fn the_rust_client_gets_the_type_of_each_key_also_from_its_near_cache() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let builder = || Client::builder().deadline(Duration::from_secs(25));
    let types = [("a", "text/html"), ("b", ""), ("c", "application/json"), ("d", "text/html"), ("e", "")];
    for builder in [builder(), builder().near_cache(1 << 20, Duration::from_secs(60))] {
        let client = builder.connect(&cluster.nodes[0].data.to_string()).await.unwrap();
        for (key, content_type) in types {
            client
                .set_with_content_type("users", key, "v", content_type, SetOptions::default())
                .await
                .unwrap();
        }
        let many = client.lookup_many("users", types.map(|(key, _)| Bytes::from(key)).into()).await.unwrap();
        for ((key, content_type), found) in types.into_iter().zip(many) {
            let expected = Some(content_type).filter(|text| !text.is_empty());
            assert_eq!(found.unwrap().content_type.as_deref(), expected, "{key}");
            assert_eq!(client.lookup("users", key).await.unwrap().content_type.as_deref(), expected, "{key}");
        }
    }
}
