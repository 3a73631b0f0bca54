//! Every kind of read on every port is denied, shed, ended at its deadline and counted in the same way.

use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::load_token_service_client::LoadTokenServiceClient;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::{
    Failure, GetManyRequest, GetManyResponse, GetOrLoadRequest, GetRequest, Keys, StreamRequest,
    batch_answer, key_result, stream_response,
};
use groupcache_proto::cluster::Verb;
use groupcache_proto::family::{self, group_cache_client::GroupCacheClient};
use groupcache_ring::Version;
use http::Uri;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::json;
use tempfile::TempDir;
use tonic::{Code, Request, Status};

use crate::edit_settings::EditSettings;
use crate::redis;
use crate::session_stub::Stub;
use crate::shedding::{CALLS, SHED, assert_sheds, overload};
use crate::support::{Cluster, Source, apply, client, get, http, metric, set, value};
use crate::tokens::{OTHER, READER, WRITER, authorized, rule, start_with_tokens, start_with_tokens_and};
use crate::unread::{connect, over_http, start_with_memory};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// With its method and further headers.
    Http(&'static str, &'static str),
    Http2,
    Get,
    GetIfCached,
    GetWithFillToken,
    GetMany,
    GetOrLoad,
    StreamGet,
    StreamGetMany,
    Session,
    SessionGetMany,
    GoLibrary,
    /// With its command, and the arguments after the key.
    Redis(&'static str, &'static [&'static str]),
    /// A GET after a WATCH, which needs a key-value group.
    RedisWatched,
}

impl Kind {
    fn has_one_key(self) -> bool {
        !matches!(self, Kind::GetMany | Kind::StreamGetMany)
    }
}

/// Where the values of the group come from.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Values {
    Loader,
    Callers,
    Writes,
}

impl Values {
    const ALL: [Values; 3] = [Values::Loader, Values::Callers, Values::Writes];

    async fn start(self, source: &Source) -> (Cluster, TempDir) {
        let loader = match self {
            Values::Loader => return start_with_tokens(source).await,
            Values::Callers => "Caller",
            Values::Writes => "None",
        };
        let group = json!({"name": "users", "loader": loader, "maxBytes": "16Mi"});
        start_with_tokens_and(source, |configuration| {
            configuration.edit(|settings| settings["groups"][0] = group);
        })
        .await
    }

    fn kinds(self) -> impl Iterator<Item = Kind> {
        let watched = (self == Values::Writes).then_some(Kind::RedisWatched);
        let kinds = KINDS.into_iter().chain(IF_CACHED).chain(watched);
        // A key-value group has fill locks in place of load tokens.
        kinds.filter(move |kind| {
            self != Values::Writes || !matches!(*kind, Kind::GetOrLoad | HTTP_GET_OR_LOAD)
        })
    }
}

const HTTP_GET_OR_LOAD: Kind = Kind::Http("GET", "groupcache-load-ms: 1000\r\n");

const KINDS: [Kind; 21] = [
    Kind::Http("GET", ""),
    Kind::Http("GET", "cache-control: max-age=5\r\n"),
    HTTP_GET_OR_LOAD,
    Kind::Http("HEAD", ""),
    Kind::Http2,
    Kind::Get,
    Kind::GetWithFillToken,
    Kind::GetMany,
    Kind::GetOrLoad,
    Kind::StreamGet,
    Kind::StreamGetMany,
    Kind::Session,
    Kind::SessionGetMany,
    Kind::GoLibrary,
    Kind::Redis("GET", &[]),
    Kind::Redis("MGET", &[]),
    Kind::Redis("EXISTS", &[]),
    Kind::Redis("TTL", &[]),
    Kind::Redis("TYPE", &[]),
    Kind::Redis("STRLEN", &[]),
    Kind::Redis("GETRANGE", &["0", "1"]),
];

/// The kinds that never load.
const IF_CACHED: [Kind; 2] = [Kind::Http("GET", "cache-control: only-if-cached\r\n"), Kind::GetIfCached];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Answered,
    Denied,
    Shed,
    Late,
}

struct Caller<'a> {
    cluster: &'a Cluster,
    token: &'a str,
    /// 0: none.
    timeout_ms: u64,
}

