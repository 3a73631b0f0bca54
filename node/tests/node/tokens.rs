//! Tokens at the data port: every API requires one, and each allows only the calls of its rule.

use std::fs;
use std::time::Duration;

use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cache::{
    BatchRequest, FillRequest, FlushRequest, GetManyRequest, RemoveManyRequest, StreamRequest,
    stream_request, stream_response,
};
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{Access, Configuration, DescribeRequest, TokenRule, Verb};
use groupcache_proto::family;
use groupcache_proto::family::group_cache_client::GroupCacheClient;
use groupcache_ring::Version;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::edit_settings::EditSettings;
use crate::support::{
    Cluster, Source, apply, channel, client, config, get, http, http_put, metric, remove, send_raw, set,
    text, users,
};

pub(crate) const READER: &str = "reader-0123456789abcdef";
pub(crate) const WRITER: &str = "writer-0123456789abcdef";
pub(crate) const OTHER: &str = "other-0123456789abcdef";

/// The time between two checks of a condition that a test waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn rule(name: &str, groups: &[&str], verbs: &[Verb]) -> TokenRule {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    TokenRule { name: name.into(), groups, verbs: verbs.iter().map(|verb| (*verb).into()).collect() }
}

/// A configuration with the groups `users` and `orders`, and these rules.
fn with_rules(source: &Source, tokens: Vec<TokenRule>) -> Configuration {
    let mut configuration = users(source.address);
    configuration.add_group("orders");
    configuration.access = Some(Access { open: false, tokens });
    configuration
}

/// Starts a node that has three tokens but no snapshot yet.
pub(crate) async fn start_without_snapshot() -> (Node, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    for (name, token) in [("reader", READER), ("writer", WRITER), ("other", OTHER)] {
        fs::write(folder.path().join(name), format!("{token}\n")).unwrap();
    }
    let config = Config { token_dir: Some(folder.path().to_owned()), ..config("a") };
    (Node::start(config, Shutdown::new(), None).await.unwrap(), folder)
}

/// Starts a node with three tokens: `reader` allows Get in `users`, `writer` every call in `users`, and `other` Get in
/// all groups.
pub(crate) async fn start_with_tokens(source: &Source) -> (Cluster, TempDir) {
    start_with_tokens_and(source, |_| ()).await
}

/// The same with a changed configuration.
pub(crate) async fn start_with_tokens_and(
    source: &Source,
    change: impl FnOnce(&mut Configuration),
) -> (Cluster, TempDir) {
    let (node, folder) = start_without_snapshot().await;
    let all_verbs = [Verb::Get, Verb::Set, Verb::Remove];
    let tokens = vec![
        rule("reader", &["users"], &[Verb::Get]),
        rule("writer", &["users"], &all_verbs),
        rule("other", &[], &[Verb::Get]),
    ];
    let mut configuration = with_rules(source, tokens);
    change(&mut configuration);
    let cluster = Cluster { nodes: vec![node], configuration };
    let answer = apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    assert_eq!(answer.faults, Vec::<String>::new());
    cluster.wait_until_serving().await;
    (cluster, folder)
}

/// Adds the token to a request, unless it is empty.
pub(crate) fn authorized<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    }
    request
}

/// The gRPC code of a result.
fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// Makes every unary call of an application with this token and group. Returns the code of each.
async fn make_every_call(node: &Node, token: &str, group: &str) -> Vec<(&'static str, Code)> {
    let mut grpc = client(node).await;
    let group = group.to_owned();
    let key = bytes::Bytes::from_static(b"k");
    let mut one = get("k");
    one.group.clone_from(&group);
    let many = GetManyRequest { group: group.clone(), keys: vec![key.clone()] };
    let mut stored = set("k", "v");
    stored.group.clone_from(&group);
    let mut removed = remove("k");
    removed.group.clone_from(&group);
    let removed_many = RemoveManyRequest { group: group.clone(), keys: vec![key.clone()], attempt: None };
    let flushed = FlushRequest { group: group.clone(), attempt: None };
    let mut family = GroupCacheClient::new(channel(node.data).await);
    let family_request = family::GetRequest { group: group.into_bytes().into(), key };
    vec![
        ("Get", code(grpc.get(authorized(token, one)).await)),
        ("GetMany", code(grpc.get_many(authorized(token, many)).await)),
        ("family", code(family.get(authorized(token, family_request)).await)),
        ("Set", code(grpc.set(authorized(token, stored)).await)),
        ("Remove", code(grpc.remove(authorized(token, removed)).await)),
        ("RemoveMany", code(grpc.remove_many(authorized(token, removed_many)).await)),
        ("Flush", code(grpc.flush(authorized(token, flushed)).await)),
    ]
}

