//! Tests of what an HTTP loader sends, and what it makes of the responses, with a server that answers from a script.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::loader::{Loader, SourceError};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::loaders::breaker::Circuit;
use crate::loaders::budget::LoadMemory;
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::settings;
use crate::loaders::metrics::LoadMetrics;
use crate::loaders::test_servers::{Protocol, Reply, get, loader, patient, serve};
use crate::secrets::Secrets;

mod rfc_9111;

const MINUTE: Duration = Duration::from_secs(60);

/// A guarded loader and its server.
struct Api {
    guard: Guard,
    /// The heads of the requests.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Api {
    /// Each response is a status, and headers on further lines. The last one is repeated. One with the header `slow`
    /// takes a second.
    async fn start(responses: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1/{{+key}}?token=secret", listener.local_addr().unwrap());
        let mut responses: VecDeque<String> =
            responses.iter().map(|head| head.replace('\n', "\r\n")).collect();
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let log = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap());
                }
                log.lock().push(String::from_utf8(head).unwrap());
                let head =
                    if responses.len() > 1 { responses.pop_front().unwrap() } else { responses[0].clone() };
                if head.contains("\nslow: ") {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let template = UrlTemplate::parse(&url).unwrap();
        let resolver = Resolver::system(&template.target());
        let settings = LoaderSettings { timeout: MINUTE, max_attempts: 3, ..settings(64, 64, 1) };
        let limits = CacheLimits { max_value_bytes: 1 << 20, ttl: Some(MINUTE), negative_ttl: Some(MINUTE) };
        let credentials = Credentials::new(settings.credentials.clone(), Secrets::new(PathBuf::new()));
        let budget = LoadMemory::new(8 << 20).group();
        let loader = HttpLoader::new(&settings, template, resolver, limits, credentials, budget);
        let guard = Guard::around(Box::new(loader), &"users".into(), &settings, &LoadMetrics::default());
        Api { guard, requests }
    }

    async fn load(&self, key: &str, cached: &Metadata) -> Result<SourceAnswer, SourceError> {
        let key = Key::new(key.to_owned(), 100).unwrap();
        let request = LoadRequest { group: "users".into(), key, deadline: Instant::now() + MINUTE };
        self.guard.load(request, cached.clone()).await
    }

    async fn get(&self, key: &str) -> Result<SourceAnswer, SourceError> {
        self.load(key, &Metadata::default()).await
    }

    fn last_request(&self, key: &'static str) -> Option<LastRequest> {
        self.guard.last_request(&Key::new(key, 100).unwrap())
    }
}

/// True if the TTL is the `expected` seconds, less at most the whole seconds that a busy host has delayed the load.
fn is_ttl(ttl: Option<Duration>, expected: u64, began: Instant) -> bool {
    let least = expected.saturating_sub(began.elapsed().as_secs());
    (least..=expected).any(|seconds| ttl == Some(Duration::from_secs(seconds)))
}

#[tokio::test]
async fn a_value_is_revalidated_with_its_validator() {
    let date = "Sun, 06 Nov 1994 08:49:37 GMT";
    for (validator, condition) in [
        ("etag: W/\"1\"".to_owned(), "if-none-match: W/\"1\"".to_owned()),
        (format!("last-modified: {date}"), format!("if-modified-since: {date}")),
    ] {
        let value = format!("203 OK\ncontent-type: text/csv\ncache-control: max-age=5\n{validator}");
        let api = Api::start(&[&value, "304 Not Modified"]).await;
        let first = api.get("k").await.unwrap();
        assert_eq!(first.outcome, Some(Outcome::Value(Bytes::new())));
        assert_eq!(first.metadata.content_type(), Some("text/csv"));
        let began = Instant::now();
        let second = api.load("k", &first.metadata).await.unwrap();
        assert!(is_ttl(second.ttl, 5, began), "{second:?}");
        assert_eq!(second, SourceAnswer::not_modified(second.ttl, first.metadata));

        let requests = api.requests.lock().clone();
        assert!(!requests[0].contains("if-") && requests[1].contains(&condition), "{requests:?}");
        assert!(requests.iter().all(|head| head.to_lowercase().contains("no-cache\r\n")), "{requests:?}");
        let unasked = api.get("k").await.unwrap_err();
        assert!(!unasked.status.is_about_key && unasked.to_string().contains("304"), "{unasked:?}");
    }
}

#[tokio::test]
async fn gone_is_no_such_key() {
    let began = Instant::now();
    let gone = Api::start(&["410 Gone\ncache-control: max-age=5"]).await.get("k").await.unwrap();
    assert!(gone.outcome == Some(Outcome::NotFound) && is_ttl(gone.ttl, 5, began), "{gone:?}");
    assert_eq!(gone.metadata.http_status(), Some(410));
}

#[tokio::test]
async fn callers_learn_the_url_and_the_location_without_secrets() {
    let api = Api::start(&["301 Moved\nlocation: /v1/a/b/?token=secret&x=1"]).await;
    let moved = api.get("a/b?x=1").await.unwrap_err();
    assert!(moved.status.is_about_key && !moved.to_string().contains("secret"), "{moved:?}");
    let location = moved.status.location.unwrap();
    assert!(
        location.starts_with("http://") && location.ends_with("/v1/a/b/?token=[hidden]&x=1"),
        "{location}"
    );
    assert!(api.requests.lock()[0].starts_with("GET /v1/a/b?token=secret&x=1 HTTP/1.1"));
    let LastRequest { url, status } = api.last_request("a/b?x=1").unwrap();
    assert!(url.ends_with("/v1/a/b?token=[hidden]&x=1") && status == Some(301), "{url}: {status:?}");

    assert!(api.get("../admin").await.unwrap_err().status.is_about_key);
    assert_eq!((api.requests.lock().len(), api.last_request("../admin")), (1, None));
}

