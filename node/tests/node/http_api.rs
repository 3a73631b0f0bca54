//! The HTTP API: the response to each kind of request, and keys with special characters in the path.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::edit_settings::EditSettings;
use crate::redis_commands::start_key_value;
use crate::support::{Cluster, Source, http, http_put, users, value};

#[tokio::test]
async fn each_invalid_request_gets_its_problem_type() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let address = cluster.nodes[0].data;
    let long = format!("/v1/groups/users/keys/{}", "x".repeat(2048));
    for (method, path, status, kind) in [
        ("GET", "/v1/groups/users/keys/", 400, "bad-key"),
        ("GET", long.as_str(), 400, "bad-key"),
        ("GET", "/v1/groups/nope/keys/k", 400, "unknown-group"),
        ("GET", "/v1/groups/a%20b/keys/k", 400, "bad-request"),
        ("GET", "/v1/groups/users", 400, "bad-request"),
        ("GET", "/v1/groups/users/keys/k?x=1", 400, "bad-request"),
        ("GET", "/v1/groups/users/keys/100%", 400, "bad-request"),
        ("GET", "/v1/groups/users/keys/none", 404, "no-such-key"),
        ("GET", "/v1/groups/users/keys/fail", 502, "loader-failed"),
        ("DELETE", "/v1/groups/nope/keys/k", 400, "unknown-group"),
        ("DELETE", "/v1/groups/nope/all-keys", 400, "unknown-group"),
        ("PUT", "/v1/groups/nope/keys/k", 400, "unknown-group"),
        ("PUT", "/v1/groups/users/keys/", 400, "bad-key"),
        ("GET", "/v1/groups/users/keys", 400, "bad-request"),
        ("GET", "/v1/groups/users/all-keys", 405, "method"),
        ("PUT", "/v1/groups/users/all-keys", 405, "method"),
        ("PATCH", "/v1/groups/users/keys/k", 405, "method"),
        ("GET", "/elsewhere", 404, "path"),
    ] {
        let answer = http(address, method, path, "").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{method} {path}: {answer}");
        assert!(answer.contains("content-type: application/problem+json"), "{method} {path}: {answer}");
        assert!(
            answer.contains(&format!("\"https://groupcache.dev/problems/{kind}\"")),
            "{method} {path}: {answer}"
        );
    }
    let answer = http(address, "PATCH", "/v1/groups/users/keys/k", "content-length: 0\r\n").await;
    assert!(answer.contains("allow: GET, HEAD, PUT, DELETE, POST\r\n"), "{answer}");
    let answer = http(address, "HEAD", "/v1/groups/users/all-keys", "").await;
    assert!(answer.contains("allow: DELETE\r\n"), "{answer}");
    let answer = http(address, "GET", "/v1/groups/users/all-keys", "").await;
    assert!(answer.contains("DELETE removes all that match"), "{answer}");
    for invalid in ["soon", "-1", "+5", "1.5", "", "99999999999999999999999"] {
        let header = format!("groupcache-timeout-ms: {invalid}\r\n");
        let answer = http(address, "GET", "/v1/groups/users/keys/k", &header).await;
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("/bad-request"), "{answer}");
        assert!(answer.contains("integer number of milliseconds"), "{answer}");
        for header in ["groupcache-ttl-ms", "groupcache-source-version"] {
            let answer =
                http_put(address, "/v1/groups/users/keys/k", &format!("{header}: {invalid}\r\n"), b"v").await;
            assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains(header), "{answer}");
        }
    }
    for (header, status) in [
        ("content-encoding: gzip", 415),
        ("content-encoding: identity", 204),
        ("content-range: bytes 0-0/2", 400),
        ("if-match: *", 400),
        ("if-none-match: *", 400),
    ] {
        let answer = http_put(address, "/v1/groups/users/keys/other", &format!("{header}\r\n"), b"v").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{header}: {answer}");
    }
    let answer = http(address, "GET", "/v1/groups/users/keys/slow", "groupcache-timeout-ms: 100\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 504 "), "{answer}");
}

#[tokio::test]
async fn a_load_that_exceeds_the_concurrency_gets_retry_after() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_loader("concurrency.maxInFlightPerNode", 1);
    configuration.set_loader("concurrency.queueTimeoutMilliseconds", 20);
    let cluster = Cluster::start(1, configuration).await;
    let address = cluster.nodes[0].data;
    let first = tokio::spawn(async move { http(address, "GET", "/v1/groups/users/keys/slow-1", "").await });
    source.wait_for_slow_loads(1).await;
    let answer = http(address, "GET", "/v1/groups/users/keys/slow-2", "").await;
    assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("retry-after: 1"), "{answer}");
    source.release_slow_loads(1);
    assert!(first.await.unwrap().starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn keys_with_special_characters_are_not_changed() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let address = cluster.nodes[0].data;
    for (path, key) in [
        (".", "."),
        ("..", ".."),
        ("../../x", "../../x"),
        ("%2F", "/"),
        ("//a//", "//a//"),
        ("a+b", "a+b"),
        ("a%2Bb%20c", "a+b c"),
        ("%2e%2E", ".."),
        ("%C3%BC", "ü"),
        ("keys/keys/", "keys/keys/"),
    ] {
        let answer = http(address, "GET", &format!("/v1/groups/users/keys/{path}"), "").await;
        let body = answer.split_once("\r\n\r\n").unwrap().1;
        assert_eq!(body, key, "{path}: {answer}");
    }
}

