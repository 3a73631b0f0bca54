//! Loads by callers, at the owner and through another node, and the limits of a `Session` stream.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, select_all};
use groupcache_member::memory::Memory;
use groupcache_node::start::config::Config;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::getter_result::Outcome;
use groupcache_proto::cache::{
    self as wire, GetterFailure, GetterResult, Keys, NoArguments, NotFound, get_response, key_result,
};
use groupcache_proto::cluster::{Access, Configuration, Verb};
use groupcache_ring::Version;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::grpc_calls::{framed, send};
use crate::session_stub::{Stub, TIMEOUT, loaded, result};
use crate::support::{
    Cluster, Source, apply, client, config, http, metric, remove, start, text, users, value,
};
use crate::tokens::{READER, WRITER, rule, start_without_snapshot};

mod protection;

/// The group `users`, which its callers load, with these further settings.
pub(crate) fn configuration(more: &Value) -> Configuration {
    let mut group = json!({
        "name": "users", "loader": "Caller", "maxBytes": "16Mi", "loadTimeoutMilliseconds": 25_000,
        "ttlSeconds": 600, "negativeTtlSeconds": 60, "staleWhileRevalidateSeconds": 600,
    });
    group.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Configuration {
        settings: json!({ "groups": [group] }).to_string(),
        // Long, because a node that loses its lease on a busy host loads again.
        staleness_bound_ms: 4_000,
        purge_timeout_ms: 1_000,
        ..Configuration::default()
    }
}

pub(crate) fn with_memory(bytes: u64) -> impl Fn(Config) -> Config {
    move |mut config| {
        config.member.memory = Memory::detect(Some(bytes), 75);
        config
    }
}

/// Where a test's callers are connected, in a cluster whose first node owns the keys.
#[derive(Clone, Copy)]
struct Route<'a> {
    cluster: &'a Cluster,
    node: usize,
}

impl Route<'_> {
    fn key(self, name: &str) -> String {
        self.cluster.key_of(0, &format!("{name}-at-{}", self.node))
    }

    async fn stub(self) -> Stub {
        Stub::open(&self.cluster.nodes[self.node]).await
    }
}

/// One test, because a new cluster has to wait for its leases.
#[tokio::test]
async fn callers_load_in_the_same_way_at_the_owner_and_at_another_node() {
    let cluster = Cluster::start(2, configuration(&json!({}))).await;
    for node in [0, 1] {
        let route = Route { cluster: &cluster, node };
        a_result_keeps_its_metadata(route).await;
        an_attempt_allows_views_back_to_the_last_remove(route).await;
        a_thousand_callers_share_one_getter_and_its_failure(route).await;
        a_load_passes_on_when_its_caller_leaves(route).await;
        a_caller_without_a_getter_shares_a_load_or_misses(route).await;
        a_remove_supersedes_a_hung_getter(route).await;
        a_stale_hit_carries_its_refresh(route).await;
        missing_keys_load_together_with_separate_results(route).await;
        a_large_value_arrives_in_parts(route).await;
    }
    a_load_passes_between_nodes(&cluster).await;
    assert_eq!(cluster.nodes[1].groups().get("users").unwrap().stats().loads, 0, "only the owner loads");
}

async fn an_attempt_allows_views_back_to_the_last_remove(route: Route<'_>) {
    let key = route.key("viewed");
    let mut stub = route.stub().await;
    let changed = Instant::now();
    client(&route.cluster.nodes[0]).await.remove(remove(&key)).await.unwrap();
    loop {
        let call = stub.get_or_load(&key);
        let attempt = stub.load().await.attempts.remove(0);
        let allowed = Duration::from_millis(attempt.max_view_age_ms.unwrap());
        assert!(allowed <= changed.elapsed() && changed.elapsed() < TIMEOUT);
        stub.send(result(attempt.id, Outcome::Declined(NoArguments {})));
        stub.failure(call).await;
        if allowed >= Duration::from_millis(50) {
            return;
        }
    }
}

