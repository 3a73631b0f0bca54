//! Loads with a token over HTTP and unary gRPC, issued and returned at the owner and at other nodes.

use std::time::Duration;

use futures::future::{join_all, select_all};
use groupcache_node::node::Node;
use groupcache_proto::cache::load_token_service_client::LoadTokenServiceClient;
use groupcache_proto::cache::{
    CompleteLoadRequest, GetOrLoadRequest, GetResponse, RenewLoadRequest, complete_load_request,
    get_or_load_response,
};
use groupcache_proto::cluster::{Access, Verb};
use groupcache_ring::Version;
use serde_json::json;
use tokio::time::Instant;
use tonic::Code;

use crate::session_stub::{Stub, TIMEOUT};
use crate::sessions::{configuration, with_memory};
use crate::support::{Cluster, apply, channel, client, get, http, http_put, send_raw, text, value};
use crate::tokens::{READER, WRITER, rule, start_without_snapshot};

const OFFER: &str = "groupcache-load-ms: 20000\r\n";
const WANTS_ANSWER: &str = "prefer: return=representation\r\n";

fn path(key: &str) -> String {
    format!("/v1/groups/users/keys/{key}")
}

#[track_caller]
fn assert_response(response: &str, status: u16, text: &str) {
    assert!(response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text), "{response}");
}

#[track_caller]
fn token_of(response: &str) -> String {
    assert_response(response, 202, "no-store");
    response.lines().find_map(|line| line.strip_prefix("groupcache-load-token: ")).unwrap().to_owned()
}

/// A caller of one key, which reads through one node and returns its results through another.
struct Caller<'a> {
    reads: &'a Node,
    returns: &'a Node,
    key: String,
}

impl Caller<'_> {
    async fn get(&self, headers: &str) -> String {
        http(self.reads.data, "GET", &path(&self.key), headers).await
    }

    async fn token(&self) -> String {
        token_of(&self.get(OFFER).await)
    }

    /// Caches the value `old`, and returns the token that is issued when it has expired.
    async fn token_for_stale_value(&self) -> String {
        self.load(&self.token().await, "groupcache-ttl-ms: 100\r\n", "old").await;
        let began = Instant::now();
        loop {
            let response = self.get(OFFER).await;
            if !response.ends_with("old") {
                return token_of(&response);
            }
            assert!(began.elapsed() < TIMEOUT);
        }
    }

    async fn complete(&self, token: &str, operation: &str, headers: &str, body: &str) -> String {
        let request = format!(
            "POST {} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n\
             groupcache-load-token: {token}\r\ngroupcache-operation: {operation}\r\n{headers}\r\n{body}",
            path(&self.key),
            body.len()
        );
        String::from_utf8(send_raw(self.returns.data, request.as_bytes()).await).unwrap()
    }

    async fn load(&self, token: &str, headers: &str, value: &str) {
        assert_response(&self.complete(token, "loaded", headers, value).await, 204, "");
    }

    async fn get_over_grpc(&self) -> GetResponse {
        client(self.reads).await.get(get(self.key.clone())).await.unwrap().into_inner()
    }
}

/// One test, because a new cluster has to wait for its leases.
#[tokio::test]
async fn tokens_are_issued_and_returned_through_any_node() {
    // A load must survive even here while its only caller is away with the token.
    let cluster = Cluster::start(3, configuration(&json!({ "abandonedLoads": "Cancel" }))).await;
    for (reads, returns) in [(0, 0), (0, 1), (1, 0), (1, 2)] {
        let caller = |name: &str| Caller {
            reads: &cluster.nodes[reads],
            returns: &cluster.nodes[returns],
            key: cluster.key_of(0, &format!("{name}-{reads}-{returns}")),
        };
        thirty_callers_share_one_token(&caller("herd"), &cluster).await;
        a_token_passes_on_when_it_expires_or_is_declined(&caller("passed")).await;
        a_token_passes_on_when_it_is_not_renewed(&caller("renewed"), &caller("other")).await;
        a_failure_is_shared_and_not_found_is_cached(&caller("failing")).await;
        one_caller_refreshes_a_stale_value(&caller("stale")).await;
        a_token_allows_reads_back_to_the_last_remove(&caller("late")).await;
        a_result_is_cached_when_it_is_acknowledged(&caller("acknowledged"), &cluster).await;
        a_wrong_request_leaves_the_token_valid(&caller("right"), &caller("wrong")).await;
        a_large_value_is_loaded_over_grpc(&caller("grpc")).await;
        for collection in ["keys", "tags", "prefixes"] {
            a_removal_keeps_the_result_out_of_the_cache(&caller(collection), collection, &cluster).await;
        }
    }
}

