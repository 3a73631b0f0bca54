//! A loader that counts its calls, clusters of nodes, and clients, for all tests of this directory.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::wait::Wait;
use groupcache_member::config as member;
use groupcache_member::peers::IdleTimeout;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::{
    GetRequest, GetResponse, PartialDetail, RemoveRequest, SetRequest, get_response,
};
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{self, ApplyRequest, ApplyResponse, Configuration};
use groupcache_proto::convert;
use groupcache_proto::loader::loader_service_server::{LoaderService, LoaderServiceServer};
use groupcache_proto::loader::{self, LoadManyRequest, LoadManyResponse, LoadRequest, LoadResponse};
use groupcache_ring::{Member, Snapshot, State, Version};
use parking_lot::Mutex;
use prost::Message;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

/// A loader whose response depends on the key: `none…` is missing, `fail…` fails, `slow…` waits until a test releases
/// it, and every other key has a value. Each `#tag=` in a key begins a tag.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) address: SocketAddr,
    values: Arc<Mutex<HashMap<Bytes, Bytes>>>,
    loads: Arc<Mutex<HashMap<Bytes, u64>>>,
    /// The number of slow loads that may answer.
    released_loads: Arc<Semaphore>,
    /// The number of slow loads that have started and that no test has waited for.
    started_loads: Arc<Semaphore>,
}

impl Source {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let source = Source {
            address: listener.local_addr().unwrap(),
            values: Arc::default(),
            loads: Arc::default(),
            released_loads: Arc::new(Semaphore::new(0)),
            started_loads: Arc::new(Semaphore::new(0)),
        };
        let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
        let server =
            tonic::transport::Server::builder().add_service(LoaderServiceServer::new(source.clone()));
        tokio::spawn(server.serve_with_incoming(incoming));
        source
    }

    /// Sets the value of a key. Without this call the key itself is its value.
    pub(crate) fn put(&self, key: &str, value: &str) {
        self.values.lock().insert(Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
    }

    pub(crate) fn loads_of(&self, key: &str) -> u64 {
        self.loads.lock().get(key.as_bytes()).copied().unwrap_or_default()
    }

    /// Waits until `count` further slow loads have started.
    pub(crate) async fn wait_for_slow_loads(&self, count: u32) {
        self.started_loads.acquire_many(count).await.unwrap().forget();
    }

    /// Lets `count` slow loads answer, now or when they start.
    pub(crate) fn release_slow_loads(&self, count: usize) {
        self.released_loads.add_permits(count);
    }
}

#[tonic::async_trait]
impl LoaderService for Source {
    async fn load(&self, request: Request<LoadRequest>) -> Result<Response<LoadResponse>, Status> {
        let key = request.into_inner().key;
        *self.loads.lock().entry(key.clone()).or_default() += 1;
        if key.starts_with(b"fail") {
            return Err(Status::data_loss("the disk is gone"));
        }
        if key.starts_with(b"absent-by-status") {
            return Err(Status::not_found("no row"));
        }
        if key.starts_with(b"slow") {
            self.started_loads.add_permits(1);
            self.released_loads.acquire().await.unwrap().forget();
        }
        let tags = String::from_utf8_lossy(&key).split("#tag=").skip(1).map(str::to_owned).collect();
        let outcome = if key.starts_with(b"none") {
            loader::load_response::Outcome::NotFound(loader::NotFound {})
        } else {
            let value = self.values.lock().get(&key).cloned();
            loader::load_response::Outcome::Value(value.unwrap_or(key))
        };
        Ok(Response::new(LoadResponse {
            outcome: Some(outcome),
            version: Some(7),
            tags,
            ..LoadResponse::default()
        }))
    }

    async fn load_many(&self, _: Request<LoadManyRequest>) -> Result<Response<LoadManyResponse>, Status> {
        Err(Status::unimplemented("use Load"))
    }
}

/// A configuration with the group `users` and a gRPC loader at `address`.
pub(crate) fn users(address: SocketAddr) -> Configuration {
    configuration(json!({"grpc": {"target": address}}))
}

/// A configuration with the group `users` and an HTTP loader.
pub(crate) fn with_http_loader(url: &str) -> Configuration {
    configuration(json!({"http": {"url": url}}))
}

