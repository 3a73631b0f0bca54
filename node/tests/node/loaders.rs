//! Loaders with limits for concurrency and memory: several keys in one call, large values, and stalled sources.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use groupcache_cluster::loader::{LoadError, Loaded, Loader};
use groupcache_member::configuration::UrlTemplate;
use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use groupcache_proto::loader::load_response::Outcome as LoadOutcome;
use groupcache_proto::loader::load_result::Result as KeyResult;
use groupcache_proto::loader::loader_service_server::{LoaderService, LoaderServiceServer};
use groupcache_proto::loader::{self, LoadManyResponse, LoadResponse, LoadResult};
use groupcache_sources::loaders::Loaders;
use groupcache_sources::loaders::budget::LoadMemory;
use groupcache_sources::loaders::metrics::LoadMetrics;
use groupcache_sources::secrets::Secrets;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Outcome;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use tower::util::MapRequestLayer;

use crate::fixtures::{self, CACHE_LIMITS, LONG, deadline, key, load, loaded, make_loader, settings};

const MIB: usize = 1 << 20;

/// A loader whose behavior depends on the group: `single` has no LoadMany, and `short` returns one result too few. The
/// value of a key that is a number has this many bytes.
#[derive(Clone, Default)]
struct Source {
    calls: Arc<Mutex<Vec<String>>>,
    /// The authority of each call, which names the loader that is meant.
    authorities: Arc<Mutex<Vec<String>>>,
}

impl Source {
    async fn start(&self) -> LoaderKind {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap().to_string();
        let service = LoaderServiceServer::new(self.clone()).max_encoding_message_size(usize::MAX);
        let authorities = Arc::clone(&self.authorities);
        let log_authorities = MapRequestLayer::new(move |request: http::Request<tonic::body::Body>| {
            authorities.lock().extend(request.uri().authority().map(ToString::to_string));
            request
        });
        let server = tonic::transport::Server::builder().layer(log_authorities).add_service(service);
        let incoming = tonic::transport::server::TcpIncoming::from(listener).with_nodelay(Some(true));
        tokio::spawn(server.serve_with_incoming(incoming));
        LoaderKind::Grpc { target, authority: None }
    }

    /// The calls since the last time that a test took them.
    fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut *self.calls.lock())
    }
}

fn response(key: &Bytes) -> LoadResponse {
    let outcome = match &key[..] {
        b"none" => LoadOutcome::NotFound(loader::NotFound {}),
        _ => match std::str::from_utf8(key).unwrap().parse() {
            Ok(len) => LoadOutcome::Value(vec![b'x'; len].into()),
            Err(_) => LoadOutcome::Value(key.clone()),
        },
    };
    let content_type = String::from_utf8_lossy(key.strip_prefix(b"type=").unwrap_or_default()).into_owned();
    LoadResponse { outcome: Some(outcome), ttl_ms: Some(5), version: Some(7), content_type, tags: Vec::new() }
}

#[tonic::async_trait]
impl LoaderService for Source {
    async fn load(&self, request: Request<loader::LoadRequest>) -> Result<Response<LoadResponse>, Status> {
        let timeout = request.metadata().get("grpc-timeout").unwrap().to_str().unwrap().to_owned();
        let key = request.into_inner().key;
        self.calls.lock().push(format!("Load {} within {timeout}", key.escape_ascii()));
        if &key[..] == b"verbose" {
            return Err(Status::data_loss("no row ".repeat(10_000)));
        }
        if let Some(code) = key.strip_prefix(b"code=") {
            return Err(Status::new(tonic::Code::from_bytes(code), "no"));
        }
        Ok(Response::new(response(&key)))
    }