async fn thirty_callers_share_one_token(caller: &Caller<'_>, cluster: &Cluster) {
    let path = path(&caller.key);
    let gets =
        cluster.nodes.iter().cycle().take(30).map(|node| Box::pin(http(node.data, "GET", &path, OFFER)));
    let (first, _, waiting) = select_all(gets).await;
    caller.load(&token_of(&first), "content-type: text/csv\r\n", "a,b").await;
    for response in join_all(waiting).await {
        assert_response(&response, 200, "text/csv");
        assert!(response.ends_with("a,b"));
    }
}

async fn a_token_allows_reads_back_to_the_last_remove(caller: &Caller<'_>) {
    let changed = Instant::now();
    assert_response(&http(caller.returns.data, "DELETE", &path(&caller.key), "").await, 204, "");
    let mut allowed = Duration::ZERO;
    while allowed < Duration::from_millis(50) {
        let response = caller.get(OFFER).await;
        let header = response.lines().find_map(|line| line.strip_prefix("groupcache-max-view-age-ms: "));
        allowed = Duration::from_millis(header.unwrap().parse().unwrap());
        assert!(allowed <= changed.elapsed() && changed.elapsed() < TIMEOUT);
        assert_response(&caller.complete(&token_of(&response), "declined", "", "").await, 204, "");
    }
}

async fn a_result_is_cached_when_it_is_acknowledged(caller: &Caller<'_>, cluster: &Cluster) {
    caller.load(&caller.token().await, "", "value").await;
    let only_if_cached = "cache-control: only-if-cached\r\n";
    let response = http(cluster.nodes[0].data, "GET", &path(&caller.key), only_if_cached).await;
    assert_response(&response, 200, "value");
}

async fn a_token_passes_on_when_it_expires_or_is_declined(caller: &Caller<'_>) {
    let expired = token_of(&caller.get("groupcache-load-ms: 100\r\n").await);
    let declined = caller.token().await;
    assert_response(&caller.complete(&expired, "loaded", "", "late").await, 409, "token-lapsed");
    assert_response(&caller.get(&format!("{OFFER}groupcache-timeout-ms: 50\r\n")).await, 504, "deadline");
    let (token, response) = tokio::join!(caller.token(), caller.complete(&declined, "declined", "", ""));
    assert_response(&response, 204, "");
    caller.load(&token, "", "third").await;
    assert_response(&caller.complete(&token, "loaded", "", "again").await, 409, "token-lapsed");
    assert_response(&caller.get(OFFER).await, 200, "third");
}

async fn a_token_passes_on_when_it_is_not_renewed(caller: &Caller<'_>, other: &Caller<'_>) {
    assert_response(
        &caller.get(&format!("{OFFER}groupcache-renew-ms: 0\r\n")).await,
        400,
        "groupcache-renew-ms",
    );
    let silent = caller.get(&format!("{OFFER}groupcache-renew-ms: 100\r\n")).await;
    assert_response(&silent, 202, "groupcache-renew-ms: 100");
    let token = token_of(&caller.get(&format!("{OFFER}groupcache-renew-ms: 20000\r\n")).await);
    assert_response(&caller.complete(&token_of(&silent), "renew", "", "").await, 409, "token-lapsed");
    assert_response(&other.complete(&token, "renew", "", "").await, 400, "token-foreign");
    assert_response(&caller.complete(&token, "renew", "", "").await, 204, "");
    caller.load(&token, "", "second").await;
    assert_response(&caller.get(OFFER).await, 200, "second");
}

async fn a_failure_is_shared_and_not_found_is_cached(caller: &Caller<'_>) {
    assert!(caller.get_over_grpc().await.needs_getter);
    let token = caller.token().await;
    let mut session = Stub::open(caller.reads).await;
    let call = session.get_or_load(&caller.key);
    session.flush().await;
    assert_response(&caller.complete(&token, "failed", "", "no database").await, 204, "");
    assert_eq!(session.failure(call).await.message, "getter: no database");
    assert_response(&caller.complete(&caller.token().await, "not-found", "", "").await, 204, "");
    assert_response(&caller.get(OFFER).await, 404, "there is no such key");
    assert!(!caller.get_over_grpc().await.needs_getter);
}

