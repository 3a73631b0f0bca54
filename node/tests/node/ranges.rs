//! Range requests, and the dates and ages of an HTTP source.

use axum::Router;
use groupcache_control::configuration::to_wire;
use http::Uri;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::content_types::header;
use crate::support::{Cluster, http};

const MODIFIED: &str = "Wed, 01 Jan 2020 00:00:00 GMT";

/// A source that repeats the ten digits as often as the key says.
async fn start(nodes: usize) -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let answer = async |uri: Uri| {
        let headers = [("etag", "\"1\""), ("last-modified", MODIFIED), ("age", "500")];
        (headers, "0123456789".repeat(uri.path()[1..].parse().unwrap()))
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    let settings = json!({
        "groups": [{"name": "users", "maxBytes": "16Mi", "ttlSeconds": 3600}],
        "loaders": [{"name": "files", "http": {"url": url}, "timeoutMilliseconds": 20_000}],
    });
    Cluster::start(nodes, to_wire(&serde_json::from_value(settings).unwrap())).await
}

/// Gets a key twice on one connection. Only the first request, which keeps it open, can bypass hyper.
async fn get_twice(cluster: &Cluster, node: usize, key: usize, headers: &str) -> [String; 2] {
    let mut stream = TcpStream::connect(cluster.nodes[node].data).await.unwrap();
    let head = format!("GET /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: cache\r\n{headers}\r\n");
    stream.write_all(format!("{head}\r\n{head}connection: close\r\n\r\n").as_bytes()).await.unwrap();
    let mut first = String::new();
    stream.read_to_string(&mut first).await.unwrap();
    let second = first.split_off(first.rfind("HTTP/1.1 ").unwrap());
    [first, second]
}

#[tokio::test]
async fn one_range_of_a_value_is_returned_unless_the_value_has_changed() {
    let cluster = start(1).await;
    for key in [1, 1000] {
        let whole = "0123456789".repeat(key);
        let total = whole.len();
        let path = format!("/v1/groups/users/keys/{key}");
        let head = http(cluster.nodes[0].data, "HEAD", &path, "range: bytes=2-4\r\n").await;
        assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
        let etag = header(&head, "etag").unwrap();
        let end = format!("{}-{}", total - 2, total - 1);
        for (asked, status, range, body) in [
            ("2-4", "206", Some("2-4"), "234"),
            ("-2", "206", Some(&end), "89"),
            (&format!("{}-99999", total - 2), "206", Some(&end), "89"),
            (&format!("{total}-"), "416", Some("*"), ""),
            ("-0", "416", Some("*"), ""),
            ("4-2", "200", None, &whole),
            ("0-99999999999999999999999", "200", None, &whole),
            ("0-1,4-5", "200", None, &whole),
            (&format!("2-4\r\nif-range: {etag}"), "206", Some("2-4"), "234"),
            (&format!("2-4\r\nif-range: W/{etag}"), "200", None, &whole),
            ("2-4\r\nif-range: \"other\"", "200", None, &whole),
            (&format!("2-4\r\nif-none-match: {etag}"), "304", None, ""),
        ] {
            let range = range.map(|range| format!("bytes {range}/{total}"));
            for response in get_twice(&cluster, 0, key, &format!("range: bytes={asked}")).await {
                assert_eq!(
                    (&response[9..12], header(&response, "content-range")),
                    (status, range.as_deref()),
                    "{asked}"
                );
                assert_eq!(response.split_once("\r\n\r\n").unwrap().1, body, "{asked}");
            }
        }
    }
}

#[tokio::test]
async fn every_node_compares_if_modified_since_with_the_date_of_the_source() {
    let cluster = start(2).await;
    for (since, status) in [
        ("Tue, 31 Dec 2019 23:59:59 GMT", "200"),
        (MODIFIED, "304"),
        ("Thu, 02 Jan 2020 00:00:00 GMT", "304"),
        ("yesterday", "200"),
        (&format!("{MODIFIED}\r\nif-none-match: \"other\""), "200"),
    ] {
        for node in 0..2 {
            for response in get_twice(&cluster, node, 1, &format!("if-modified-since: {since}")).await {
                assert_eq!(
                    (&response[9..12], header(&response, "last-modified")),
                    (status, Some(MODIFIED)),
                    "{since}"
                );
            }
        }
    }
}

#[tokio::test]
async fn the_age_at_the_owner_includes_that_of_the_source() {
    for response in get_twice(&start(1).await, 0, 1, "accept: */*").await {
        let age: u64 = header(&response, "age").unwrap().parse().unwrap();
        assert!((500..600).contains(&age), "{response}");
    }
}
