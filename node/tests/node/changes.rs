//! Set, Remove and Flush at any node: they reach every node, or fail and name the nodes that they did not reach.

use std::time::Duration;

use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::{FlushRequest, RemoveManyRequest, RemoveRequest, SetRequest, StreamRequest};
use groupcache_ring::{Member, Version};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tonic::{Code, Request};

use crate::edit_settings::EditSettings;
use crate::support::{
    Cluster, Source, apply, client, config, failed_nodes, get, http, http_put, metric, remove, set, snapshot,
    users, value, wait_until_serving,
};
use crate::virtual_time;

fn flush() -> FlushRequest {
    FlushRequest { group: "users".into(), attempt: None }
}

#[tokio::test]
async fn a_value_that_is_set_at_one_node_is_read_at_every_node() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    for owner in 0..3 {
        for over_http in [false, true] {
            let key = cluster.key_of(owner, if over_http { "http" } else { "grpc" });
            let path = format!("/v1/groups/users/keys/{key}");
            for node in &cluster.nodes {
                assert_eq!(value(node, &key).await, key);
            }
            let loads = source.loads_of(&key);
            if over_http {
                let answer =
                    http_put(cluster.nodes[0].data, &path, "groupcache-source-version: 9\r\n", b"new").await;
                assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
            } else {
                let versioned = SetRequest { source_version: Some(9), ..set(&key, "new") };
                client(&cluster.nodes[0]).await.set(versioned).await.unwrap();
            }
            for node in &cluster.nodes {
                assert_eq!(value(node, &key).await, "new");
            }
            assert_eq!(source.loads_of(&key), loads, "a Set needs no load");
            let answer = client(&cluster.nodes[1]).await.get(get(key.clone())).await.unwrap().into_inner();
            assert_eq!((answer.source_version, answer.ttl_remaining_ms), (Some(9), None));

            // The source still has the old value, which is loaded again after a Remove.
            if over_http {
                let answer = http(cluster.nodes[1].data, "DELETE", &path, "").await;
                assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
            } else {
                client(&cluster.nodes[1]).await.remove(remove(&key)).await.unwrap();
            }
            for node in &cluster.nodes {
                assert_eq!(value(node, &key).await, key);
            }
        }
    }
    assert_eq!(metric(&cluster.nodes[0], "groupcache_sets_total{group=\"users\",outcome=\"ok\"}").await, 6);
}

#[tokio::test]
async fn a_value_that_is_set_with_a_ttl_expires() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    let mut client = client(node).await;
    client.set(SetRequest { ttl_ms: Some(60_000), ..set("k", "short") }).await.unwrap();
    let answer = client.get(get("k")).await.unwrap().into_inner();
    assert!(answer.ttl_remaining_ms.is_some_and(|ms| ms > 50_000 && ms <= 60_000), "{answer:?}");
    let answer = http_put(node.data, "/v1/groups/users/keys/k", "groupcache-ttl-ms: 1\r\n", b"shorter").await;
    assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
    while value(node, "k").await != "k" {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn flush_and_remove_many_reach_every_node() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let keys: Vec<String> = (0..3).map(|owner| cluster.key_of(owner, "key")).collect();
    for round in 0..3 {
        for key in &keys {
            source.put(key, &format!("value-{round}"));
        }
        let node = &cluster.nodes[round];
        match round {
            0 => drop(client(node).await.flush(flush()).await.unwrap()),
            1 => {
                let answer = http(node.data, "DELETE", "/v1/groups/users/all-keys", "").await;
                assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
            }
            _ => {
                let keys = keys.iter().cloned().map(Into::into).collect();
                let many = RemoveManyRequest { group: "users".into(), keys, attempt: None };
                client(node).await.remove_many(many).await.unwrap();
            }
        }
        for node in &cluster.nodes {
            for key in &keys {
                assert_eq!(value(node, key).await, format!("value-{round}"));
            }
        }
    }
    for node in &cluster.nodes {
        assert_eq!(metric(node, "groupcache_flushes_total{group=\"users\"}").await, 2);
    }
}