async fn a_result_keeps_its_metadata(route: Route<'_>) {
    let key = route.key("tagged");
    let mut stub = route.stub().await;
    let first = GetterResult {
        ttl_ms: Some(100_000),
        source_version: Some(7),
        content_type: "text/plain".into(),
        tags: vec![key.clone()],
        ..loaded(0, "first")
    };
    stub.fill(&key, first).await;
    let call = stub.get_or_load(&key);
    let hit = stub.response(call).await;
    assert_eq!((&*text(&hit), hit.source_version, &*hit.content_type), ("first", Some(7), "text/plain"));
    assert!((50_000..=100_000).contains(&hit.ttl_remaining_ms.unwrap()));
    let by_tag =
        wire::RemoveMatchingRequest { group: "users".into(), tags: vec![key.clone()], prefixes: Vec::new() };
    client(&route.cluster.nodes[0]).await.remove_matching(by_tag).await.unwrap();
    let invalid_tags = GetterResult { tags: vec!["t".repeat(300)], ..loaded(0, "not cached") };
    assert_eq!(text(&stub.fill(&key, invalid_tags).await), "not cached");
    let absent = stub.fill(&key, result(0, Outcome::NotFound(NotFound {}))).await;
    let call = stub.get_or_load(&key);
    assert_eq!(stub.response(call).await.outcome, absent.outcome);
}

/// Ten connections with a hundred waiting calls each, whose ids are 1 to 100.
async fn herd(route: Route<'_>, key: &str) -> Vec<Stub> {
    let mut stubs = join_all((0..10).map(|_| route.stub())).await;
    for stub in &mut stubs {
        for _ in 0..100 {
            stub.get_or_load(key);
        }
    }
    join_all(stubs.iter_mut().map(Stub::flush)).await;
    stubs
}

/// The next attempt, and the index of the stream that has got it.
async fn next_attempt(stubs: &mut [Stub]) -> (u64, usize) {
    let (attempt, index, _) = select_all(stubs.iter_mut().map(|stub| Box::pin(stub.attempt()))).await;
    (attempt, index)
}

async fn a_thousand_callers_share_one_getter_and_its_failure(route: Route<'_>) {
    let key = route.key("herd");
    let mut stubs = herd(route, &key).await;
    let (attempt, chosen) = next_attempt(&mut stubs).await;
    // This code must not be taken for a miss.
    let failure = GetterFailure { code: Code::NotFound.into(), message: "no such table".into() };
    stubs[chosen].send(result(attempt, Outcome::Failure(failure)));
    for stub in &mut stubs {
        for call in 1..=100 {
            let failure = stub.failure(call).await;
            assert_eq!((&*failure.reason, &*failure.message), ("LOADER_FAILED", "getter: no such table"));
        }
        assert_eq!(stub.loads, []);
    }

    let mut stubs = herd(route, &key).await;
    let (_, chosen) = next_attempt(&mut stubs).await;
    let closed = Instant::now();
    drop(stubs.remove(chosen));
    let (attempt, chosen) = next_attempt(&mut stubs).await;
    println!("node {}: the next getter was asked after {:?}", route.node, closed.elapsed());
    stubs[chosen].send(loaded(attempt, "value"));
    for stub in &mut stubs {
        for call in 1..=100 {
            assert_eq!(stub.value(call).await, "value");
        }
        assert_eq!(stub.loads, []);
    }
}

async fn a_load_passes_on_when_its_caller_leaves(route: Route<'_>) {
    for how in ["cancel", "decline", "time out"] {
        let key = route.key(how);
        let mut first = route.stub().await;
        let mut second = route.stub().await;
        first.deadline_ms = if how == "time out" { 1_000 } else { 0 };
        let left = first.get_or_load(&key);
        let superseded = first.attempt().await;
        let call = second.get_or_load(&key);
        second.flush().await;
        match how {
            "cancel" => first.cancel(left),
            "decline" => first.send(result(superseded, Outcome::Declined(NoArguments {}))),
            _ => assert_eq!(first.failure(left).await.reason, "DEADLINE"),
        }
        let attempt = second.attempt().await;
        first.send(loaded(superseded, "late"));
        first.flush().await;
        second.send(loaded(attempt, how));
        assert_eq!(second.value(call).await, how);
    }
}