/// Fails if one of the APIs or calls does not check the token.
#[tokio::test]
async fn every_api_except_health_and_reflection_requires_a_token() {
    let source = Source::start().await;
    let (cluster, _folder) = start_with_tokens(&source).await;
    let node = &cluster.nodes[0];
    for token in ["", "unknown-0123456789abcdef"] {
        for (call, code) in make_every_call(node, token, "users").await {
            assert_eq!(code, Code::Unauthenticated, "{call}");
        }
        let mut grpc = client(node).await;
        assert_eq!(code(grpc.fill(authorized(token, FillRequest::default())).await), Code::Unauthenticated);
        let stream = grpc.stream(authorized(token, tokio_stream::empty::<StreamRequest>())).await;
        assert_eq!(code(stream), Code::Unauthenticated);
        let batch = grpc.batch(authorized(token, tokio_stream::empty::<BatchRequest>())).await;
        assert_eq!(code(batch), Code::Unauthenticated);
        let mut describe = ClusterServiceClient::new(channel(node.data).await);
        assert_eq!(
            code(describe.describe(authorized(token, DescribeRequest {})).await),
            Code::Unauthenticated
        );
        let header =
            if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
        for (method, path) in [
            ("GET", "/v1/groups/users/keys/k"),
            ("HEAD", "/v1/groups/users/keys/k"),
            ("DELETE", "/v1/groups/users/keys/k"),
            ("DELETE", "/v1/groups/users/all-keys"),
            ("POST", "/v1/groups/users/keys/k"),
            ("GET", "/v1/groups/no-such-group/keys/k"),
            ("GET", "/elsewhere"),
        ] {
            let answer = http(node.data, method, path, &header).await;
            assert!(answer.starts_with("HTTP/1.1 401 "), "{method} {path}: {answer}");
            assert!(answer.contains("www-authenticate: Bearer\r\n"), "{method} {path}: {answer}");
            assert!(method == "HEAD" || answer.contains("/problems/unauthenticated"), "{answer}");
            assert!(!answer.contains("0123456789"), "the response repeats the token: {answer}");
        }
        let answer = http_put(node.data, "/v1/groups/users/keys/k", &header, &[b'x'; 3 << 20]).await;
        assert!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
    }
    let mut health = HealthClient::new(channel(node.data).await);
    let answer = health.check(HealthCheckRequest { service: String::new() }).await.unwrap();
    assert_eq!(answer.get_ref().status, 1);
    let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    let mut grpc = tonic::client::Grpc::new(channel(node.data).await);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<DescribeRequest, DescribeRequest>::default();
    let answer = grpc.server_streaming(Request::new(DescribeRequest {}), reflection.parse().unwrap(), codec);
    assert!(answer.await.is_ok());
    assert!(metric(node, "groupcache_access_refused_total{reason=\"missing\"}").await >= 18);
    assert!(metric(node, "groupcache_access_refused_total{reason=\"unknown\"}").await >= 18);
}