/// Fails if a retry or another key reaches the source during its pause, or if the breaker replaces the remaining time.
#[tokio::test]
async fn a_source_that_sends_retry_after_gets_no_loads_until_then() {
    for status in [429, 503] {
        let api = Api::start(&[&format!("{status} Busy\nretry-after: 3600")]).await;
        let keys: Vec<String> = (0..30).map(|number| number.to_string()).collect();
        let mut errors = join_all(keys.iter().map(|key| api.get(key))).await;
        let sent = api.requests.lock().len();
        errors.extend(join_all(keys.iter().map(|key| api.get(key))).await);
        for error in errors.into_iter().map(Result::unwrap_err) {
            assert_eq!((error.status.http_status, error.status.is_about_key), (Some(status), false));
            assert!(error.status.retry_after.is_some_and(|left| left <= MINUTE), "{error:?}");
            assert!(!error.to_string().contains("attempts"), "{error}");
        }
        assert_eq!((api.requests.lock().len(), api.guard.circuit()), (sent, Circuit::Closed));

        tokio::time::pause();
        tokio::time::advance(MINUTE).await;
        tokio::time::resume();
        api.get("later").await.unwrap_err();
        assert_eq!(api.requests.lock().len(), sent + 1);
    }
}

#[tokio::test]
async fn a_page_with_too_many_tags_is_returned_and_one_with_a_huge_head_fails_alone() {
    let server = serve(|request| {
        let count: usize = request.uri().path()[1..].parse().unwrap();
        let tags: Vec<_> = (0..count).map(|tag| format!("product-{tag:05}")).collect();
        Some(Reply::page(200).with_header(&format!("surrogate-key: {}", tags.join(" "))))
    });
    let guard = loader(Protocol::Http, &[server.await], &patient());
    assert!(get(&guard, 5_000).await.unwrap().metadata.has_invalid_tags());
    for count in 25_000..25_025 {
        let error = get(&guard, count).await.unwrap_err();
        assert!(!error.status.is_about_key && error.to_string().contains("262144 bytes"), "{error}");
    }
    assert!(!get(&guard, 1).await.unwrap().metadata.has_invalid_tags());
}

/// A server whose application has the version `tag` and compares validators as text, behind a filter that turns that
/// ETag into `issued`. Returns whether each of three revalidations got a 304.
async fn revalidations(tag: &'static str, issued: &'static str) -> [bool; 3] {
    let server = serve(move |request| {
        let is_current = request.headers().get(IF_NONE_MATCH).is_some_and(|sent| sent == tag);
        Some(Reply::page(if is_current { 304 } else { 200 }).with_header(&format!("etag: {issued}")))
    });
    let guard = loader(Protocol::Http, &[server.await], &patient());
    let mut cached = Metadata::default();
    cached.set_etag(issued).unwrap();
    let mut confirmed = [false; 3];
    for (key, is_confirmed) in confirmed.iter_mut().enumerate() {
        let answer = guard.load(request_for(key), cached.clone()).await.unwrap();
        *is_confirmed = answer.outcome.is_none();
    }
    confirmed
}

fn request_for(key: usize) -> LoadRequest {
    let key = Key::new(key.to_string(), 100).unwrap();
    LoadRequest { group: "users".into(), key, deadline: Instant::now() + MINUTE }
}

#[tokio::test]
async fn an_etag_that_compression_has_changed_costs_one_transfer() {
    for (tag, issued) in [
        (r#""1-a""#, r#""1-a-gzip""#),
        (r#""1""#, r#""1-br""#),
        (r#""1""#, r#""1-zstd""#),
        (r#""1""#, r#""1--gzip""#),
        (r#""1""#, r#""1;gzip""#),
        (r#""1""#, r#""1"-gzip"#),
        (r#"W/"1""#, r#"W/"1-gzip""#),
        (r#""1""#, r#"W/"1""#),
    ] {
        assert_eq!(revalidations(tag, issued).await, [false, true, true], "{issued}");
        assert_eq!(revalidations(issued, issued).await, [true; 3], "{issued}");
    }
}

/// The suffix is a part of this source's own ETags, and the value that has changed has the ETag without it.
#[tokio::test]
async fn a_changed_value_is_not_confirmed_by_a_shortened_etag() {
    assert_eq!(revalidations_of_changed(r#""1-gzip""#, r#""1""#).await, 0);
    assert_eq!(revalidations_of_changed(r#""1-gzip""#, r#""2-gzip""#).await, 0);
}

/// How many of twenty revalidations of `cached` get a 304 from a correct server whose ETag is `current`.
async fn revalidations_of_changed(cached: &str, current: &'static str) -> usize {
    let server = serve(move |request| {
        let sent = request.headers()[IF_NONE_MATCH].to_str().unwrap();
        let is_current = sent.split(',').any(|tag| tag.trim() == current);
        Some(Reply::page(if is_current { 304 } else { 200 }).with_header(&format!("etag: {current}")))
    });
    let guard = loader(Protocol::Http, &[server.await], &patient());
    let mut metadata = Metadata::default();
    metadata.set_etag(cached).unwrap();
    let mut confirmed = 0;
    for key in 0..20 {
        let answer = guard.load(request_for(key), metadata.clone()).await.unwrap();
        confirmed += usize::from(answer.outcome.is_none());
    }
    confirmed
}