    async fn load_many(
        &self,
        request: Request<loader::LoadManyRequest>,
    ) -> Result<Response<LoadManyResponse>, Status> {
        let loader::LoadManyRequest { group, keys } = request.into_inner();
        self.calls.lock().push(format!("LoadMany {}", keys.len()));
        if group == "single" {
            return Err(Status::unimplemented("use Load"));
        }
        let failure =
            |code, message: &str| KeyResult::Failure(loader::Failure { code, message: message.into() });
        let result = |key: &Bytes| match &key[..] {
            b"fail" => Some(failure(15, "the disk is gone")),
            b"absent" => Some(failure(5, "no row")),
            b"denied" => Some(failure(7, &"no row ".repeat(1_000))),
            b"nothing" => None,
            _ => Some(KeyResult::Response(response(key))),
        };
        let mut results: Vec<_> = keys.iter().map(|key| LoadResult { result: result(key) }).collect();
        if group == "short" {
            results.pop();
        }
        Ok(Response::new(LoadManyResponse { results }))
    }
}

/// The loader of each group. They share this memory.
fn loaders(budget: &LoadMemory, groups: &[(&str, &LoaderKind)]) -> Vec<Arc<dyn Loader>> {
    let configured: Vec<_> = groups
        .iter()
        .map(|(group, kind)| (Arc::from(*group), CACHE_LIMITS, settings((*kind).clone())))
        .collect();
    let loaders = Loaders::new(budget.clone(), LoadMetrics::default(), Secrets::new(PathBuf::new()));
    loaders.make(&configured).iter().map(|loading| Arc::clone(loading.loader().unwrap())).collect()
}

async fn load_many<K: ToString>(
    loader: &Arc<dyn Loader>,
    group: &str,
    keys: impl IntoIterator<Item = K>,
) -> Vec<Result<Loaded, LoadError>> {
    let keys: Vec<_> = keys.into_iter().map(|text| key(&text)).collect();
    fixtures::load_many(loader, group, keys).await.into_iter().map(loaded).collect()
}

fn failure(code: i32, message: &str) -> Result<Loaded, LoadError> {
    Err(LoadError::Failed { code, message: format!("loader source: {message}").into() })
}

#[tokio::test]
async fn several_keys_are_loaded_in_one_call_with_a_result_for_each() {
    let source = Source::default();
    let loader = &loaders(&LoadMemory::new(8 << 20), &[("users", &source.start().await)])[0];
    assert_eq!(loader.status().max_keys, 8);
    let answers = load_many(loader, "users", ["ada", "none", "fail", "denied", "nothing", "absent"]).await;
    let loaded = |outcome| Loaded { outcome, ttl: Some(Duration::from_millis(5)), version: Some(7) };
    assert_eq!(answers[0], Ok(loaded(Outcome::Value("ada".into()))));
    assert_eq!(answers[1], Ok(loaded(Outcome::NotFound)));
    assert_eq!(answers[2], failure(15, "the disk is gone"));
    assert_eq!(answers[3], failure(7, &"no row ".repeat(1_000)[..256]), "the message is truncated");
    assert_eq!(answers[4], failure(2, "a result is neither a response nor a failure"));
    assert_eq!(answers[5], Ok(Loaded::not_found()));
    assert_eq!(source.take_calls(), ["LoadMany 6"]);
    assert_eq!(loader.status().max_keys, 256, "the loader has LoadMany");
}

#[tokio::test]
async fn a_result_has_its_content_type_and_says_whether_an_error_is_about_the_key() {
    let source = Source::default();
    let loader = &loaders(&LoadMemory::new(8 << 20), &[("users", &source.start().await)])[0];
    let one = |text: &str| {
        let request = groupcache_cluster::loader::LoadRequest {
            group: "users".into(),
            key: key(&text),
            deadline: deadline(),
        };
        loader.load(request, Metadata::default())
    };
    assert_eq!(one("type=text/csv").await.unwrap().metadata.content_type(), Some("text/csv"));
    assert!(one("type=a\r\nb").await.unwrap_err().to_string().contains("its content_type is not valid"));
    assert_eq!(one("code=5").await.unwrap().outcome, Some(Outcome::NotFound));
    for (code, is_about_key) in
        [(3, true), (7, true), (9, true), (2, false), (8, false), (12, false), (14, false)]
    {
        let error = one(&format!("code={code}")).await.unwrap_err();
        assert_eq!(error.status.is_about_key, is_about_key, "{code}");
    }

    let keys = ["type=text/csv", "ada", "denied", "fail"].iter().map(key).collect();
    let results = fixtures::load_many(loader, "users", keys).await;
    let results: Vec<_> = results
        .iter()
        .map(|result| {
            result.as_ref().map(|it| it.metadata.content_type()).map_err(|it| it.status.is_about_key)
        })
        .collect();
    assert_eq!(results, [Ok(Some("text/csv")), Ok(None), Err(true), Err(false)]);
}