#[tokio::test]
async fn responses_have_the_headers_for_conditional_requests() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let a = cluster.nodes[0].data;
    let b = cluster.nodes[1].data;
    let path = "/v1/groups/users/keys/page";
    source.put("page", "one");
    let answer = http(a, "GET", path, "").await;
    for header in
        ["age: 0", "cache-control: no-cache", "content-type: application/octet-stream", "content-length: 3"]
    {
        assert!(answer.contains(header), "{header}: {answer}");
    }
    let tag = answer.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap().to_owned();
    let again = http(b, "GET", path, &format!("if-none-match: {tag}\r\n")).await;
    assert!(again.starts_with("HTTP/1.1 304 "), "{again}");
    let head = http(a, "HEAD", path, "").await;
    assert!(head.contains("content-length: 3") && head.ends_with("\r\n\r\n"), "{head}");
    // A 304 has no body, and must not state the length of the value instead.
    for method in ["GET", "HEAD"] {
        let unchanged = http(a, method, path, &format!("if-none-match: {tag}\r\n")).await;
        assert!(
            unchanged.starts_with("HTTP/1.1 304 ") && !unchanged.contains("content-length"),
            "{method}: {unchanged}"
        );
    }

    source.put("page", "two");
    assert!(http(b, "DELETE", path, "").await.starts_with("HTTP/1.1 204 "));
    for node in [a, b] {
        let answer = http(node, "GET", path, &format!("if-none-match: {tag}\r\n")).await;
        assert!(answer.ends_with("two"), "{answer}");
    }
}

#[tokio::test]
async fn a_value_over_the_limit_is_rejected_with_or_without_a_content_length() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_group("maxValueBytes", 1000);
    let cluster = Cluster::start(1, configuration).await;
    let address = cluster.nodes[0].data;
    let path = "/v1/groups/users/keys/k";
    assert!(http_put(address, path, "", &[b'x'; 1000]).await.starts_with("HTTP/1.1 204 "));
    // Much larger than a socket's buffer. If the node did not read the rest, the client would see a broken connection.
    for value in [vec![b'x'; 1001], vec![b'x'; 6 << 20]] {
        let answer = http_put(address, path, "", &value).await;
        assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
        assert!(answer.contains("/value-too-large") && answer.contains("1000 bytes"), "{answer}");
    }
    let chunk = format!("1f4\r\n{}\r\n", "x".repeat(500));
    let chunked = "transfer-encoding: chunked\r\nconnection: close\r\nhost: x\r\n\r\n";
    for (chunks, status) in [(2, 204), (3, 413), (4000, 413)] {
        let request = format!("PUT {path} HTTP/1.1\r\n{chunked}{}0\r\n\r\n", chunk.repeat(chunks));
        let answer = crate::support::send_raw(address, request.as_bytes()).await;
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{chunks}: {answer}");
    }
    assert_eq!(value(&cluster.nodes[0], "k").await.len(), 1000);
}

/// Fails if the node reads a body before it has checked the headers.
#[tokio::test]
async fn a_client_that_expects_100_continue_gets_it_or_an_error() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let send_head = async |group: &str, length: usize| {
        let mut stream = TcpStream::connect(cluster.nodes[0].data).await.unwrap();
        let head = format!(
            "PUT /v1/groups/{group}/keys/k HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: {length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.unwrap();
        (String::from_utf8_lossy(&status).into_owned(), stream)
    };
    assert_eq!(send_head("users", 2 << 20).await.0, "HTTP/1.1 413");
    assert_eq!(send_head("nope", 5).await.0, "HTTP/1.1 400");
    let (status, mut stream) = send_head("users", 5).await;
    assert_eq!(status, "HTTP/1.1 100");
    stream.write_all(b"hello").await.unwrap();
    let mut answer = vec![0; 64];
    let mut read = stream.read(&mut answer).await.unwrap();
    while !String::from_utf8_lossy(&answer[..read]).contains("HTTP/1.1 204") {
        read += stream.read(&mut answer[read..]).await.unwrap();
    }
    assert_eq!(value(&cluster.nodes[0], "k").await, "hello");
}

/// Catches: a condition that is not checked atomically with the write, so that two callers succeed.
#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_write_is_applied_only_if_the_current_value_matches() {
    let cluster = start_key_value(2).await;
    let nodes = [cluster.nodes[0].data, cluster.nodes[1].data];
    let path = "/v1/groups/sessions/keys/k";
    let puts = (0..20).map(|n| async move {
        let answer = http_put(nodes[n % 2], path, "if-none-match: *\r\n", n.to_string().as_bytes()).await;
        (answer[9..12].to_owned(), n)
    });
    let (made, refused): (Vec<_>, Vec<_>) =
        futures::future::join_all(puts).await.into_iter().partition(|(status, _)| status == "204");
    assert_eq!(made.len(), 1, "{made:?}");
    assert!(refused.iter().all(|(status, _)| status == "412"), "{refused:?}");
    let answer = http(nodes[1], "GET", path, "").await;
    assert!(answer.ends_with(&format!("\r\n\r\n{}", made[0].1)), "{answer}");
    let tag = answer.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap().to_owned();
    let condition = format!("if-match: {tag}\r\n");
    for status in ["204", "412"] {
        let answer = http_put(nodes[0], path, &condition, b"new").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
    }
    for (condition, status) in [(&*condition, "412"), ("if-match: *\r\n", "204"), ("if-match: *\r\n", "412")]
    {
        let answer = http(nodes[1], "DELETE", path, condition).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
    }
    let both = format!("{condition}groupcache-source-version: 1\r\n");
    let answer = http(nodes[1], "DELETE", path, &both).await;
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
}
