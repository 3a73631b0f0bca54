//! Draining: a stopping node reports not ready immediately, but keeps serving for a while before it closes its ports.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::peer::RemoveId;
use groupcache_control::configuration::to_wire;
use groupcache_launcher::node::{Ports, member_flags};
use groupcache_launcher::process::Process;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::{Shutdown, ShutdownResult};
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::stream_response::Answer;
use groupcache_proto::cache::{StreamRequest, StreamResponse};
use groupcache_proto::cluster::DescribeRequest;
use groupcache_ring::{Member, Version};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::edit_settings::EditSettings;
use crate::support::{
    Cluster, Source, apply, client, cluster_client, config, get, http, metric, remove, snapshot, text, users,
};

#[tokio::test]
async fn a_draining_node_still_serves_before_it_closes_its_ports() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let config = Config { drain_delay: Duration::from_secs(3), ..config("a") };
    let node = Node::start(config, shutdown.clone(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    let readiness = node.readiness().clone();
    let data = node.data;
    let mut client = client(&node).await;
    let mut peer = cluster_client(&node);
    let slow = tokio::spawn({
        let mut client = client.clone();
        async move { client.get(get("slow")).await }
    });
    source.wait_for_slow_loads(1).await;
    readiness.ready().await;

    let mut changes = readiness.follow();
    changes.next().await;
    let running = tokio::spawn(node.run());
    shutdown.drain();
    let missing = changes.next().await.unwrap();
    assert_eq!((missing[0].name, missing[0].reason.as_str()), ("accepting", "draining"));
    assert!(peer.describe(DescribeRequest {}).await.unwrap().into_inner().draining);
    // New connections and calls are still served.
    assert!(http(data, "GET", "/v1/groups/users/keys/k", "").await.starts_with("HTTP/1.1 200 "));
    assert_eq!(text(&client.get(get("k")).await.unwrap().into_inner()), "k");
    // After the delay the port closes, but the node still waits for the call in flight.
    while tokio::net::TcpStream::connect(data).await.is_ok() {
        tokio::task::yield_now().await;
    }
    source.release_slow_loads(1);
    assert_eq!(text(&slow.await.unwrap().unwrap().into_inner()), "slow");
    assert_eq!(running.await.unwrap(), ShutdownResult::Clean);
    assert_eq!(client.get(get("k")).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn the_drain_delay_ends_early_only_when_no_other_node_remains() {
    let source = Source::start().await;
    let shutdowns = [Shutdown::new(), Shutdown::new()];
    let mut nodes = Vec::new();
    for (name, shutdown) in ["a", "b"].into_iter().zip(&shutdowns) {
        let config = Config { drain_delay: Duration::from_secs(600), ..config(name) };
        nodes.push(Node::start(config, shutdown.clone(), None).await.unwrap());
    }
    let cluster = Cluster { nodes, configuration: users(source.address) };
    for node in &cluster.nodes {
        apply(node, cluster.snapshot(Version::new(1, 1))).await;
    }
    let mut running: Vec<_> = cluster.nodes.into_iter().map(|node| tokio::spawn(node.run())).collect();
    shutdowns[0].drain();
    assert!(
        timeout(Duration::from_secs(3), &mut running[0]).await.is_err(),
        "clients need time to move to b"
    );
    shutdowns[1].drain();
    for node in running {
        assert_eq!(timeout(Duration::from_secs(30), node).await.unwrap().unwrap(), ShutdownResult::Clean);
    }
}

/// Fails if a stream stays open until its connection is closed.
#[tokio::test]
async fn a_draining_node_ends_a_stream_with_a_status_after_the_last_answer() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let config = Config { drain_delay: Duration::ZERO, drain_spread: Duration::ZERO, ..config("a") };
    let node = Node::start(config, shutdown.clone(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    let data = node.data;
    let call = Some(Call::Get(get("slow")));
    let calls = stream::iter([StreamRequest { id: 7, deadline_ms: 20_000, call }]).chain(stream::pending());
    let mut answers = client(&node).await.stream(calls).await.unwrap().into_inner();
    source.wait_for_slow_loads(1).await;
    let running = tokio::spawn(node.run());
    shutdown.drain();
    while tokio::net::TcpStream::connect(data).await.is_ok() {
        tokio::task::yield_now().await;
    }
    source.release_slow_loads(1);
    let next_message = async |answers: &mut tonic::Streaming<_>| {
        timeout(Duration::from_secs(10), answers.message()).await.expect("the stream does not end")
    };
    let answer: StreamResponse = next_message(&mut answers).await.unwrap().unwrap();
    assert!(answer.id == 7 && matches!(answer.answer, Some(Answer::Get(_))), "{answer:?}");
    let status = next_message(&mut answers).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("open another"), "{status:?}");
    assert_eq!(running.await.unwrap(), ShutdownResult::Clean);
}

/// Fails if a port closes without a GOAWAY, or if a connection is closed while it has calls in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_retry_no_call_fails_while_a_node_drains_under_load() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let times = (Duration::from_millis(200), Duration::from_millis(300));
        let config = Config { drain_delay: times.0, drain_spread: times.1, ..config(name) };
        let shutdown = if name == "b" { shutdown.clone() } else { Shutdown::new() };
        nodes.push(Node::start(config, shutdown, None).await.unwrap());
    }
    let mut cluster = Cluster { nodes, configuration: users(source.address) };
    for node in &cluster.nodes {
        apply(node, cluster.snapshot(Version::new(1, 1))).await;
    }
    cluster.wait_until_serving().await;
    let endpoint = |node: &Node| Endpoint::from_shared(format!("http://{}", node.data)).unwrap();
    let clients: Vec<_> =
        cluster.nodes.iter().map(|node| CacheServiceClient::new(endpoint(node).connect_lazy())).collect();
    let stop = tokio_util::sync::CancellationToken::new();
    let answered = Arc::new(AtomicUsize::new(0));
    let wait_for_100_calls = async || {
        let target = answered.load(Ordering::Relaxed) + 100;
        while answered.load(Ordering::Relaxed) < target {
            tokio::task::yield_now().await;
        }
    };
    let callers: Vec<_> = (0..16)
        .map(|caller| {
            let mut clients = clients.clone();
            let stop = stop.clone();
            let answered = Arc::clone(&answered);
            tokio::spawn(async move {
                let mut sent = 0usize;
                let mut failed = Vec::new();
                while !stop.is_cancelled() {
                    let request = get(format!("key-{caller}-{}", sent % 50));
                    let mut answer = clients[sent % 3].get(request.clone()).await;
                    // If the connection ends before a call is sent, this client returns CANCELLED with a cause.
                    let can_retry =
                        |status: &Status| status.code() == Code::Unavailable || status.source().is_some();
                    if answer.as_ref().is_err_and(can_retry) {
                        answer = clients[(sent + 1) % 3].get(request).await;
                    }
                    failed.extend(answer.err());
                    sent += 1;
                    answered.fetch_add(1, Ordering::Relaxed);
                }
                (sent, failed)
            })
        })
        .collect();
    // The connections must be in use before the node drains.
    wait_for_100_calls().await;
    let leaving = cluster.nodes.remove(1);
    shutdown.drain();
    assert_eq!(leaving.run().await, ShutdownResult::Clean);
    // Afterwards some calls must meet the node that has stopped.
    wait_for_100_calls().await;
    stop.cancel();
    let mut sent = 0;
    let mut failed = Vec::new();
    for caller in callers {
        let (count, errors) = caller.await.unwrap();
        sent += count;
        failed.extend(errors);
    }
    assert!(failed.is_empty(), "{} of {sent} failed: {:?}", failed.len(), failed.first());
}

/// Fails if the ports close one after the other, and each waits for the longest call. Kubernetes would kill the node
/// before it has finished.
#[tokio::test]
async fn a_draining_node_waits_less_than_25_seconds_for_a_slow_call() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let node = Node::start(config("a"), shutdown.clone(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    let mut slow_loader = users(source.address);
    slow_loader.set_loader("timeoutMilliseconds", 60_000);
    apply(&node, snapshot(Version::new(1, 1), members, slow_loader)).await;
    let mut client = client(&node).await;
    let slow = tokio::spawn(async move { client.get(get("slow")).await });
    source.wait_for_slow_loads(1).await;
    tokio::time::pause();
    let started = tokio::time::Instant::now();
    shutdown.drain();
    assert_eq!(node.run().await, ShutdownResult::Forced);
    assert!(started.elapsed() < Duration::from_secs(25), "{:?}", started.elapsed());
    assert!(slow.await.unwrap().is_err());
}

#[tokio::test]
async fn a_second_request_to_stop_aborts_calls_in_flight() {
    let source = Source::start().await;
    let shutdown = Shutdown::new();
    let node = Node::start(config("a"), shutdown.clone(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    let mut client = client(&node).await;
    let slow = tokio::spawn(async move { client.get(get("slow")).await });
    source.wait_for_slow_loads(1).await;
    let running = tokio::spawn(node.run());
    shutdown.abort();
    assert_eq!(running.await.unwrap(), ShutdownResult::Forced);
    assert!(slow.await.unwrap().is_err());
}

#[tokio::test]
async fn with_one_retry_no_call_fails_when_connections_reach_their_maximum_age() {
    let source = Source::start().await;
    let config = Config { max_connection_age: Duration::from_millis(50), ..config("a") };
    let node = Node::start(config, Shutdown::new(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    let mut client = client(&node).await;
    let get_on_several_connections = async {
        while metric(&node, "groupcache_connections_total{port=\"data\"}").await < 4 {
            let answer = match client.get(get("k")).await {
                // The connection ended before the call was sent, and this client does not retry by itself.
                Err(status) if std::error::Error::source(&status).is_some() => client.get(get("k")).await,
                answer => answer,
            };
            assert_eq!(text(&answer.unwrap().into_inner()), "k");
        }
    };
    timeout(Duration::from_secs(30), get_on_several_connections).await.expect("the connection does not end");
}

/// A client of HTTP/1.1 that sends all requests on one connection.
struct KeepAliveClient(TcpStream);

impl KeepAliveClient {
    async fn connect(address: SocketAddr) -> Self {
        KeepAliveClient(TcpStream::connect(address).await.unwrap())
    }

    /// Gets a key. Returns true if the response has `Connection: close`.
    async fn get(&mut self) -> std::io::Result<bool> {
        self.0.write_all(b"GET /v1/groups/users/keys/k HTTP/1.1\r\nhost: x\r\n\r\n").await?;
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\nk") {
            answer.push(self.0.read_u8().await?);
        }
        Ok(String::from_utf8_lossy(&answer).contains("connection: close"))
    }
}

async fn start(source: &Source, config: Config, shutdown: &Shutdown) -> Node {
    let node = Node::start(config, shutdown.clone(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    node
}

/// Fails if the node closes a connection between two requests. A request that the client is just sending would be lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_response_on_an_http_1_connection_has_connection_close() {
    let source = Source::start().await;
    let short_age = Config { max_connection_age: Duration::from_millis(20), ..config("a") };
    let node = start(&source, short_age, &Shutdown::new()).await;
    for _ in 0..20 {
        let mut client = KeepAliveClient::connect(node.data).await;
        let get_until_close =
            async { while !client.get().await.expect("no request is lost at the maximum age") {} };
        timeout(Duration::from_secs(30), get_until_close).await.expect("no response has Connection: close");
    }

    let shutdown = Shutdown::new();
    let times = (Duration::ZERO, Duration::from_millis(200));
    let short_drain = Config { drain_delay: times.0, drain_spread: times.1, ..config("a") };
    let node = start(&source, short_drain, &shutdown).await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = KeepAliveClient::connect(node.data).await;
        assert!(!client.get().await.unwrap());
        clients.push(tokio::spawn(async move {
            while !client.get().await? {}
            std::io::Result::Ok(())
        }));
    }
    shutdown.drain();
    assert_eq!(node.run().await, ShutdownResult::Clean);
    for client in clients {
        client.await.unwrap().expect("no request is lost when the node stops");
    }
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_closes_idle_http_1_connections_after_ten_seconds() {
    let shutdown = Shutdown::new();
    let node = Node::start(Config { drain_delay: Duration::ZERO, ..config("a") }, shutdown.clone(), None);
    let node = node.await.unwrap();
    let mut client = TcpStream::connect(node.data).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    client.read_exact(&mut [0; 12]).await.unwrap();
    let started = tokio::time::Instant::now();
    shutdown.drain();
    assert_eq!(node.run().await, ShutdownResult::Clean);
    let took = started.elapsed();
    assert!(took >= Duration::from_secs(9) && took <= Duration::from_secs(12), "{took:?}");
}

/// Fails if the node closes idle connections that common clients still use again, after up to 90 seconds.
#[tokio::test(start_paused = true)]
async fn idle_http_1_connections_stay_open_for_more_than_90_seconds() {
    let node = Node::start(config("a"), Shutdown::new(), None).await.unwrap();
    let mut client = TcpStream::connect(node.data).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    client.read_exact(&mut [0; 12]).await.unwrap();
    let answered = tokio::time::Instant::now();
    client.read_to_end(&mut Vec::new()).await.unwrap();
    assert!(answered.elapsed() > Duration::from_secs(90), "{:?}", answered.elapsed());
}

#[test]
fn the_process_drains_on_sigterm_and_exits_with_zero() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("groups.json");
    std::fs::write(&file, r#"{"groups": [], "loaders": []}"#).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcache-node"));
    command.args(member_flags(&[Ports::free().unwrap()], 0, &file));
    command.args(["--drain-delay=100ms", "--log-format=json"]).stderr(Stdio::piped());
    let mut process = Process::start(&mut command).unwrap();
    let log = BufReader::new(process.child.stderr.take().unwrap());
    let pid = Pid::from_child(&process.child);
    let mut messages = Vec::new();
    for line in log.lines().map(Result::unwrap) {
        let event: serde_json::Value = serde_json::from_str(&line).unwrap();
        messages.push(event["message"].as_str().unwrap().to_owned());
        if messages.last().unwrap() == "serving" {
            kill_process(pid, Signal::TERM).unwrap();
        }
    }
    assert_eq!(messages.last().unwrap(), "stopped", "{messages:?}");
    assert_eq!(process.child.wait().unwrap().code(), Some(0));
}

#[test]
fn the_binary_prints_every_error_of_its_configuration_and_fails() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("groups.json");
    let group = r#"{"name": "g", "loader": "nobody", "maxBytes": "0"}"#;
    std::fs::write(&file, format!(r#"{{"groups": [{group}], "loaders": []}}"#)).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_groupcache-node"))
        .args(member_flags(&[Ports::free().unwrap()], 0, &file))
        .arg("--log=error")
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(log.contains("maxBytes is 0") && log.contains("loaderName is nobody"), "{log}");
}

#[tokio::test]
async fn a_node_exports_exactly_the_declared_metrics() {
    let node = Node::start(config("a"), Shutdown::new(), None).await.unwrap();
    let members = vec![Member::active("a", node.cluster.to_string())];
    // With each kind of setting that has metrics of its own. Nothing answers at these addresses.
    let settings = serde_json::json!({
        "groups": [
            {"name": "users", "maxBytes": "16Mi", "nearCache": "Leased"},
            {"name": "locks", "maxBytes": "1Mi", "loader": "None"},
        ],
        "loaders": [{"name": "source", "grpc": {"target": "127.0.0.1:1"}}],
        "databases": [{"name": "shop", "address": "127.0.0.1:1", "secretName": "login"}],
        "changeFeeds": [
            {"database": "shop", "publication": "p", "tables": [{"name": "users", "groups": ["users"]}]},
        ],
    });
    let configuration = to_wire(&serde_json::from_value(settings).unwrap());
    apply(&node, snapshot(Version::new(1, 1), members, configuration)).await;
    let exported = http(node.admin, "GET", "/metrics", "").await;
    let of_node = |line: &&str| !line.starts_with("process_") && !line.starts_with("groupcache_build_info");
    let help_lines = exported.lines().filter_map(|line| line.strip_prefix("# HELP ")).filter(of_node);
    let declared = groupcache_node::exporter::declared();
    let expected = declared.iter().map(|metric| format!("{} {}", metric.name, metric.help));
    assert_eq!(help_lines.map(str::to_owned).collect::<BTreeSet<_>>(), expected.collect());
    for counter in declared.iter().filter(|metric| metric.name.ends_with("_total")) {
        let is_sample =
            |line: &str| line.strip_prefix(counter.name).is_some_and(|rest| rest.starts_with(['{', ' ']));
        assert!(exported.lines().any(is_sample), "{} does not start at zero", counter.name);
    }
}

/// Fails if a node exits without releasing its lease, or keeps its copies when it does.
#[tokio::test]
async fn voters_make_no_remove_wait_for_a_node_that_has_stopped() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(2, users(source.address)).await;
    let shutdown = Shutdown::new();
    let config = Config { drain_delay: Duration::ZERO, ..config("c") };
    cluster.nodes.push(Node::start(config, shutdown.clone(), None).await.unwrap());
    for node in &cluster.nodes {
        apply(node, cluster.snapshot(Version::new(1, 2))).await;
    }
    cluster.wait_until_serving().await;
    while cluster.nodes.iter().any(|node| node.groups().leases().withholds_renewals()) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let key = cluster.key_of(2, "k");
    let stopping = cluster.nodes.pop().unwrap();
    client(&stopping).await.get(get(key.clone())).await.unwrap();
    let groups = Arc::clone(stopping.groups());
    let boot = stopping.membership().me().boot;
    shutdown.drain();
    stopping.run().await;

    assert!(!groups.leases().serves_now());
    assert_eq!(groups.get("users").unwrap().sizes().main_entries, 0);
    for voter in &cluster.nodes {
        let leases = voter.groups().leases();
        assert_eq!(leases.released_by("c"), Some(boot));
        assert_eq!(leases.fence(RemoveId(1), &["c".to_owned()], false), Duration::ZERO);
    }
    client(&cluster.nodes[0]).await.remove(remove(&key)).await.unwrap();
}