#[tokio::test]
async fn a_long_error_message_is_truncated() {
    let source = Source::default();
    let loader = &loaders(&LoadMemory::new(8 << 20), &[("users", &source.start().await)])[0];
    let answer = load(loader, "users", key(&"verbose")).await;
    assert_eq!(answer, failure(15, &"no row ".repeat(100)[..256]));
}

#[tokio::test]
async fn a_call_has_the_configured_authority() {
    let source = Source::default();
    let LoaderKind::Grpc { target, .. } = source.start().await else { panic!("the source is a gRPC loader") };
    for authority in [None, Some("people.example:443".to_owned())] {
        let expected = authority.clone().unwrap_or(target.clone());
        let kind = LoaderKind::Grpc { target: target.clone(), authority };
        let loader = &loaders(&LoadMemory::new(8 << 20), &[("users", &kind)])[0];
        load(loader, "users", key(&"ada")).await.unwrap();
        assert_eq!(std::mem::take(&mut *source.authorities.lock()), [expected]);
    }
}

#[tokio::test]
async fn a_wrong_number_of_results_fails_the_whole_call() {
    let source = Source::default();
    let loader = &loaders(&LoadMemory::new(8 << 20), &[("short", &source.start().await)])[0];
    let errors = load_many(loader, "short", ["a", "b", "c"]).await;
    assert_eq!(errors.len(), 3);
    for error in errors.into_iter().map(Result::unwrap_err) {
        assert!(error.to_string().contains("source: LoadMany answered 2 results for 3 keys"), "{error}");
    }
    assert_eq!(source.take_calls(), ["LoadMany 3"]);
}

#[tokio::test]
async fn a_loader_without_load_many_gets_single_loads_from_then_on() {
    let source = Source::default();
    let loader = &loaders(&LoadMemory::new(8 << 20), &[("single", &source.start().await)])[0];
    for round in ["first", "second"] {
        let answers = load_many(loader, "single", ["a", "none"]).await;
        assert!(answers.iter().all(Result::is_ok), "{round}: {answers:?}");
        assert_eq!(loader.status().max_keys, 1);
    }
    let calls = source.take_calls();
    assert_eq!(calls.iter().filter(|call| call.starts_with("LoadMany")).count(), 1, "{calls:?}");
    assert_eq!(calls.iter().filter(|call| call.starts_with("Load ")).count(), 4, "{calls:?}");
    // The remaining time of 20 seconds, less a margin, in microseconds or milliseconds.
    let timeout = calls[1].rsplit(' ').next().unwrap();
    let number: u64 = timeout[..timeout.len() - 1].parse().unwrap();
    let millis = if timeout.ends_with('u') { number / 1_000 } else { number };
    assert!((10_000..20_000).contains(&millis), "{timeout}");
}

#[tokio::test]
async fn values_that_exceed_one_message_are_loaded_singly_and_later_in_smaller_calls() {
    let source = Source::default();
    let budget = LoadMemory::new(64 << 20);
    let loader = &loaders(&budget, &[("users", &source.start().await)])[0];
    let answers = load_many(loader, "users", vec![MIB; 10]).await;
    assert!(
        answers
            .iter()
            .all(|answer| matches!(answer, Ok(Loaded { outcome: Outcome::Value(v), .. }) if v.len() == MIB))
    );
    assert_eq!(source.take_calls().len(), 11);
    assert_eq!(loader.status().max_keys, 5);
    assert!(load_many(loader, "users", vec![MIB; 5]).await.iter().all(Result::is_ok));
    assert_eq!(source.take_calls(), ["LoadMany 5"]);
    // A single value that is too large is rejected before it is read.
    let error = load(loader, "users", key(&(9 * MIB))).await.unwrap_err();
    assert!(error.to_string().contains("its answer has 9437"), "{error}");
    assert_eq!(budget.taken(), 0);
}