async fn a_caller_without_a_getter_shares_a_load_or_misses(route: Route<'_>) {
    let key = route.key("shared");
    let node = &route.cluster.nodes[route.node];
    let failures = || route.cluster.nodes[0].groups().get("users").unwrap().stats().load_failures;
    let before = failures();
    let response = http(node.data, "GET", &format!("/v1/groups/users/keys/{key}"), "").await;
    assert!(response.starts_with("HTTP/1.1 404"), "{response}");
    let mut stub = route.stub().await;
    let call = stub.get(&key);
    let miss = stub.response(call).await;
    assert_eq!(
        (miss.outcome, miss.ttl_remaining_ms),
        (Some(get_response::Outcome::NotFound(NotFound {})), Some(0))
    );
    assert_eq!(failures(), before);

    let call = stub.get_or_load(&key);
    let attempt = stub.attempt().await;
    stub.send(result(attempt, Outcome::Declined(NoArguments {})));
    assert_eq!(stub.failure(call).await.reason, "NOT_CACHED");

    stub.get_or_load(&key);
    let attempt = stub.attempt().await;
    let call = stub.get(&key);
    stub.flush().await;
    stub.send(loaded(attempt, "value"));
    assert_eq!(stub.value(call).await, "value");
}

async fn a_remove_supersedes_a_hung_getter(route: Route<'_>) {
    let key = route.key("removed");
    let owner = &route.cluster.nodes[0];
    let mut hung = route.stub().await;
    let call = hung.get_or_load(&key);
    let attempt = hung.attempt().await;
    client(owner).await.remove(remove(&key)).await.unwrap();
    assert_eq!(text(&route.stub().await.fill(&key, loaded(0, "new")).await), "new");
    hung.send(loaded(attempt, "old"));
    assert_eq!(hung.value(call).await, "old");
    for node in &route.cluster.nodes {
        assert_eq!(value(node, &key).await, "new");
    }
}