#[tokio::test]
async fn a_token_allows_only_the_calls_of_its_rule_and_new_rules_apply_immediately() {
    let source = Source::start().await;
    let (mut cluster, _folder) = start_with_tokens(&source).await;
    let allowed = |calls: &[(&'static str, Code)]| -> Vec<&str> {
        assert!(calls.iter().all(|(_, code)| matches!(code, Code::Ok | Code::PermissionDenied)), "{calls:?}");
        calls.iter().filter(|(_, code)| *code == Code::Ok).map(|(call, _)| *call).collect()
    };
    let reads = ["Get", "GetMany", "family"];
    let node = &cluster.nodes[0];
    assert_eq!(allowed(&make_every_call(node, READER, "users").await), reads);
    assert_eq!(
        allowed(&make_every_call(node, READER, "old/users").await),
        reads,
        "the rule also applies to the alias"
    );
    assert_eq!(allowed(&make_every_call(node, READER, "orders").await), [""; 0]);
    assert_eq!(allowed(&make_every_call(node, WRITER, "users").await).len(), 7);
    assert_eq!(allowed(&make_every_call(node, WRITER, "orders").await), [""; 0]);
    assert_eq!(allowed(&make_every_call(node, OTHER, "orders").await), reads);

    let refused = client(node).await.remove(authorized(READER, remove("k"))).await.unwrap_err();
    assert_eq!(
        refused.message(),
        r#"the token "reader" does not allow Remove in the group "users"; it allows Remove in no group"#
    );
    let info = tonic_types::StatusExt::get_details_error_info(&refused).unwrap();
    assert_eq!(info.reason, "NOT_ALLOWED");
    let bearer = |token: &str| format!("authorization: Bearer {token}\r\n");
    for (method, path, token, status) in [
        ("GET", "/v1/groups/users/keys/k", READER, 200),
        ("DELETE", "/v1/groups/users/keys/k", READER, 403),
        ("DELETE", "/v1/groups/users/all-keys", READER, 403),
        ("DELETE", "/v1/groups/users/keys/k", WRITER, 204),
        ("GET", "/v1/groups/orders/keys/k", WRITER, 403),
        // Only a token for all groups reveals whether a group exists.
        ("GET", "/v1/groups/no-such-group/keys/k", WRITER, 403),
        ("GET", "/v1/groups/no-such-group/keys/k", OTHER, 400),
        ("GET", "/elsewhere", READER, 404),
    ] {
        let answer = http(node.data, method, path, &bearer(token)).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{method} {path}: {answer}");
    }
    for (token, status) in [(READER, 403), (WRITER, 204)] {
        let answer = http_put(node.data, "/v1/groups/users/keys/k", &bearer(token), b"v").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
    }

    let access = cluster.configuration.access.as_mut().unwrap();
    access.tokens[0].verbs = vec![Verb::Remove.into()];
    access.tokens.remove(2);
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    let node = &cluster.nodes[0];
    assert_eq!(allowed(&make_every_call(node, READER, "users").await), ["Remove", "RemoveMany", "Flush"]);
    for (call, code) in make_every_call(node, OTHER, "users").await {
        assert_eq!(code, Code::Unauthenticated, "{call}: the token has no rule any more");
    }
    cluster.configuration.access = Some(Access { open: true, tokens: vec![] });
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 3))).await;
    assert_eq!(allowed(&make_every_call(&cluster.nodes[0], "", "users").await).len(), 7);
    // A snapshot without access rules must not open the port.
    cluster.configuration.access = None;
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 4))).await;
    for (call, code) in make_every_call(&cluster.nodes[0], READER, "users").await {
        assert_eq!(code, Code::Unauthenticated, "{call}");
    }
}

#[tokio::test]
async fn before_the_first_snapshot_every_call_is_rejected_as_unavailable() {
    let (node, _folder) = start_without_snapshot().await;
    for token in ["", READER] {
        for (call, code) in make_every_call(&node, token, "users").await {
            assert_eq!(code, Code::Unavailable, "{call}");
        }
    }
    assert!(http(node.data, "GET", "/v1/groups/users/keys/k", "").await.starts_with("HTTP/1.1 503 "));
}