impl Caller<'_> {
    async fn read(&self, kind: Kind, key: &str) -> Outcome {
        match kind {
            Kind::Http(method, headers) => self.over_http(method, headers, key).await,
            Kind::Http2 => self.over_http2(key).await,
            Kind::Redis(command, arguments) => self.over_redis(command, key, arguments, false).await,
            Kind::RedisWatched => self.over_redis("GET", key, &[], true).await,
            _ => match Box::pin(self.over_grpc(kind, key))
                .await
                .map_or_else(|status| status.code(), |()| Code::Ok)
            {
                Code::Ok | Code::NotFound => Outcome::Answered,
                Code::PermissionDenied => Outcome::Denied,
                Code::ResourceExhausted => Outcome::Shed,
                Code::DeadlineExceeded => Outcome::Late,
                code => panic!("{kind:?}: {code:?}"),
            },
        }
    }

    async fn over_http(&self, method: &str, headers: &str, key: &str) -> Outcome {
        let mut headers = format!("{headers}authorization: Bearer {}\r\n", self.token);
        if self.timeout_ms > 0 {
            headers += &format!("groupcache-timeout-ms: {}\r\n", self.timeout_ms);
        }
        let response =
            http(self.cluster.nodes[0].data, method, &format!("/v1/groups/users/keys/{key}"), &headers).await;
        if response.contains("problems/not-cached") {
            return Outcome::Answered;
        }
        outcome_of_status(response.split(' ').nth(1).unwrap())
    }

    async fn over_http2(&self, key: &str) -> Outcome {
        let mut request = over_http(key);
        let headers = request.headers_mut();
        headers.insert("authorization", format!("Bearer {}", self.token).parse().unwrap());
        if self.timeout_ms > 0 {
            headers.insert("groupcache-timeout-ms", self.timeout_ms.into());
        }
        let (mut sender, _connection) = connect(self.cluster.nodes[0].data).await;
        outcome_of_status(sender.send_request(request).await.unwrap().status().as_str())
    }

    async fn over_redis(&self, command: &str, key: &str, arguments: &[&str], is_watched: bool) -> Outcome {
        let key = format!("users:{key}");
        let mut redis = redis::Client::connect(self.cluster, 0).await;
        redis.call(&format!("AUTH {}", self.token), "+OK\r\n").await;
        if is_watched {
            redis.call(&format!("WATCH {key}"), "+OK\r\n").await;
        }
        redis.send(&[&[command, &key], arguments].concat()).await;
        match redis.read_line().await {
            line if line.starts_with("-NOPERM") => Outcome::Denied,
            line if line.starts_with("-ERR the node is overloaded") => Outcome::Shed,
            line if line.starts_with('-') => panic!("{line}"),
            _ => Outcome::Answered,
        }
    }

    async fn over_grpc(&self, kind: Kind, name: &str) -> Result<(), Status> {
        // With tonic's own channel, the client would enforce the deadline instead of the node.
        let plain = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
        let origin: Uri = format!("http://{}", self.cluster.nodes[0].data).parse().unwrap();
        let mut cache = CacheServiceClient::with_origin(plain.clone(), origin.clone());
        let key = Bytes::from(name.to_owned());
        let one = GetRequest {
            fill_token_wanted: kind == Kind::GetWithFillToken,
            only_if_cached: kind == Kind::GetIfCached,
            ..get(key.clone())
        };
        let many = GetManyRequest { group: "users".into(), keys: vec![key.clone()] };
        match kind {
            Kind::GetMany => first_result(cache.get_many(self.request(many)).await?.get_ref()),
            Kind::GetOrLoad => {
                let request =
                    self.request(GetOrLoadRequest { group: "users".into(), key, load_ms: 1000, renew_ms: 0 });
                LoadTokenServiceClient::with_origin(plain, origin).get_or_load(request).await.map(drop)
            }
            Kind::GoLibrary => {
                let request = self.request(family::GetRequest { group: "users".into(), key });
                GroupCacheClient::with_origin(plain, origin).get(request).await.map(drop)
            }
            Kind::StreamGet => self.on_stream(Call::Get(one)).await,
            Kind::StreamGetMany => self.on_stream(Call::GetMany(many)).await,
            Kind::Session => self.in_session(Wanted::Key(key)).await,
            Kind::SessionGetMany => {
                self.in_session(Wanted::Keys(Keys { keys: many.keys, packed: false })).await
            }
            _ => cache.get(self.request(one)).await.map(drop),
        }
    }

    async fn in_session(&self, wanted: Wanted) -> Result<(), Status> {
        let mut session = Stub::with_token(&self.cluster.nodes[0], self.token).await;
        session.deadline_ms = self.timeout_ms;
        let call = session.call(wanted, false);
        match session.answer(call).await {
            batch_answer::Answer::Failure(failure) => Err(status_of(&failure)),
            batch_answer::Answer::GetMany(response) => first_result(&response),
            _ => Ok(()),
        }
    }

    async fn on_stream(&self, call: Call) -> Result<(), Status> {
        let request = StreamRequest { id: 1, deadline_ms: self.timeout_ms, call: Some(call) };
        let requests = authorized(self.token, futures::stream::iter([request]));
        let mut responses = client(&self.cluster.nodes[0]).await.stream(requests).await?.into_inner();
        match responses.message().await?.unwrap().answer.unwrap() {
            stream_response::Answer::Failure(failure) => Err(status_of(&failure)),
            stream_response::Answer::GetMany(response) => first_result(&response),
            _ => Ok(()),
        }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = authorized(self.token, message);
        if self.timeout_ms > 0 {
            request.set_timeout(Duration::from_millis(self.timeout_ms));
        }
        request
    }
}