async fn a_stale_hit_carries_its_refresh(route: Route<'_>) {
    let key = route.key("stale");
    let owner = &route.cluster.nodes[0];
    let mut stub = route.stub().await;
    stub.fill(&key, GetterResult { ttl_ms: Some(300), ..loaded(0, "old") }).await;
    // These Gets also make a hot copy, and must not use up the refresh.
    for mut reader in [route.stub().await, Stub::open(owner).await] {
        loop {
            let call = reader.get(&key);
            if reader.response(call).await.source() == wire::Source::Stale {
                break;
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
    let call = stub.get_or_load(&key);
    assert_eq!(stub.value(call).await, "old");
    let refresh = stub.loads.pop_front().expect("the refresh must not follow the answer");
    stub.send(loaded(refresh.attempts[0].id, "new"));
    let sent = Instant::now();
    while value(owner, &key).await != "new" {
        assert!(sent.elapsed() < TIMEOUT);
    }
}

async fn missing_keys_load_together_with_separate_results(route: Route<'_>) {
    let keys = ["found", "cached", "failed"].map(|name| route.key(name));
    let wanted = Wanted::Keys(Keys { keys: keys.clone().map(Bytes::from).into(), packed: false });
    let mut first = route.stub().await;
    first.fill(&keys[1], loaded(0, "hit")).await;
    first.call(wanted.clone(), true);
    assert_eq!(first.load().await.attempts.len(), 2);
    let mut stub = route.stub().await;
    let call = stub.call(wanted, true);
    stub.flush().await;
    drop(first);
    let mut attempts = stub.load().await.attempts;
    attempts.sort_by_key(|attempt| attempt.key != keys[0]);
    assert_eq!(attempts.iter().map(|attempt| &attempt.key).collect::<Vec<_>>(), [&keys[0], &keys[2]]);
    stub.send(result(attempts[1].id, Outcome::Failure(GetterFailure { code: 0, message: "broken".into() })));
    stub.send(loaded(attempts[0].id, "value"));
    let Answer::GetMany(many) = stub.answer(call).await else { panic!("no results") };
    let texts = many.results.into_iter().map(|result| match result.result.unwrap() {
        key_result::Result::Response(response) => text(&response),
        key_result::Result::Failure(failure) => failure.message,
    });
    assert_eq!(texts.collect::<Vec<_>>(), ["value", "hit", "getter: broken"]);
}

async fn a_large_value_arrives_in_parts(route: Route<'_>) {
    let key = route.key("large");
    let part = "0123456789abcdef".repeat(8 << 10);
    let mut stub = route.stub().await;
    let mut load = async |parts| {
        let call = stub.get_or_load(&key);
        let attempt = stub.attempt().await;
        (0..parts).for_each(|_| stub.send(result(attempt, Outcome::Part(part.clone().into()))));
        stub.send(loaded(attempt, "end"));
        stub.answer(call).await
    };
    assert!(
        matches!(load(64).await, Answer::Failure(failure) if failure.message.contains("more than 8388608"))
    );
    load(4).await;
    assert!(value(&route.cluster.nodes[0], &key).await == part.repeat(4) + "end");
    let loaded_at = Instant::now();
    while metric(&route.cluster.nodes[route.node], "groupcache_incoming_bytes").await > 0 {
        assert!(loaded_at.elapsed() < TIMEOUT, "the value's reservation is never released");
    }
}

async fn a_load_passes_between_nodes(cluster: &Cluster) {
    let key = cluster.key_of(0, "passed");
    let mut loading = Stub::open(&cluster.nodes[0]).await;
    loading.get_or_load(&key);
    loading.attempt().await;
    for node in [1, 0, 1] {
        let mut next = Stub::open(&cluster.nodes[node]).await;
        // The fetch that this starts knows of no getter.
        next.get(&key);
        next.flush().await;
        next.get_or_load(&key);
        next.flush().await;
        assert_eq!(next.loads, []);
        loading = next;
        loading.attempt().await;
    }
}

#[tokio::test]
async fn the_load_timeout_fails_all_waiters_and_frees_the_key() {
    let cluster = Cluster::start(1, configuration(&json!({ "loadTimeoutMilliseconds": 1_500 }))).await;
    let mut stub = Stub::open(&cluster.nodes[0]).await;
    let calls = [stub.get_or_load("k"), stub.get_or_load("k")];
    let hung = stub.attempt().await;
    for call in calls {
        let failure = stub.failure(call).await;
        assert_eq!((failure.code.into(), &*failure.reason), (Code::DeadlineExceeded, "LOADER_FAILED"));
    }
    assert_eq!(stub.canceled, [hung]);
    stub.send(loaded(hung, "late"));
    assert_eq!(text(&stub.fill("k", loaded(0, "value")).await), "value");
}

#[tokio::test]
async fn a_getter_runs_again_if_the_owner_dies() {
    let mut cluster = Cluster::start(2, configuration(&json!({}))).await;
    let mut stub = Stub::open(&cluster.nodes[0]).await;
    let call = stub.get_or_load(&cluster.key_of(1, "key"));
    let lost = stub.attempt().await;
    cluster.nodes.remove(1).kill().await;
    let attempt = stub.attempt().await;
    assert_eq!(stub.canceled, [lost]);
    stub.send(loaded(attempt, "value"));
    assert_eq!(stub.value(call).await, "value");
}

#[tokio::test]
async fn a_getter_needs_the_right_to_set_until_it_returns() {
    let (node, _tokens) = start_without_snapshot().await;
    let mut cluster = Cluster { nodes: vec![node], configuration: configuration(&json!({})) };
    let access = |verbs: &[Verb]| {
        Some(Access {
            open: false,
            tokens: vec![rule("reader", &[], &[Verb::Get]), rule("writer", &[], verbs)],
        })
    };
    cluster.configuration.access = access(&[Verb::Get, Verb::Set]);
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    let mut reader = Stub::with_token(&cluster.nodes[0], READER).await;
    let call = reader.get_or_load("k");
    assert_eq!(reader.failure(call).await.reason, "NOT_ALLOWED");

    let mut writer = Stub::with_token(&cluster.nodes[0], WRITER).await;
    let call = writer.get_or_load("k");
    let attempt = writer.attempt().await;
    reader.send(loaded(attempt, "from another stream"));
    reader.flush().await;
    cluster.configuration.access = access(&[Verb::Get]);
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    writer.send(loaded(attempt, "revoked"));
    assert_eq!(writer.failure(call).await.reason, "NOT_CACHED");
}

#[tokio::test]
async fn a_full_backlog_delays_neither_hits_nor_results_nor_deadlines() {
    let small = |mut config: Config| {
        config.member.memory = Memory::detect(Some(32 << 20), 75);
        config
    };
    // Thousands of calls share the node's thread, and must not cost it its lease.
    let configuration = Configuration { staleness_bound_ms: 10_000, ..configuration(&json!({})) };
    let cluster = Cluster::start_with(1, configuration, small).await;
    let node = &cluster.nodes[0];
    let mut stub = Stub::open(node).await;
    stub.fill("hit", loaded(0, "hit")).await;
    let key = "k".repeat(1_000);
    let waiting: Vec<_> = (0..1_000).map(|_| stub.get_or_load(&key)).collect();
    let attempt = stub.attempt().await;
    stub.deadline_ms = 50;
    let queued = stub.get("missing");
    assert_eq!(stub.failure(queued).await.reason, "DEADLINE");
    stub.deadline_ms = 0;
    let excess: Vec<_> = (0..4_000).map(|_| stub.get_or_load(&key)).collect();
    assert_eq!(stub.failure(excess[3_999]).await.reason, "NO_ROOM");
    let hit = stub.get("hit");
    assert_eq!(stub.value(hit).await, "hit");
    assert_eq!(text(&Stub::open(node).await.fill("other", loaded(0, "served")).await), "served");
    stub.send(loaded(attempt, "value"));
    for call in waiting {
        assert_eq!(stub.value(call).await, "value");
    }
    assert_eq!(stub.loads, []);
}

#[tokio::test]
async fn results_that_fill_the_budget_for_requests_fail_loads_and_not_the_stream() {
    let small = |mut config: Config| {
        config.member.memory = Memory::detect(Some(32 << 20), 75);
        config
    };
    let cluster = Cluster::start_with(1, configuration(&json!({})), small).await;
    let mut stub = Stub::open(&cluster.nodes[0]).await;
    let mut loads = Vec::new();
    for index in 0..40 {
        let call = stub.get_or_load(&format!("key-{index}"));
        loads.push((call, stub.attempt().await));
    }
    // More than ten of these fit into the working memory, but not all.
    let part = Bytes::from(vec![b'v'; 200 << 10]);
    for (_, attempt) in &loads {
        stub.send(result(*attempt, Outcome::Part(part.clone())));
    }
    let (excess, _) = loads.pop().unwrap();
    assert_eq!(stub.failure(excess).await.reason, "OVERLOADED");
    for (call, attempt) in loads.into_iter().take(10) {
        stub.send(loaded(attempt, ""));
        assert!(matches!(stub.answer(call).await, Answer::Part(_)));
    }
}

#[tokio::test]
async fn a_hit_passes_more_slow_calls_than_a_batch_runs() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    let mut stub = Stub::open(node).await;
    let call = stub.get_or_load("hit");
    assert_eq!(stub.value(call).await, "hit", "a group with a loader of its own ignores the getter");
    let call =
        |id, key: &'static str| wire::BatchCall { id, deadline_ms: 0, wanted: Some(Wanted::Key(key.into())) };
    let calls = (0..300).map(|id| call(id, "slow")).chain([call(300, "hit")]).collect();
    let groups = vec![wire::GroupCalls { group: "users".into(), calls }];
    let request = tokio_stream::once(wire::BatchRequest { groups, withdrawn: Vec::new() });
    let mut responses = client(node).await.batch(request).await.unwrap().into_inner();
    let mut answers = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        source.release_slow_loads(response.answers.len());
        answers.extend(response.answers);
    }
    assert_eq!((answers[0].id, answers.len()), (300, 301));
    assert!(answers.iter().all(|answer| matches!(answer.answer, Some(Answer::Get(_)))));
}

#[tokio::test]
async fn an_invalid_message_ends_a_session_with_its_cause() {
    let node = start(config("a")).await;
    for (body, code, cause) in [
        (framed(false, &vec![0; 1 << 20])[..9].to_vec(), Code::OutOfRange, "262144"),
        (framed(false, &[0; 9])[..7].to_vec(), Code::Internal, "within"),
        (framed(false, &[0xff]), Code::Internal, "decode"),
        (framed(true, &[]), Code::Internal, "compressed"),
    ] {
        let received = send(node.data, "/groupcache.v1.SessionService/Session", ("", ""), body).await;
        assert_eq!(received.code, code);
        assert!(received.headers["grpc-message"].to_str().unwrap().contains(cause), "{received:?}");
    }
}