async fn one_caller_refreshes_a_stale_value(caller: &Caller<'_>) {
    let token = caller.token_for_stale_value().await;
    let began = Instant::now();
    assert_response(&caller.get(OFFER).await, 200, "old");
    caller.load(&token, "", "new").await;
    while !caller.get(OFFER).await.ends_with("new") {
        assert!(began.elapsed() < TIMEOUT);
    }
}

async fn a_wrong_request_leaves_the_token_valid(caller: &Caller<'_>, other: &Caller<'_>) {
    for time in ["0", "-1", "2s"] {
        assert_response(
            &caller.get(&format!("groupcache-load-ms: {time}\r\n")).await,
            400,
            "groupcache-load-ms",
        );
    }
    let token = token_of(&caller.get(&format!("groupcache-load-ms: {}\r\n", u64::MAX)).await);
    assert_response(&other.complete(&token, "loaded", "", "v").await, 400, "token-foreign");
    assert_response(&caller.complete("nonsense", "loaded", "", "v").await, 400, "token-foreign");
    assert_response(&caller.complete(&token, "swap", "", "v").await, 400, "not-found");
    assert_response(&caller.complete(&token, "loaded", "if-match: *\r\n", "v").await, 400, "conditions");
    let header = format!("groupcache-load-token: {token}\r\n");
    assert_response(&http_put(caller.returns.data, &path(&caller.key), &header, b"v").await, 400, "POST");
    assert_response(&other.get(&header).await, 404, "");
    caller.load(&token, "", "").await;
    assert_response(&caller.get(&header).await, 200, "content-length: 0");
    assert_response(&caller.get(OFFER).await, 200, "content-length: 0");
}