fn outcome_of_status(status: &str) -> Outcome {
    match status {
        "200" | "202" | "404" => Outcome::Answered,
        "403" => Outcome::Denied,
        "503" => Outcome::Shed,
        "504" => Outcome::Late,
        _ => panic!("HTTP status {status}"),
    }
}

fn first_result(response: &GetManyResponse) -> Result<(), Status> {
    match &response.results[0].result {
        Some(key_result::Result::Failure(failure)) => Err(status_of(failure)),
        _ => Ok(()),
    }
}

fn status_of(failure: &Failure) -> Status {
    Status::new(Code::from(failure.code), &failure.message)
}

#[tokio::test]
async fn a_denied_read_is_counted_once_and_learns_nothing_of_an_overload() {
    const DENIED: &str = r#"groupcache_access_refused_total{reason="not_allowed"}"#;
    let source = Source::start().await;
    let (mut cluster, _tokens) = start_with_tokens(&source).await;
    cluster.configuration.access.as_mut().unwrap().tokens = vec![rule("other", &["orders"], &[Verb::Get])];
    let node = &cluster.nodes[0];
    apply(node, cluster.snapshot(Version::new(1, 2))).await;
    overload(node, "users");

    let caller = Caller { cluster: &cluster, token: OTHER, timeout_ms: 0 };
    for (kind, denied) in Values::Loader.kinds().zip(1..) {
        assert_eq!(caller.read(kind, "k").await, Outcome::Denied, "{kind:?}");
        assert_eq!(metric(node, DENIED).await, denied, "{kind:?}");
    }
    assert_eq!((source.loads_of("k"), metric(node, SHED).await), (0, 0));
}

#[tokio::test]
async fn a_miss_and_a_hit_count_as_one_get_each() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens(&source).await;
    let group = cluster.nodes[0].groups().get("users").unwrap();
    let caller = Caller { cluster: &cluster, token: READER, timeout_ms: 0 };
    for (number, kind) in KINDS.into_iter().enumerate() {
        // The fast paths leave a large value to the router.
        for bytes in [1, 10_000] {
            let key = format!("k{number}-{bytes}");
            source.put(&key, &"v".repeat(bytes));
            let before = group.stats().gets;
            for gets in 1..=2 {
                assert_eq!(caller.read(kind, &key).await, Outcome::Answered, "{kind:?}");
                assert_eq!(group.stats().gets - before, gets, "{kind:?} of {bytes} bytes");
            }
        }
    }
}

#[tokio::test]
async fn in_an_overload_misses_are_shed_and_hits_of_one_key_are_not() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens(&source).await;
    let node = &cluster.nodes[0];
    let caller = Caller { cluster: &cluster, token: READER, timeout_ms: 0 };
    caller.read(Kind::Get, "cached").await;
    overload(node, "users");

    for (number, kind) in KINDS.into_iter().enumerate() {
        println!("{kind:?}");
        assert_sheds(node, &source, &number.to_string(), async |key| {
            caller.read(kind, key).await == Outcome::Shed
        })
        .await;
        if kind.has_one_key() {
            for _ in 0..CALLS / 4 {
                assert_eq!(caller.read(kind, "cached").await, Outcome::Answered);
            }
        }
    }
}

async fn store(cluster: &Cluster, key: &str, bytes: usize) {
    client(&cluster.nodes[0]).await.set(authorized(WRITER, set(key, vec![b'v'; bytes]))).await.unwrap();
}

