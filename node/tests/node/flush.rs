//! Guards against a Flush by mistake, at every port for clients.

use groupcache_proto::cache::FlushRequest;
use groupcache_ring::Version;
use tonic::Code;
use tonic_types::StatusExt;

use crate::redis::Client;
use crate::redis_commands::start_with;
use crate::support::{apply, client, http, http_put};

#[tokio::test]
async fn no_port_flushes_a_group_that_forbids_it() {
    let groups = r#"{"groups": [
        {"name": "a", "loader": "None", "maxBytes": "8Mi"},
        {"name": "b", "aliases": ["kept"], "loader": "None", "maxBytes": "8Mi", "flush": "Forbidden"},
        {"name": "c", "loader": "None", "maxBytes": "8Mi", "flush": "Allowed"}]}"#;
    let mut cluster = start_with(1, groups).await;
    let data = cluster.nodes[0].data;
    let mut redis = Client::connect(&cluster, 0).await;
    redis.call("MSET a:k 1 b:k 1 c:k 1 b:other 1", "+OK\r\n").await;

    for group in ["b", "kept"] {
        let refused = http(data, "DELETE", &format!("/v1/groups/{group}/all-keys"), "").await;
        assert!(refused.starts_with("HTTP/1.1 403 ") && refused.contains("/flush-forbidden"), "{refused}");
        let request = FlushRequest { group: group.into(), attempt: None };
        let refused = client(&cluster.nodes[0]).await.flush(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        assert_eq!(refused.get_details_error_info().unwrap().reason, "FLUSH_FORBIDDEN");
    }
    for command in ["FLUSHDB", "FLUSHALL ASYNC"] {
        redis.call(command, "-NOPERM the group b has flush: Forbidden").await;
        redis.read_line().await;
    }
    redis.call("EXISTS a:k b:k c:k", ":3\r\n").await;
    redis.call("DEL b:other", ":1\r\n").await;
    assert!(http(data, "DELETE", "/v1/groups/c/all-keys", "").await.starts_with("HTTP/1.1 204 "));

    cluster.configuration.settings = groups.replace("Forbidden", "Allowed");
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    redis.call("FLUSHALL", "+OK\r\n").await;
    redis.call("EXISTS a:k b:k c:k", ":0\r\n").await;
}

/// Catches: a removal that empties a group because its key, tag or prefix is empty, and the path was cleaned.
#[tokio::test]
async fn only_a_flush_without_tags_empties_a_group() {
    let groups = r#"{"groups": [
        {"name": "stored", "loader": "None", "maxBytes": "8Mi"},
        {"name": "loaded", "loader": "Caller", "maxBytes": "8Mi"}]}"#;
    let cluster = start_with(1, groups).await;
    let data = cluster.nodes[0].data;
    for group in ["/v1/groups/stored", "/v1/groups/loaded"] {
        let key = format!("{group}/keys/k");
        let answer = http_put(data, &key, "", b"v").await;
        assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
        for (path, header, advice) in [
            ("/keys", "", "DELETE /v1/groups/{group}/all-keys"),
            ("/keys", "surrogate-key: t\r\n", "DELETE /v1/groups/{group}/all-keys"),
            ("/keys/", "", "/bad-key"),
            ("", "", "invalid path"),
            ("/", "", "invalid path"),
            ("/tags", "", "name a tag"),
            ("/tags", "surrogate-key: \r\n", "name a tag"),
            ("/tags/", "", "/bad-request"),
            ("/prefixes", "", "/bad-request"),
            ("/prefixes/", "", "/bad-request"),
            ("/all-keys/k", "", "invalid path"),
            ("/all-keys", "surrogate-key: t\r\n", "DELETE /v1/groups/{group}/tags"),
            ("/all-keys", "cache-tag: t\r\n", "DELETE /v1/groups/{group}/tags"),
        ] {
            let refused = http(data, "DELETE", &format!("{group}{path}"), header).await;
            assert!(refused.starts_with("HTTP/1.1 400 ") && refused.contains(advice), "{path}: {refused}");
        }
        let kept = http(data, "GET", &key, "").await;
        assert!(kept.starts_with("HTTP/1.1 200 "), "{kept}");

        let flushed = http(data, "DELETE", &format!("{group}/all-keys"), "").await;
        assert!(flushed.starts_with("HTTP/1.1 204 "), "{flushed}");
        let gone = http(data, "GET", &key, "").await;
        assert!(gone.starts_with("HTTP/1.1 404 "), "{gone}");
    }
}
