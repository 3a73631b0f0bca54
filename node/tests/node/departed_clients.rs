//! A removal that has arrived whole runs, whatever its client does next. A write whose client has left while it
//! waited only invalidates its key.

use std::io::Write;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::node::Node;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::{SetRequest, StreamRequest};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::edit_settings::EditSettings;
use crate::http2::canceled_call;
use crate::large_values::start_nodes;
use crate::redis::Client;
use crate::streams::StubControl;
use crate::support::{Cluster, Source, get, metric, remove, set, until, users, value};

async fn cache_old_value(node: &Node, source: &Source, key: &str) {
    assert_eq!(value(node, key).await, key);
    source.put(key, "new");
    assert_eq!(value(node, key).await, key);
}

async fn wait_until_removed(node: &Node, key: &str) {
    until(async || value(node, key).await == "new").await;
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
    for key in ["a", "b", "c", "other"] {
        cache_old_value(node, &source, key).await;
    }
    let mut client = Client::connect(&cluster, 0).await;
    // All commands wait for the GET, and that for the source.
    let commands = ["GET slow-1", "DEL slow-1 a", "SET other x", "unlink b", "MULTI", "DEL c", "EXEC"];
    client.send_lines(&commands.join("\r\n")).await;
    source.wait_for_slow_loads(1).await;
    // Only time tells the node that a client has given up: it must have been idle for over 100 ms when it closes.
    sleep(Duration::from_millis(300)).await;
    drop(client);
    Client::connect(&cluster, 0).await.call("PING", "+PONG\r\n").await;
    source.release_slow_loads(1);

    for key in ["a", "b", "c", "other"] {
        wait_until_removed(node, key).await;
    }
}

/// Sends a request while the nodes, which run on this thread, stand still.
fn send_now(address: SocketAddr, request: &[u8]) -> std::net::TcpStream {
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.write_all(request).unwrap();
    stream.set_nonblocking(true).unwrap();
    stream
}

/// Catches: a write that undoes what its caller did at another node after it had given up.
#[tokio::test]
async fn writes_whose_callers_have_left_a_paused_node_only_invalidate() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    let locks = json!({"name": "locks", "loader": "None", "maxBytes": "4Mi"});
    configuration.edit(|settings| settings["groups"].as_array_mut().unwrap().push(locks));
    let cluster = Cluster::start(1, configuration).await;
    let node = &cluster.nodes[0];
    let redis = node.redis.unwrap();
    let keys = ["set", "mset", "put", "pipelined", "grpc"];
    let mut client = Client::connect(&cluster, 0).await;
    for key in keys {
        cache_old_value(node, &source, key).await;
        client.call(&format!("SET locks:{key} 1"), "+OK\r\n").await;
    }

    let mut left = Vec::new();
    for group in ["users", "locks"] {
        let put = |key| {
            format!("PUT /v1/groups/{group}/keys/{key} HTTP/1.1\r\nhost: cache\r\ncontent-length: 1\r\n\r\n2")
        };
        let grpc = canceled_call("Set", &SetRequest { group: group.into(), ..set("grpc", "2") });
        left.extend([
            send_now(redis, format!("SET {group}:set 2\r\nINCR {group}:set\r\n").as_bytes()),
            send_now(redis, format!("MSET {group}:mset 2\r\n").as_bytes()),
            send_now(node.data, put("put").as_bytes()),
            send_now(node.data, put("pipelined").repeat(2).as_bytes()),
            send_now(node.data, &grpc),
        ]);
    }
    for stream in &left {
        stream.shutdown(Shutdown::Write).unwrap();
    }
    let patient = send_now(redis, b"SET locks:patient 2\r\n");
    // This is the pause: it blocks the node's thread. A node ignores a standstill of less than a second.
    std::thread::sleep(Duration::from_millis(1_100));

    for stream in left {
        // The node closes each connection when it is done with it.
        TcpStream::from_std(stream).unwrap().read_to_end(&mut Vec::new()).await.ok();
    }
    Client(TcpStream::from_std(patient).unwrap()).expect("+OK\r\n").await;
    for key in keys {
        wait_until_removed(node, key).await;
        client.call(&format!("GET locks:{key}"), "$1\r\n1\r\n").await;
    }
}

#[tokio::test]
async fn a_set_that_waits_for_memory_is_stored_only_if_its_client_stays() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, 256 << 20).await;
    let node = &cluster.nodes[0];
    let large = "v".repeat(8_000_000);
    for (key, leaves, reply) in [("a", true, "-ERR outcome unknown"), ("b", false, "+OK")] {
        let mut holders = [Client::connect(&cluster, 0).await, Client::connect(&cluster, 0).await];
        let incomplete = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8388608\r\n{large}");
        for holder in &mut holders {
            holder.0.write_all(incomplete.as_bytes()).await.unwrap();
        }
        until(async || metric(node, "groupcache_incoming_bytes").await >= 15 << 20).await;
        let mut client = Client::connect(&cluster, 0).await;
        let send = async {
            client.send(&["SET", key, &large]).await;
            if leaves {
                client.0.shutdown().await.unwrap();
            }
        };
        let release = async {
            // The node looks whether the client has left only if the SET has waited for over 100 ms. It reports a wait
            // for memory only when that has ended, so there is no condition to wait for.
            sleep(Duration::from_millis(500)).await;
            drop(holders);
        };
        join(send, release).await;
        client.expect(reply).await;
        let length = if leaves { key.len() } else { large.len() };
        Client::connect(&cluster, 0).await.call(&format!("STRLEN {key}"), &format!(":{length}\r\n")).await;
    }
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