#[tokio::test]
async fn a_set_over_the_limit_is_rejected_and_changes_nothing() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = client(&cluster.nodes[0]).await;
    client.set(set("k", "old")).await.unwrap();
    for (bytes, limit) in [((1 << 20) + 1, "1048576 bytes"), (9 << 20, "8388608 bytes")] {
        let status = client.set(set("k", vec![b'x'; bytes])).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
        assert!(status.message().contains(limit), "{status:?}");
    }
    assert_eq!(value(&cluster.nodes[0], "k").await, "old");
}

#[tokio::test]
async fn without_enough_voters_every_write_fails_and_names_the_unreachable_nodes() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    cluster.nodes.remove(2).kill().await;
    cluster.nodes.remove(1).kill().await;
    let mut client = client(&cluster.nodes[0]).await;
    for status in [
        client.remove(remove("k")).await.unwrap_err(),
        client.set(set("k", "v")).await.unwrap_err(),
        client.flush(flush()).await.unwrap_err(),
    ] {
        assert_eq!(status.code(), Code::Unavailable, "{status:?}");
        assert_eq!(failed_nodes(&status), ["b", "c"], "{status:?}");
    }
    let address = cluster.nodes[0].data;
    for answer in [
        http(address, "DELETE", "/v1/groups/users/keys/k", "").await,
        http(address, "DELETE", "/v1/groups/users/all-keys", "").await,
        http_put(address, "/v1/groups/users/keys/k", "", b"v").await,
    ] {
        assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("/partial"), "{answer}");
        assert!(answer.contains("b: ") && answer.contains("c: "), "{answer}");
    }
}

#[tokio::test]
async fn with_one_dead_node_a_write_succeeds_if_its_deadline_is_long_enough() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    let key = cluster.key_of(0, "key");
    cluster.nodes.remove(1).kill().await;
    let address = cluster.nodes[0].data;
    let path = format!("/v1/groups/users/keys/{key}");
    // Longer than one round of purges, but shorter than the dead node's read lease may still last.
    let answer = http(address, "DELETE", &path, "groupcache-timeout-ms: 1500\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("/partial"), "{answer}");
    assert!(answer.contains("b: ") && !answer.contains("a: "), "{answer}");
    source.put(&key, "new");
    let mut client = client(&cluster.nodes[0]).await;
    client.remove(remove(&key)).await.unwrap();
    for node in &cluster.nodes {
        assert_eq!(value(node, &key).await, "new");
    }
    // The failed Remove is repeated, and would invalidate the next value.
    while metric(&cluster.nodes[0], "groupcache_removes_repeated_total{group=\"users\"}").await == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Only the first write waits for the dead node.
    client.set(set(&key, "set")).await.unwrap();
    for node in &cluster.nodes {
        assert_eq!(value(node, &key).await, "set");
    }
    let fenced = metric(&cluster.nodes[0], "groupcache_removes_barred_total{group=\"users\"}").await;
    assert_eq!(fenced, 3, "the repeated Remove, the second one and the Set");
}

/// Starts a member that only answers the handshake. The channel returns all bytes that each connection has received.
async fn recording_peer() -> (String, tokio::sync::mpsc::UnboundedReceiver<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, received) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let sender = sender.clone();
            tokio::spawn(async move {
                let mut hello = [0; 24];
                stream.read_exact(&mut hello).await.unwrap();
                stream.write_all(&hello).await.unwrap();
                let mut all = Vec::new();
                while stream.read_buf(&mut all).await.is_ok_and(|read| read > 0) {
                    sender.send(all.clone()).ok();
                }
            });
        }
    });
    (address, received)
}

