//! `groupcache-node dev` as a process: its address, what it announces, and the traces that its variables ask for.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};
use bytes::Bytes;
use groupcache_launcher::ports::free_port;
use groupcache_launcher::process::Process;
use http::{HeaderMap, StatusCode, Uri};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, sleep};

use crate::support::{Source, http, send_raw};

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-03";

fn dev_command(port: u16) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcache-node"));
    command.args(["dev", "-", "--admin-port=0", &format!("--port={port}")]);
    command
}

fn start(command: &mut Command, spec: &str) -> Process {
    let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
    process.child.stdin.take().unwrap().write_all(spec.as_bytes()).unwrap();
    process
}

/// One node in front of a server that is both its loader and a collector. A value is the trace context of its load.
struct Dev {
    process: Process,
    data: SocketAddr,
    /// The bodies of all exports.
    exported: Arc<Mutex<Vec<u8>>>,
}

impl Dev {
    /// In a variable, `SERVER` stands for the URL of the server.
    async fn start(flags: &[&str], variables: &[(&str, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = format!("http://{}", listener.local_addr().unwrap());
        let exported = Arc::<Mutex<Vec<u8>>>::default();
        let bodies = Arc::clone(&exported);
        let context = async |headers: HeaderMap| {
            let text = |name| headers.get(name).map_or("none", |value| value.to_str().unwrap());
            format!("{} {}", text("traceparent"), text("tracestate"))
        };
        let router = Router::new()
            .route("/v1/traces", post(async move |body: Bytes| bodies.lock().extend(body)))
            .route("/context", get(context))
            .fallback(async |uri: Uri| (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot read {uri}")));
        tokio::spawn(async { axum::serve(listener, router).await });

        let mut command = dev_command(free_port().port());
        command
            .env_clear()
            .envs(variables.iter().map(|(name, value)| (name, value.replace("SERVER", &server))));
        let spec = json!({
            "replicas": 1,
            "resources": {"limits": {"memory": "256Mi"}},
            "invalidation": {"stalenessBoundSeconds": 2},
            "groups": [{"name": "g", "maxBytes": "8Mi"}],
            "loaders": [{"name": "l", "http": {"url": format!("{server}/{{key}}")}, "timeoutMilliseconds": 25_000}],
        });
        let mut process = start(command.arg("--output=json").args(flags), &spec.to_string());
        let wait_until_ready = move || {
            let lines = BufReader::new(process.child.stdout.as_mut().unwrap()).lines();
            let mut events = lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
            let ready = events.find(|event| event["event"] == "ready").unwrap();
            Dev { data: ready["nodes"][0]["data"].as_str().unwrap().parse().unwrap(), process, exported }
        };
        spawn_blocking(wait_until_ready).await.unwrap()
    }

    /// The body of the response to a Get within a sampled trace.
    async fn get(&self, key: &str) -> String {
        let headers = format!("traceparent: {PARENT}\r\ntracestate: shop=1\r\n");
        let response = http(self.data, "GET", &format!("/v1/groups/g/keys/{key}"), &headers).await;
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    fn exported(&self) -> String {
        String::from_utf8_lossy(&self.exported.lock()).into_owned()
    }

    /// Stops the node, which exports its last spans. Returns all exports.
    async fn stop(mut self) -> String {
        kill_process(Pid::from_child(&self.process.child), Signal::TERM).unwrap();
        while self.process.child.try_wait().unwrap().is_none() {
            sleep(Duration::from_millis(10)).await;
        }
        self.exported()
    }
}

/// Only Linux has all of 127.0.0.0/8, and /dev/shm.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn it_listens_on_the_given_address_and_needs_no_tmp_directory() {
    let dev = Dev::start(&["--listen=127.0.0.2"], &[("TMPDIR", "/no/such/directory")]).await;
    assert_eq!(dev.data.ip().to_string(), "127.0.0.2");
    assert_eq!(dev.get("context").await, format!("{PARENT} shop=1"), "passed on without a collector");
    dev.stop().await;
}

#[tokio::test]
async fn neither_the_node_nor_the_example_source_serves_a_foreign_host() {
    let names = free_port();
    let dev = Dev::start(&[&format!("--names={}", names.port())], &[]).await;
    for (address, path) in [(dev.data, "/v1/groups/g/keys/context"), (names, "/names/U+1F980")] {
        for (host, status) in [("page.example", "HTTP/1.1 403"), ("localhost", "HTTP/1.1 200")] {
            let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
            let response = String::from_utf8(send_raw(address, request.as_bytes()).await).unwrap();
            assert!(response.starts_with(status), "{host}{path}: {response}");
        }
    }
    dev.stop().await;
}

/// The source lag is longer than the wait for the first lease.
#[tokio::test]
async fn a_spec_without_resources_runs_and_is_announced_when_it_caches() {
    let source = Source::start().await;
    let data = free_port();
    let spec = json!({
        "replicas": 1,
        "invalidation": {"stalenessBoundSeconds": 2},
        "groups": [{"name": "users", "sourceLagSeconds": 5}],
        "loaders": [{"name": "source", "grpc": {"target": source.address.to_string()}}],
    });
    let mut process = start(&mut dev_command(data.port()), &spec.to_string());
    let (_process, printed) = spawn_blocking(move || {
        let lines = BufReader::new(process.child.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let printed: String = lines.take_while(|line| !line.contains("nodes are serving")).collect();
        (process, printed)
    })
    .await
    .unwrap();

    assert!(printed.contains("warning: resources.limits.memory is not set"), "{printed}");
    http(data, "GET", "/v1/groups/users/keys/ada", "").await;
    let second = http(data, "GET", "/v1/groups/users/keys/ada", "").await;
    assert!(second.contains("groupcache; hit"), "{second}");
}

#[test]
fn it_prints_its_redis_port_and_commands_for_a_key_value_group() {
    let [data, redis] = [(); 2].map(|()| free_port().port());
    let spec = "{replicas: 1, redis: {}, resources: {limits: {memory: 256Mi}}, groups: [{name: app, loader: None, copies: 1, eviction: Allowed, maxBytes: 8Mi}]}";
    let mut process = start(dev_command(data).arg(format!("--redis-port={redis}")), spec);
    let lines = BufReader::new(process.child.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let printed: String =
        lines.take_while(|line| !line.contains("Ctrl-C") && !line.contains("no groups")).collect();
    for expected in [
        format!("Redis 127.0.0.1:{redis}"),
        format!("redis-cli -h 127.0.0.1 -p {redis} SET KEY hello"),
        format!("curl -X PUT -d hello http://127.0.0.1:{data}/v1/groups/app/keys/KEY"),
    ] {
        assert!(printed.contains(&expected), "{expected} is missing in {printed}");
    }
    assert!(!printed.contains('#'), "zsh takes a comment for arguments: {printed}");
    std::net::TcpStream::connect(("127.0.0.1", redis)).unwrap();
}

#[tokio::test]
async fn the_standard_variables_switch_the_export_off() {
    let run = async |variable, passed_on: &str| {
        let dev = Dev::start(&[], &[("OTEL_EXPORTER_OTLP_ENDPOINT", "SERVER"), variable]).await;
        let context = dev.get("context").await;
        assert!(context.ends_with(passed_on), "{variable:?}: {context}");
        assert_eq!(dev.stop().await, "", "{variable:?}");
    };
    let unchanged = format!("{PARENT} shop=1");
    tokio::join!(
        run(("OTEL_SDK_DISABLED", "true"), &unchanged),
        run(("OTEL_TRACES_SAMPLER", "always_off"), "-00 shop=1"),
        run(("OTEL_PROPAGATORS", "none"), "none none"),
    );
}

#[tokio::test]
async fn spans_have_the_conventional_attributes_and_no_key_even_if_the_loader_quotes_it() {
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "SERVER"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/protobuf"),
        ("OTEL_RESOURCE_ATTRIBUTES", "team=Shop%2C%20Pay"),
        ("OTEL_BSP_SCHEDULE_DELAY", "10"),
    ];
    let dev = Dev::start(&[], &variables).await;
    assert!(dev.get("secret-key").await.contains("cannot read /secret-key"));
    // The span of the request ends last.
    while !dev.exported().contains("/v1/groups/{group}/keys/{key}") {
        sleep(Duration::from_millis(10)).await;
    }
    let exported = dev.stop().await;
    for text in ["Shop, Pay", "http.request.method", "http.response.status_code", "error.type", "loader l"] {
        assert!(exported.contains(text), "{text} in {exported:?}");
    }
    assert!(!exported.contains("secret-key"), "{exported:?}");
}