#[tokio::test]
async fn invalid_authorization_headers_are_rejected() {
    let source = Source::start().await;
    let (cluster, _folder) = start_with_tokens(&source).await;
    let address = cluster.nodes[0].data;
    let path = "/v1/groups/users/keys/k";
    let huge = "x".repeat(12 << 10);
    // The key is cached and the connection stays open, so that the token is checked before hyper, too.
    let valid = format!("AUTHORIZATION: bearer {READER}\r\n");
    http(address, "GET", path, &valid).await;
    let get = async |header: &str| {
        let requests = format!("GET {path} HTTP/1.1\r\nhost: x\r\n{header}\r\nHEAD / HTTP/1.0\r\n\r\n");
        String::from_utf8_lossy(&send_raw(address, requests.as_bytes()).await).into_owned()
    };
    for header in [
        format!("authorization: Bearer {READER}\r\nauthorization: Bearer {READER}\r\n"),
        format!("authorization: Bearer {READER}\r\nAuthorization: Basic eDp5\r\n"),
        format!("authorization: Bearer {READER}, Bearer {WRITER}\r\n"),
        format!("authorization: Basic {READER}\r\n"),
        format!("authorization: {READER}\r\n"),
        format!("authorization: Bearer {huge}\r\n"),
        format!("proxy-authorization: Bearer {READER}\r\n"),
        "authorization: Bearer \u{fc}\u{fc}\u{fc}\u{fc}\r\n".to_owned(),
        "authorization:\r\n".to_owned(),
        String::new(),
    ] {
        let answer = get(&header).await;
        assert!(answer.starts_with("HTTP/1.1 401 "), "{header:.60}: {answer}");
        assert!(!answer.contains("0123456789") && answer.len() < 1024, "{answer}");
    }
    let too_large = format!("authorization: Bearer {}\r\n", "x".repeat(64 << 10));
    let answer = get(&too_large).await;
    assert!(answer.starts_with("HTTP/1.1 431 ") || answer.is_empty(), "{answer}");
    let answer = get(&valid).await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.contains("groupcache; hit"), "{answer}");
}

/// A stream that was opened with a token, and has one call at a time.
struct StreamClient {
    requests: mpsc::Sender<StreamRequest>,
    answers: tonic::Streaming<groupcache_proto::cache::StreamResponse>,
}

impl StreamClient {
    async fn open(node: &Node, token: &str) -> Self {
        let (requests, incoming) = mpsc::channel(1);
        let stream = client(node).await.stream(authorized(token, ReceiverStream::new(incoming))).await;
        StreamClient { requests, answers: stream.unwrap().into_inner() }
    }

    async fn call(&mut self, call: stream_request::Call) -> Result<String, Code> {
        self.requests.send(StreamRequest { id: 1, deadline_ms: 0, call: Some(call) }).await.unwrap();
        match self.answers.message().await.unwrap().unwrap().answer.unwrap() {
            stream_response::Answer::Get(answer) => Ok(text(&answer)),
            stream_response::Answer::Failure(failure) => Err(Code::from_i32(failure.code)),
            _ => Ok(String::new()),
        }
    }
}

/// Fails if the token of a stream is checked only when the stream is opened.
#[tokio::test]
async fn each_message_of_a_stream_is_checked_against_the_current_tokens_and_rules() {
    let source = Source::start().await;
    let (cluster, folder) = start_with_tokens(&source).await;
    let node = &cluster.nodes[0];
    let mut reader = StreamClient::open(node, READER).await;
    let mut writer = StreamClient::open(node, WRITER).await;
    assert_eq!(reader.call(stream_request::Call::Get(get("k"))).await, Ok("k".into()));
    for call in [
        stream_request::Call::Set(set("k", "v")),
        stream_request::Call::Remove(remove("k")),
        stream_request::Call::RemoveMany(RemoveManyRequest {
            group: "users".into(),
            keys: vec!["k".into()],
            attempt: None,
        }),
        stream_request::Call::GetMany(GetManyRequest { group: "orders".into(), keys: vec!["k".into()] }),
    ] {
        assert_eq!(reader.call(call).await, Err(Code::PermissionDenied));
    }
    assert_eq!(writer.call(stream_request::Call::Set(set("k", "v"))).await, Ok(String::new()));

    let new_token = "reader-of-tomorrow-0123456789";
    fs::write(folder.path().join("reader"), new_token).unwrap();
    while reader.call(stream_request::Call::Get(get("k"))).await != Err(Code::Unauthenticated) {
        // The calls with the other token must succeed while the node reads its tokens again.
        assert_eq!(writer.call(stream_request::Call::Get(get("k"))).await, Ok("v".into()));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert_eq!(writer.call(stream_request::Call::Get(get("k"))).await, Ok("v".into()));
    assert_eq!(
        StreamClient::open(node, new_token).await.call(stream_request::Call::Get(get("k"))).await,
        Ok("v".into())
    );
    assert_eq!(code(client(node).await.get(authorized(READER, get("k"))).await), Code::Unauthenticated);
}