/// A configuration with the group `users` and this loader.
pub(crate) fn configuration(mut loader: serde_json::Value) -> Configuration {
    loader["name"] = json!("source");
    loader["timeoutMilliseconds"] = json!(10_000);
    let group = json!({
        "name": "users",
        "aliases": ["old/users"],
        "loaderName": "source",
        "maxBytes": "16Mi",
        "negativeTtlSeconds": 60,
    });
    Configuration {
        settings: json!({"groups": [group], "loaders": [loader]}).to_string(),
        // Short, because a new node has no read lease until this time has passed, but long enough for heartbeats on a
        // busy host.
        staleness_bound_ms: 2_000,
        purge_timeout_ms: 1_000,
        ..Configuration::default()
    }
}

/// The time between two checks of a condition that a test waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until a condition holds, for at most 30 s of the test's clock.
#[track_caller]
pub(crate) fn until(mut condition: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    let what = format!("the condition at {}", Location::caller());
    let wait = Wait { limit: Duration::from_secs(30), pause: POLL_INTERVAL };
    let check = async move || if condition().await { Ok(()) } else { Err("false".to_owned()) };
    async move { wait.until_async(tokio::time::sleep, &what, check).await.unwrap() }
}

/// Nodes that form one cluster.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) configuration: Configuration,
}

/// The settings of a node for tests. Its timeouts for peers are long, because test hosts are busy.
pub(crate) fn config(name: &str) -> Config {
    let idle_timeout = IdleTimeout { first: Duration::from_secs(5), next: Duration::from_secs(10) };
    let redis_address = Some(([127, 0, 0, 1], 0).into());
    let local = Config::local(name);
    Config { member: member::Config { idle_timeout, ..local.member }, redis_address, ..local }
}

/// The same with changed settings of its member.
pub(crate) fn changed(name: &str, change: impl FnOnce(&mut member::Config)) -> Config {
    let mut config = config(name);
    change(&mut config.member);
    config
}

pub(crate) async fn start(config: Config) -> Node {
    Node::start(config, Shutdown::new(), None).await.unwrap()
}

impl Cluster {
    /// Starts nodes called a, b, c…, pushes a first snapshot to each, and waits until they hold read leases.
    pub(crate) async fn start(count: usize, configuration: Configuration) -> Self {
        Self::start_with(count, configuration, |config| config).await
    }

    /// The same with changed settings of the nodes.
    pub(crate) async fn start_with(
        count: usize,
        configuration: Configuration,
        change: impl Fn(Config) -> Config,
    ) -> Self {
        let mut nodes = Vec::new();
        for name in ["a", "b", "c", "d", "e"].iter().take(count) {
            nodes.push(start(change(config(name))).await);
        }
        let cluster = Cluster { nodes, configuration };
        for node in &cluster.nodes {
            let answer = apply(node, cluster.snapshot(Version::new(1, 1))).await;
            assert_eq!(answer.faults, Vec::<String>::new());
        }
        cluster.wait_until_serving().await;
        cluster
    }

    /// Waits until every node holds a read lease.
    pub(crate) async fn wait_until_serving(&self) {
        for node in &self.nodes {
            wait_until_serving(node).await;
        }
    }

    /// A snapshot with all nodes as members.
    pub(crate) fn snapshot(&self, version: Version) -> cluster::Snapshot {
        snapshot(version, self.members(), self.configuration.clone())
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        let member = |node: &Node| Member {
            boot: node.membership().me().boot,
            ..Member::active(&*node.membership().me().name, node.cluster.to_string())
        };
        self.nodes.iter().map(member).collect()
    }

    /// A key that the node with the index `owner` owns.
    pub(crate) fn key_of(&self, owner: usize, prefix: &str) -> String {
        let ring = groupcache_ring::Ring::new(&self.members());
        let keys = (0..).map(|n| format!("{prefix}-{n}"));
        keys.into_iter().find(|key| ring.owner(key.as_bytes()) == Some(owner)).unwrap()
    }
}