async fn a_large_value_is_loaded_over_grpc(caller: &Caller<'_>) {
    let large = "v".repeat(500_000);
    let mut reads = LoadTokenServiceClient::new(channel(caller.reads.data).await);
    let mut returns = LoadTokenServiceClient::new(channel(caller.returns.data).await);
    let get = GetOrLoadRequest {
        group: "users".into(),
        key: caller.key.clone().into(),
        load_ms: 60_000,
        renew_ms: 20_000,
    };
    let miss = reads.get_or_load(get.clone()).await.unwrap().into_inner().result;
    let Some(get_or_load_response::Result::Load(load)) = miss else { panic!("{miss:?}") };
    assert!(load.expires_in_ms <= 25_000, "the load timeout limits it");
    assert_eq!(load.renew_ms, 20_000);
    assert!(load.max_view_age_ms.is_some());
    let renewal = RenewLoadRequest { group: "users".into(), key: get.key.clone(), token: load.token.clone() };
    returns.renew_load(renewal.clone()).await.unwrap();
    let result = CompleteLoadRequest {
        group: "users".into(),
        key: get.key.clone(),
        token: load.token,
        outcome: Some(complete_load_request::Outcome::Value(large.clone().into())),
        source_version: Some(7),
        ..Default::default()
    };
    returns.complete_load(result.clone()).await.unwrap();
    assert_eq!(returns.complete_load(result).await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(returns.renew_load(renewal).await.unwrap_err().code(), Code::FailedPrecondition);
    let hit = reads.get_or_load(get).await.unwrap().into_inner().result;
    let Some(get_or_load_response::Result::Response(hit)) = hit else { panic!("{hit:?}") };
    assert!(text(&hit) == large && hit.source_version == Some(7));
}

async fn a_removal_keeps_the_result_out_of_the_cache(
    caller: &Caller<'_>,
    collection: &str,
    cluster: &Cluster,
) {
    let key = &caller.key;
    let tag = format!("cache-tag: {key}\r\n");
    let removed = caller.token().await;
    let target = format!("/v1/groups/users/{collection}/{key}");
    assert_response(&http(caller.returns.data, "DELETE", &target, "").await, 204, "");
    let (token, ()) = tokio::join!(caller.token(), caller.load(&removed, &tag, "old"));
    caller.load(&token, &tag, "new").await;
    for node in &cluster.nodes {
        assert_eq!(value(node, key).await, "new");
    }
}

#[tokio::test]
async fn a_holder_whose_load_fails_can_ask_for_the_stale_value() {
    let if_error = json!({ "staleWhileRevalidateSeconds": null, "staleIfErrorSeconds": 600 });
    let (refreshing, failing) = tokio::join!(
        Cluster::start(2, configuration(&json!({}))),
        Cluster::start(2, configuration(&if_error))
    );
    for (cluster, issuer) in [(&refreshing, 0), (&refreshing, 1), (&failing, 0), (&failing, 1)] {
        let caller = |name: &str, returns: usize| Caller {
            reads: &cluster.nodes[issuer],
            returns: &cluster.nodes[returns],
            key: cluster.key_of(0, &format!("{name}-{issuer}")),
        };
        let asks = caller("asks", issuer);
        let response =
            asks.complete(&asks.token_for_stale_value().await, "failed", WANTS_ANSWER, "down").await;
        assert_response(&response, 200, "cache-status");
        assert!(response.ends_with("old"), "{response}");

        let silent = caller("silent", issuer);
        let token = silent.token_for_stale_value().await;
        assert_response(&silent.complete(&token, "failed", "", "down").await, 204, "");

        let forwarded = caller("forwarded", 1 - issuer);
        let token = forwarded.token_for_stale_value().await;
        assert_response(&forwarded.complete(&token, "failed", WANTS_ANSWER, "down").await, 204, "");

        let missing = caller("missing", issuer);
        let token = missing.token().await;
        assert_response(&missing.complete(&token, "failed", WANTS_ANSWER, "down").await, 204, "");
    }
}

/// The token's timer races with the load's, so this uses many keys.
#[tokio::test]
async fn a_token_does_not_pass_on_when_its_load_times_out() {
    let cluster = Cluster::start(2, configuration(&json!({ "loadTimeoutMilliseconds": 3_000 }))).await;
    let mut pairs = Vec::new();
    for (index, node) in cluster.nodes.iter().cycle().take(40).enumerate() {
        let caller = Caller { reads: node, returns: node, key: cluster.key_of(0, &format!("slow-{index}")) };
        pairs.push(async move {
            caller.token().await;
            caller.get(OFFER).await
        });
    }
    for response in join_all(pairs).await {
        assert_response(&response, 502, "");
    }
}

#[tokio::test]
async fn a_result_for_a_node_that_is_gone_fails_with_that_cause() {
    let mut cluster = Cluster::start(3, configuration(&json!({}))).await;
    let key = cluster.key_of(0, "key");
    let lost = token_of(&http(cluster.nodes[2].data, "GET", &path(&key), OFFER).await);
    cluster.nodes.remove(2).kill().await;
    let caller = Caller { reads: &cluster.nodes[0], returns: &cluster.nodes[1], key };
    assert_response(&caller.complete(&lost, "loaded", "", "lost").await, 503, "did not answer");
}

#[tokio::test]
async fn taking_and_returning_a_token_needs_the_right_to_set() {
    let (node, _tokens) = start_without_snapshot().await;
    let mut cluster = Cluster { nodes: vec![node], configuration: configuration(&json!({})) };
    let tokens = vec![rule("reader", &[], &[Verb::Get]), rule("writer", &[], &[Verb::Get, Verb::Set])];
    cluster.configuration.access = Some(Access { open: false, tokens });
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    cluster.wait_until_serving().await;
    let caller = Caller { reads: &cluster.nodes[0], returns: &cluster.nodes[0], key: "key".into() };
    let reader = format!("{OFFER}authorization: Bearer {READER}\r\n");
    let writer = format!("{OFFER}authorization: Bearer {WRITER}\r\n");
    assert_response(&caller.get(&reader).await, 403, "Set");
    let token = token_of(&caller.get(&writer).await);
    assert_response(&caller.complete(&token, "loaded", "", "anonymous").await, 401, "");
    assert_response(&caller.complete(&token, "loaded", &reader, "by the reader").await, 403, "Set");
    caller.load(&token, &writer, "by the writer").await;
    assert_response(&caller.get(&writer).await, 200, "by the writer");
}

#[tokio::test]
async fn a_stale_value_is_served_while_there_is_no_memory_for_tokens() {
    let cluster =
        Cluster::start_with(1, configuration(&json!({ "maxBytes": "48Mi" })), with_memory(64 << 20)).await;
    let node = &cluster.nodes[0];
    let caller = Caller { reads: node, returns: node, key: "stale".into() };
    caller.load(&caller.token().await, "groupcache-ttl-ms: 100\r\n", "old").await;
    let stale_from = Instant::now() + Duration::from_millis(100);
    let mut tokens = 0;
    while http(node.data, "GET", &path(&format!("key-{tokens}")), OFFER).await.starts_with("HTTP/1.1 202") {
        tokens += 1;
        assert!(tokens < 1_000);
    }
    tokio::time::sleep_until(stale_from).await;
    assert_response(&caller.get(OFFER).await, 200, "old");
}
