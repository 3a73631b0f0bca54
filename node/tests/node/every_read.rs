//! Every kind of read on every port is denied, shed, ended at its deadline and counted in the same way.

use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::load_token_service_client::LoadTokenServiceClient;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::{
    Failure, GetManyRequest, GetManyResponse, GetOrLoadRequest, GetRequest, Keys, StreamRequest,
    batch_answer, key_result, stream_response,
};
use groupcache_proto::cluster::Verb;
use groupcache_proto::family::{self, group_cache_client::GroupCacheClient};
use groupcache_ring::Version;
use tonic::{Code, Request, Status};

use crate::redis;
use crate::session_stub::Stub;
use crate::shedding::{CALLS, SHED, assert_sheds, overload};
use crate::support::{Cluster, Source, apply, channel, client, get, http, metric, value};
use crate::tokens::{OTHER, READER, authorized, rule, start_with_tokens};
use crate::unread::start_with_memory;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// With its method and further headers.
    Http(&'static str, &'static str),
    Get,
    GetWithFillToken,
    GetMany,
    GetOrLoad,
    StreamGet,
    StreamGetMany,
    Session,
    SessionGetMany,
    GoLibrary,
    Redis(&'static str),
}

const KINDS: [Kind; 19] = [
    Kind::Http("GET", ""),
    Kind::Http("GET", "cache-control: max-age=5\r\n"),
    Kind::Http("GET", "groupcache-load-ms: 1000\r\n"),
    Kind::Http("HEAD", ""),
    Kind::Get,
    Kind::GetWithFillToken,
    Kind::GetMany,
    Kind::GetOrLoad,
    Kind::StreamGet,
    Kind::StreamGetMany,
    Kind::Session,
    Kind::SessionGetMany,
    Kind::GoLibrary,
    Kind::Redis("GET"),
    Kind::Redis("MGET"),
    Kind::Redis("EXISTS"),
    Kind::Redis("TTL"),
    Kind::Redis("TYPE"),
    Kind::Redis("STRLEN"),
];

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
            Kind::Redis(command) => self.over_redis(command, key).await,
            _ => match Box::pin(self.over_grpc(kind, key))
                .await
                .map_or_else(|status| status.code(), |()| Code::Ok)
            {
                Code::Ok | Code::NotFound => Outcome::Answered,
                Code::PermissionDenied => Outcome::Denied,
                Code::ResourceExhausted => Outcome::Shed,
                // tonic's client cancels a call at its timeout.
                Code::DeadlineExceeded | Code::Cancelled => Outcome::Late,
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
        match response.split(' ').nth(1) {
            Some("200" | "404") => Outcome::Answered,
            Some("403") => Outcome::Denied,
            Some("503") => Outcome::Shed,
            Some("504") => Outcome::Late,
            _ => panic!("{response}"),
        }
    }

    async fn over_redis(&self, command: &str, key: &str) -> Outcome {
        let mut redis = redis::Client::connect(self.cluster, 0).await;
        redis.call(&format!("AUTH {}", self.token), "+OK\r\n").await;
        redis.send(&[command, &format!("users:{key}")]).await;
        match redis.read_line().await {
            line if line.starts_with("-NOPERM") => Outcome::Denied,
            line if line.starts_with("-ERR the node is overloaded") => Outcome::Shed,
            line if line.starts_with('-') => panic!("{line}"),
            _ => Outcome::Answered,
        }
    }

    async fn over_grpc(&self, kind: Kind, name: &str) -> Result<(), Status> {
        let node = &self.cluster.nodes[0];
        let key = Bytes::from(name.to_owned());
        let one = GetRequest { fill_token_wanted: kind == Kind::GetWithFillToken, ..get(key.clone()) };
        let many = GetManyRequest { group: "users".into(), keys: vec![key.clone()] };
        match kind {
            Kind::GetMany => first_result(client(node).await.get_many(self.request(many)).await?.get_ref()),
            Kind::GetOrLoad => {
                let request = self.request(GetOrLoadRequest { group: "users".into(), key, load_ms: 1000 });
                LoadTokenServiceClient::new(channel(node.data).await).get_or_load(request).await.map(drop)
            }
            Kind::GoLibrary => {
                let request = self.request(family::GetRequest { group: "users".into(), key });
                GroupCacheClient::new(channel(node.data).await).get(request).await.map(drop)
            }
            Kind::StreamGet => self.on_stream(Call::Get(one)).await,
            Kind::StreamGetMany => self.on_stream(Call::GetMany(many)).await,
            Kind::Session => self.in_session(Wanted::Key(key)).await,
            Kind::SessionGetMany => {
                self.in_session(Wanted::Keys(Keys { keys: many.keys, packed: false })).await
            }
            _ => client(node).await.get(self.request(one)).await.map(drop),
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
    for (kind, denied) in KINDS.into_iter().zip(1..) {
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
        if !matches!(kind, Kind::GetMany | Kind::StreamGetMany | Kind::Redis("MGET")) {
            for _ in 0..CALLS / 4 {
                assert_eq!(caller.read(kind, "cached").await, Outcome::Answered);
            }
        }
    }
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
    for kind in KINDS.into_iter().filter(|kind| !matches!(kind, Kind::Redis(_))) {
        assert_eq!(caller.read(kind, "slow-1").await, Outcome::Late, "{kind:?}");
    }
    let failed_loads = cluster.nodes[0].groups().get("users").unwrap().stats().load_failures;
    assert_eq!(failed_loads, 0, "the reads have waited for the load's own timeout");
}
