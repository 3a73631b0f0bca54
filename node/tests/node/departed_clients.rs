//! A removal that has arrived whole runs, whatever its client does next.

use std::sync::Arc;
use std::time::Duration;

use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::node::Node;
use groupcache_proto::cache::StreamRequest;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::stream_request::Call;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::redis::Client;
use crate::streams::StubControl;
use crate::support::{Cluster, Source, get, remove, users, value};

async fn cache_old_value(node: &Node, source: &Source, key: &str) {
    assert_eq!(value(node, key).await, key);
    source.put(key, "new");
    assert_eq!(value(node, key).await, key);
}

async fn wait_until_removed(node: &Node, key: &str) {
    let removed = async {
        while value(node, key).await != "new" {
            sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(timeout(Duration::from_secs(20), removed).await.is_ok(), "{key} was not removed");
}

#[tokio::test]
async fn an_http_delete_runs_although_its_connection_ends_with_it() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    for (key, headers) in [("plain", ""), ("by-hyper", "connection: close\r\ncontent-length: 0\r\n")] {
        cache_old_value(node, &source, key).await;
        let mut stream = TcpStream::connect(node.data).await.unwrap();
        let request = format!("DELETE /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: cache\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        drop(stream);
        wait_until_removed(node, key).await;
    }
}

#[tokio::test]
async fn pipelined_http_deletes_run_although_nobody_reads_their_responses() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    let keys = ["a", "b", "c", "d", "e"];
    let mut requests = String::new();
    for key in keys {
        cache_old_value(node, &source, key).await;
        for method in ["GET", "DELETE"] {
            requests += &format!("{method} /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: cache\r\n\r\n");
        }
    }
    TcpStream::connect(node.data).await.unwrap().write_all(requests.as_bytes()).await.unwrap();
    for key in keys {
        wait_until_removed(node, key).await;
    }
}

#[tokio::test]
async fn of_the_waiting_commands_of_a_redis_client_that_gives_up_only_removals_run() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    for key in ["a", "b", "c"] {
        cache_old_value(node, &source, key).await;
    }
    let mut client = Client::connect(&cluster, 0).await;
    // All commands wait for the GET, and that for the source.
    let commands = ["GET slow-1", "DEL slow-1 a", "SET other x", "unlink b", "MULTI", "DEL c", "EXEC"];
    client.send_lines(&commands.join("\r\n")).await;
    source.wait_for_slow_loads(1).await;
    // The client's timeout.
    sleep(Duration::from_millis(300)).await;
    drop(client);
    Client::connect(&cluster, 0).await.call("PING", "+PONG\r\n").await;
    source.release_slow_loads(1);

    for key in ["a", "b", "c"] {
        wait_until_removed(node, key).await;
    }
    assert_eq!(value(node, "other").await, "other");
}

/// The stream is dropped after the answer to its first call, when the Remove has been read but not polled.
#[tokio::test]
async fn a_remove_on_a_stream_runs_although_the_stream_is_dropped() {
    let source = Source::start().await;
    // Large enough to be sent at once, without waiting for further answers.
    source.put("large", &"v".repeat(40_000));
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    value(node, "large").await;
    cache_old_value(node, &source, "k").await;
    let calls = Calls::new(Arc::clone(node.groups()), Incoming::new(1 << 20), Access::open());
    let (endpoints, _) = endpoints::data(&calls, Arc::new(StubControl), &Arc::default()).unwrap();
    let requests = [(1, Call::Get(get("large"))), (2, Call::Remove(remove("k")))]
        .map(|(id, call)| StreamRequest { id, deadline_ms: 0, call: Some(call) });

    let response = CacheServiceClient::new(endpoints.router).stream(futures::stream::iter(requests)).await;
    let mut answers = response.unwrap().into_inner();
    answers.message().await.unwrap().unwrap();
    drop(answers);

    wait_until_removed(node, "k").await;
}