/// A settled snapshot whose voters are an odd number of Active members.
pub(crate) fn snapshot(
    version: Version,
    members: Vec<Member>,
    configuration: Configuration,
) -> cluster::Snapshot {
    let active = members.iter().filter(|member| member.state == State::Active);
    let mut voters: Vec<String> = active.map(|member| member.name.clone()).collect();
    if voters.len().is_multiple_of(2) {
        voters.pop();
    }
    let snapshot = Snapshot::new("uid", version, version, voters, members).unwrap();
    convert::snapshot_to_wire(&snapshot, configuration)
}

/// Waits until a node holds a read lease.
pub(crate) async fn wait_until_serving(node: &Node) {
    while !node.groups().leases().serves_now() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The value of one of a node's metrics.
pub(crate) async fn metric(node: &Node, name: &str) -> u64 {
    let response = http(node.admin, "GET", "/metrics", "").await;
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    Metrics::parse(body).get(name).unwrap_or_else(|| panic!("no {name}")) as u64
}

/// Pushes a snapshot to a node, as the operator does.
pub(crate) async fn apply(node: &Node, snapshot: cluster::Snapshot) -> ApplyResponse {
    let request = ApplyRequest { snapshot: Some(convert::unsigned(&snapshot)), ..Default::default() };
    cluster_client(node).apply(request).await.unwrap().into_inner()
}

pub(crate) async fn channel(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

pub(crate) fn cluster_client(node: &Node) -> ClusterServiceClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.cluster)).unwrap();
    ClusterServiceClient::new(endpoint.connect_lazy())
}

pub(crate) async fn client(node: &Node) -> CacheServiceClient<Channel> {
    CacheServiceClient::new(channel(node.data).await)
}

pub(crate) fn get(key: impl Into<Bytes>) -> GetRequest {
    GetRequest { group: "users".into(), key: key.into(), ..Default::default() }
}

pub(crate) fn set(key: &str, value: impl Into<Bytes>) -> SetRequest {
    let group = "users".into();
    let key = Bytes::from(key.to_owned());
    SetRequest { group, key, value: value.into(), ..Default::default() }
}

pub(crate) fn remove(key: &str) -> RemoveRequest {
    RemoveRequest {
        group: "users".into(),
        key: Bytes::from(key.to_owned()),
        source_version: None,
        attempt: None,
    }
}

/// The nodes that the error of a Set, Remove or Flush names, sorted.
pub(crate) fn failed_nodes(status: &Status) -> Vec<String> {
    let rich = tonic_types::Status::decode(status.details()).unwrap();
    assert_eq!(rich.details[0].type_url, "type.googleapis.com/groupcache.v1.PartialDetail");
    assert_eq!(tonic_types::StatusExt::get_details_error_info(status).unwrap().reason, "PARTIAL");
    let detail = PartialDetail::decode(&*rich.details[0].value).unwrap();
    let mut nodes: Vec<_> = detail.failures.into_iter().map(|failure| failure.node).collect();
    nodes.sort();
    nodes
}

/// Gets a key at a node, which must have a value.
pub(crate) async fn value(node: &Node, key: &str) -> String {
    let answer = client(node).await.get(get(key.to_owned())).await.unwrap().into_inner();
    text(&answer)
}

pub(crate) fn text(answer: &GetResponse) -> String {
    match &answer.outcome {
        Some(get_response::Outcome::Value(value)) => String::from_utf8_lossy(value).into_owned(),
        other => panic!("no value but {other:?}"),
    }
}

/// Sends bytes on a new connection, and returns all that the node sends until it closes the connection.
pub(crate) async fn send_raw(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    answer
}

/// Sends an HTTP/1.1 request without a body, and returns the whole response. The path is not encoded.
pub(crate) async fn http(address: SocketAddr, method: &str, path: &str, headers: &str) -> String {
    let request = format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{headers}\r\n");
    String::from_utf8_lossy(&send_raw(address, request.as_bytes()).await).into_owned()
}

/// Sends a PUT with a value, and returns the whole response.
pub(crate) async fn http_put(address: SocketAddr, path: &str, headers: &str, value: &[u8]) -> String {
    let head = format!(
        "PUT {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
        value.len()
    );
    String::from_utf8_lossy(&send_raw(address, &[head.as_bytes(), value].concat()).await).into_owned()
}