/// Fails with HTTP/2 windows of the usual size: values that wait for memory then fill the connection, and the value
/// that has memory never arrives.
#[tokio::test]
async fn large_values_that_together_exceed_the_memory_are_all_loaded() {
    let patient = LoaderSettings { timeout: LONG, ..settings(Source::default().start().await) };
    let all =
        Loaders::new(LoadMemory::new(4 * MIB as u64), LoadMetrics::default(), Secrets::new(PathBuf::new()));
    let loader = &make_loader(&all, patient);
    let loads = (0..48).map(|number| load(loader, "users", key(&(2 * MIB - number))));
    let mut loads: FuturesUnordered<_> = loads.collect();
    // The limit is for each value, because all together take long on a busy host.
    let limit = Duration::from_secs(30);
    while let Some(result) = timeout(limit, loads.next()).await.expect("the loads block each other") {
        result.unwrap();
    }
}

/// Fails if the wait for memory, which happens inside the gRPC client, counts toward the loader's timeout.
#[tokio::test]
async fn a_response_may_wait_for_memory_for_longer_than_the_timeout() {
    let hasty =
        LoaderSettings { timeout: Duration::from_secs(3), ..settings(Source::default().start().await) };
    let budget = LoadMemory::new(2 * MIB as u64);
    let all = Loaders::new(budget.clone(), LoadMetrics::default(), Secrets::new(PathBuf::new()));
    let loader = &make_loader(&all, hasty);
    // The second one overdraws the budget.
    let held = [budget.group().reserve(2 * MIB as u64).await, budget.group().reserve(MIB as u64).await];
    let mut load = std::pin::pin!(load(loader, "users", key(&MIB)));
    assert!(timeout(Duration::from_secs(4), &mut load).await.is_err(), "it has no memory");
    drop(held);
    load.await.unwrap();
}

/// Starts an HTTP loader that announces a value of 1 MiB but never sends it.
async fn start_stalling_loader(request_count: Arc<Mutex<usize>>) -> LoaderKind {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let request_count = Arc::clone(&request_count);
            tokio::spawn(async move {
                let mut head = [0; 4096];
                let _ = stream.read(&mut head).await;
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1048576\r\n\r\n").await;
                *request_count.lock() += 1;
                let _ = stream.read(&mut head).await;
            });
        }
    });
    LoaderKind::Http(UrlTemplate::parse(&url).unwrap())
}

/// Fails if one group can use up the memory of all.
#[tokio::test]
async fn a_stalled_loader_does_not_delay_other_groups() {
    let request_count: Arc<Mutex<usize>> = Arc::default();
    let source = Source::default();
    let stalling = start_stalling_loader(Arc::clone(&request_count)).await;
    let working = source.start().await;
    let budget = LoadMemory::new(8 << 20);
    let loaders = loaders(&budget, &[("stalls", &stalling), ("users", &working)]);
    let stalled: Vec<_> = (0..20)
        .map(|number| {
            let loader = Arc::clone(&loaders[0]);
            tokio::spawn(async move { load(&loader, "stalls", key(&format!("k{number}"))).await })
        })
        .collect();
    while *request_count.lock() < 20 || budget.taken() < 4 << 20 {
        tokio::task::yield_now().await;
    }
    for number in 0..20 {
        let load = load(&loaders[1], "users", key(&(MIB - number)));
        timeout(Duration::from_secs(5), load).await.expect("the load is delayed").unwrap();
    }
    assert_eq!(budget.taken(), 4 << 20, "the stalled group may use half of the memory");
    for load in stalled {
        load.abort();
    }
}
