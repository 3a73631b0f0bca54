//! Guards against a Flush by mistake, at every port for clients.

use groupcache_proto::cache::FlushRequest;
use groupcache_ring::Version;
use tonic::Code;
use tonic_types::StatusExt;

use crate::redis::Client;
use crate::redis_commands::start_with;
use crate::support::{apply, client, http};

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
        let refused = http(data, "DELETE", &format!("/v1/groups/{group}/keys"), "").await;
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
    assert!(http(data, "DELETE", "/v1/groups/c/keys", "").await.starts_with("HTTP/1.1 204 "));

    cluster.configuration.settings = groups.replace("Forbidden", "Allowed");
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    redis.call("FLUSHALL", "+OK\r\n").await;
    redis.call("EXISTS a:k b:k c:k", ":0\r\n").await;
}

#[tokio::test]
async fn a_flush_with_tags_flushes_and_points_to_removal_by_tag() {
    let cluster = start_with(1, r#"{"groups": [{"name": "a", "loader": "None", "maxBytes": "8Mi"}]}"#).await;
    let mut redis = Client::connect(&cluster, 0).await;
    for header in ["surrogate-key: t\r\n", "cache-tag: t\r\n", ""] {
        redis.call("SET k 1", "+OK\r\n").await;
        let answer = http(cluster.nodes[0].data, "DELETE", "/v1/groups/a/keys", header).await;
        assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
        let warns =
            answer.lines().any(|line| line.starts_with("groupcache-warning:") && line.ends_with("/tags"));
        assert_eq!(warns, !header.is_empty(), "{answer}");
        redis.call("EXISTS k", ":0\r\n").await;
    }
}