/// Fails if one of the APIs accepts the version but does not send it to other nodes.
#[tokio::test]
async fn every_api_sends_the_source_version_to_the_other_nodes() {
    virtual_time::start();
    let source = Source::start().await;
    let (address, mut received) = recording_peer().await;
    let node = virtual_time::node(config("a")).await;
    let members = vec![Member::active("a", node.cluster.to_string()), Member::active("b", address)];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    wait_until_serving(&node).await;
    // Large numbers, which the test can find among other bytes.
    let version = |api: u64| 0x00DE_ADBE_EFCA_FE00 + api;
    let encoded_version = |api: u64| {
        let mut bytes = Vec::new();
        prost::encoding::encode_varint(version(api), &mut bytes);
        bytes
    };
    let mut client = client(&node).await;
    let short_timeout = Duration::from_millis(300);
    let remove_with_version =
        move |api: u64| RemoveRequest { source_version: Some(version(api)), ..remove("k") };
    let mut over_grpc = Request::new(remove_with_version(1));
    over_grpc.set_timeout(short_timeout);
    let mut set_over_grpc = Request::new(SetRequest { source_version: Some(version(2)), ..set("k", "v") });
    set_over_grpc.set_timeout(short_timeout);
    let header =
        |api: u64| format!("groupcache-source-version: {}\r\ngroupcache-timeout-ms: 300\r\n", version(api));
    let path = "/v1/groups/users/keys/k";
    let streamed =
        StreamRequest { id: 1, deadline_ms: 300, call: Some(Call::Remove(remove_with_version(5))) };
    client.remove(over_grpc).await.unwrap_err();
    client.set(set_over_grpc).await.unwrap_err();
    assert!(http(node.data, "DELETE", path, &header(3)).await.contains("/partial"));
    assert!(http_put(node.data, path, &header(4), b"v").await.contains("/partial"));
    let mut answers = client.stream(tokio_stream::once(streamed)).await.unwrap().into_inner();
    answers.message().await.unwrap().unwrap();
    let mut missing: Vec<u64> = (1..=5).collect();
    while !missing.is_empty() {
        let all = tokio::time::timeout(Duration::from_secs(10), received.recv()).await;
        let all = all.unwrap_or_else(|_| panic!("no message with the versions {missing:?}")).unwrap();
        missing.retain(|api| !all.windows(8).any(|bytes| bytes == encoded_version(*api)));
    }
}

/// Fails if a purge or one of the APIs rejects keys that are too long for a Get.
#[tokio::test]
async fn keys_that_exceed_a_lowered_limit_can_still_be_removed() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(2, users(source.address)).await;
    // One key for each API and each owner, because a node must not acknowledge a purge that it cannot do.
    let long = "x".repeat(200);
    let keys: Vec<String> = ["grpc", "many", "http"]
        .iter()
        .flat_map(|api| [0, 1].map(|at| (api, at)))
        .map(|(api, at)| cluster.key_of(at, &format!("{api}-{long}")))
        .collect();
    for key in &keys {
        source.put(key, "old");
        for node in &cluster.nodes {
            assert_eq!(value(node, key).await, "old");
        }
    }
    cluster.configuration.set_group("maxKeyBytes", 100);
    for node in &cluster.nodes {
        let answer = apply(node, cluster.snapshot(Version::new(1, 2))).await;
        assert_eq!(answer.faults, Vec::<String>::new());
    }
    cluster.wait_until_serving().await;
    assert_eq!(value(&cluster.nodes[0], &keys[0]).await, "old", "the entry is still cached");
    for key in &keys {
        source.put(key, "new");
    }
    let mut client_a = client(&cluster.nodes[0]).await;
    for key in &keys[..2] {
        client_a.remove(remove(key)).await.unwrap();
    }
    let many = keys[2..4].iter().cloned().map(Into::into).collect();
    client_a
        .remove_many(RemoveManyRequest { group: "users".into(), keys: many, attempt: None })
        .await
        .unwrap();
    for key in &keys[4..] {
        let answer = http(cluster.nodes[0].data, "DELETE", &format!("/v1/groups/users/keys/{key}"), "").await;
        assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
    }
    for (node, key) in cluster.nodes.iter().flat_map(|node| keys.iter().map(move |key| (node, key))) {
        let refused = client(node).await.get(get(key.clone())).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    }
    cluster.configuration.set_group("maxKeyBytes", 1_024);
    for node in &cluster.nodes {
        apply(node, cluster.snapshot(Version::new(1, 3))).await;
    }
    for (node, key) in cluster.nodes.iter().flat_map(|node| keys.iter().map(move |key| (node, key))) {
        assert_eq!(value(node, key).await, "new");
    }
}