#[tokio::test]
async fn in_every_kind_of_group_a_read_counts_once_and_only_a_value_is_a_hit() {
    for values in Values::ALL {
        let source = Source::start().await;
        let (cluster, _tokens) = values.start(&source).await;
        store(&cluster, "small", 1).await;
        store(&cluster, "large", 10_000).await;
        let group = cluster.nodes[0].groups().get("users").unwrap();
        let caller = Caller { cluster: &cluster, token: WRITER, timeout_ms: 0 };
        for (number, kind) in values.kinds().enumerate() {
            for (key, hits) in [("small", 1), ("large", 1), (&format!("none-{number}"), 0)] {
                let case = format!("{kind:?} of {key} with {values:?}");
                let before = group.stats();
                assert_eq!(caller.read(kind, key).await, Outcome::Answered, "{case}");
                let after = group.stats();
                assert_eq!(after.gets - before.gets, 1, "{case}");
                assert_eq!(after.hits - before.hits, hits, "{case}");
                assert_eq!(after.main_hits - before.main_hits, hits, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn in_every_kind_of_group_an_overload_sheds_misses_and_no_hit_of_one_key() {
    for values in Values::ALL {
        let source = Source::start().await;
        let (cluster, _tokens) = values.start(&source).await;
        store(&cluster, "cached", 1).await;
        let node = &cluster.nodes[0];
        overload(node, "users");

        let caller = Caller { cluster: &cluster, token: WRITER, timeout_ms: 0 };
        let mut shed = 0;
        for (number, kind) in values.kinds().enumerate() {
            let mut answered = 0;
            while caller.read(kind, &format!("none-{number}-{answered}")).await != Outcome::Shed {
                answered += 1;
                assert!(answered < CALLS, "{kind:?} with {values:?} is not shed");
            }
            shed += 1;
            if kind.has_one_key() {
                for _ in 0..CALLS / 4 {
                    assert_eq!(
                        caller.read(kind, "cached").await,
                        Outcome::Answered,
                        "{kind:?} with {values:?}"
                    );
                }
            }
        }
        assert_eq!(metric(node, SHED).await, shed, "{values:?}");
    }
}

/// Most of them find no memory to keep their value while they wait, and look it up again.
#[tokio::test]
async fn hits_whose_values_are_dropped_while_they_wait_are_counted_once() {
    const GETS: u64 = 100;
    const BYTES: usize = 60_000;
    let source = Source::start().await;
    source.put("large", &"v".repeat(BYTES));
    let cluster = start_with_memory(&source, 32 << 20).await;
    let node = &cluster.nodes[0];
    let group = node.groups().get("users").unwrap();
    value(node, "large").await;

    let mut session = Stub::open(node).await;
    let calls: Vec<u64> = (0..GETS).map(|_| session.get("large")).collect();
    for call in calls {
        assert_eq!(session.value(call).await.len(), BYTES);
    }
    assert_eq!(group.stats().gets, 1 + GETS, "in a session");

    let grpc = client(node).await;
    let unary = (0..GETS).map(async |_| grpc.clone().get(get("large")).await.unwrap());
    futures::future::join_all(unary).await;
    assert_eq!(group.stats().gets, 1 + 2 * GETS, "in calls of their own");
}

#[tokio::test]
async fn hits_that_wait_for_the_memory_of_their_session_are_counted_once_and_not_shed() {
    // Together they exceed one connection's share of the memory for responses.
    const GETS: u64 = 30;
    const BYTES: usize = 60_000;
    let source = Source::start().await;
    source.put("large", &"v".repeat(BYTES));
    let cluster = start_with_memory(&source, 128 << 20).await;
    let node = &cluster.nodes[0];
    value(node, "large").await;
    let mut session = Stub::open(node).await;
    overload(node, "users");

    let calls: Vec<u64> = (0..GETS).map(|_| session.get("large")).collect();
    for call in calls {
        assert_eq!(session.value(call).await.len(), BYTES);
    }
    assert_eq!(node.groups().get("users").unwrap().stats().gets, 1 + GETS);
}

/// Redis commands state no timeout.
#[tokio::test]
async fn a_read_whose_load_hangs_ends_at_its_deadline() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens(&source).await;
    let caller = Caller { cluster: &cluster, token: READER, timeout_ms: 50 };
    for kind in KINDS.into_iter().filter(|kind| !matches!(kind, Kind::Redis(..))) {
        assert_eq!(caller.read(kind, "slow-1").await, Outcome::Late, "{kind:?}");
    }
    let failed_loads = cluster.nodes[0].groups().get("users").unwrap().stats().load_failures;
    assert_eq!(failed_loads, 0, "the reads have waited for the load's own timeout");
}
