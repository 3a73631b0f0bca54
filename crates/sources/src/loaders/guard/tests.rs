//! Tests guards around loaders that hang, fail and recover, with a paused clock.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::join_all;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_member::configuration::{BreakerSettings, LoaderKind};
use groupcache_process::exposition;
use groupcache_settings::credentials::Credentials;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::*;
use crate::loaders::failure::{INVALID_ARGUMENT, OUT_OF_RANGE, UNIMPLEMENTED, UNKNOWN};

/// The settings of a loader with these limits.
pub(crate) fn settings(max_in_flight: usize, max_queued: usize, max_attempts: u32) -> LoaderSettings {
    LoaderSettings {
        name: "slow".into(),
        kind: LoaderKind::Grpc { target: "x:1".into(), authority: None },
        tls: None,
        tag_headers: None,
        sharing: None,
        credentials: Credentials::default(),
        timeout: Duration::from_secs(1),
        max_in_flight,
        max_queued,
        queue_timeout: Some(Duration::from_millis(250)),
        max_attempts,
        breaker: BreakerSettings {
            failure_percent: 50,
            window: Duration::from_secs(10),
            open: Duration::from_secs(5),
        },
    }
}

fn guard_around(inner: impl Loader, settings: &LoaderSettings) -> Arc<Guard> {
    Arc::new(Guard::new(Box::new(inner), &Arc::from("g"), settings, &LoadMetrics::default()))
}

fn guard_of_hanging_loader(max_in_flight: usize, max_queued: usize) -> Arc<Guard> {
    let hanging = FnLoader::new("slow", |_| std::future::pending());
    guard_around(hanging, &settings(max_in_flight, max_queued, 1))
}

pub(crate) fn request(key: &str) -> LoadRequest {
    let key = Key::new(key.to_owned(), 10).unwrap();
    LoadRequest { group: "g".into(), key, deadline: Instant::now() + Duration::from_secs(60) }
}

/// A key that has not been loaded before.
pub(crate) fn new_key() -> Key {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    Key::new(NEXT.fetch_add(1, Ordering::Relaxed).to_string(), 10).unwrap()
}

pub(crate) async fn admit(guard: &Guard, request: &LoadRequest) -> Result<Admission, LoadError> {
    guard.admit(&request.key, &|| request.deadline, &|| 1).await
}

pub(crate) async fn load_one(guard: &Guard, request: LoadRequest) -> Result<Loaded, LoadError> {
    guard.load(request, Metadata::NONE).await.map_err(|failure| failure.error)?.into_loaded()
}

/// Unlike [`Loader::load_many`], it tells the failure of the whole call from those of its keys.
pub(crate) async fn load_many(guard: &Guard, request: LoadManyRequest) -> Result<LoadResults, LoadError> {
    let results = guard.load_batch(request).await.map_err(|failure| failure.error)?;
    Ok(results.into_iter().map(|result| result.map_err(|failure| failure.error)?.into_loaded()).collect())
}

fn load(guard: &Arc<Guard>) -> tokio::task::JoinHandle<Result<Loaded, LoadError>> {
    let guard = Arc::clone(guard);
    tokio::spawn(async move {
        let request = LoadRequest { key: new_key(), ..request("k") };
        let _permit = admit(&guard, &request).await?;
        load_one(&guard, request).await
    })
}

/// A failure of another loader.
fn failure(name: &str, code: i32, what: &str) -> LoadError {
    crate::loaders::failure::failure(name, code, what).error
}

/// A loader that returns these results in order, and then repeats the last one. It counts the calls.
fn scripted(
    results: Vec<Result<Loaded, LoadError>>,
    settings: &LoaderSettings,
) -> (Arc<Guard>, Arc<AtomicUsize>) {
    let calls = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&calls);
    let inner = FnLoader::new("script", move |_| {
        let call = count.fetch_add(1, Ordering::Relaxed);
        let result = results.get(call).or(results.last()).cloned().unwrap();
        async move { result }
    });
    (guard_around(inner, settings), calls)
}

fn down() -> Result<Loaded, LoadError> {
    Err(failure("script", UNAVAILABLE, "it is down"))
}

#[tokio::test(start_paused = true)]
async fn a_hanging_load_ends_at_the_timeout() {
    let start = Instant::now();
    let error = load(&guard_of_hanging_loader(1, 1)).await.unwrap().unwrap_err();
    assert_eq!(error.to_string(), "loader slow: no answer within 1000 ms");
    assert_eq!(start.elapsed(), Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_load_is_shed_immediately_if_the_queue_is_full() {
    let guard = guard_of_hanging_loader(2, 1);
    let start = Instant::now();
    let permits = [load(&guard), load(&guard)];
    tokio::task::yield_now().await;
    assert_eq!(guard.in_flight(), 2);
    let queued = load(&guard);
    tokio::task::yield_now().await;
    let refused = load(&guard).await.unwrap().unwrap_err();
    assert!(refused.to_string().contains("its queue is full"), "{refused}");
    assert_eq!(start.elapsed(), Duration::ZERO);
    let late = queued.await.unwrap().unwrap_err();
    assert!(late.to_string().contains("timed out in the load queue"), "{late}");
    assert_eq!(start.elapsed(), Duration::from_millis(250));
    for permit in permits {
        assert!(matches!(permit.await.unwrap(), Err(LoadError::Failed { .. })));
    }
    assert_eq!(guard.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_temporary_failures_are_retried() {
    let (guard, calls) = scripted(vec![down(), down(), Ok(Loaded::value("v"))], &settings(1, 1, 3));
    let start = Instant::now();
    assert_eq!(load_one(&guard, request("k")).await, Ok(Loaded::value("v")));
    assert_eq!(calls.load(Ordering::Relaxed), 3);
    let elapsed = start.elapsed();
    assert!(elapsed >= Duration::from_millis(35) && elapsed <= Duration::from_millis(80), "{elapsed:?}");

    let (guard, calls) = scripted(vec![down()], &settings(1, 1, 3));
    let error = load_one(&guard, request("k")).await.unwrap_err();
    assert_eq!(error.to_string(), "loader script: it is down (after 3 attempts)");
    assert_eq!(calls.load(Ordering::Relaxed), 3);

    let (guard, calls) = scripted(vec![Err(failure("script", UNKNOWN, "no"))], &settings(1, 1, 3));
    assert_eq!(load_one(&guard, request("k")).await.unwrap_err().to_string(), "loader script: no");
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn no_retry_starts_if_it_could_not_end_in_time() {
    let (guard, calls) = scripted(vec![down()], &settings(1, 1, 5));
    let start = Instant::now();
    let deadline = start + Duration::from_millis(12);
    assert!(load_one(&guard, LoadRequest { deadline, ..request("k") }).await.is_err());
    assert_eq!((calls.load(Ordering::Relaxed), start.elapsed()), (1, Duration::ZERO));
    // A hanging attempt uses up the time of all.
    let guard = guard_around(FnLoader::new("slow", |_| std::future::pending()), &settings(1, 1, 5));
    let error = load_one(&guard, request("k")).await.unwrap_err();
    assert_eq!(error.to_string(), "loader slow: no answer within 1000 ms");
}

#[tokio::test(start_paused = true)]
async fn retries_add_at_most_a_fifth_to_the_calls_of_a_source_that_is_down() {
    let mut settings = settings(1, 1, 3);
    // So short that the breaker never opens, and every load is sent.
    settings.breaker.window = Duration::from_millis(10);
    let (guard, calls) = scripted(vec![down()], &settings);
    for _ in 0..1_000 {
        assert!(load_one(&guard, request("k")).await.is_err());
        tokio::time::advance(Duration::from_millis(2)).await;
    }
    let calls = calls.load(Ordering::Relaxed);
    assert!((1_100..=1_206).contains(&calls), "{calls} calls for 1000 loads");
}

#[tokio::test(start_paused = true)]
async fn the_loader_gets_an_earlier_deadline_and_no_call_without_time() {
    let deadlines = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&deadlines);
    let inner = FnLoader::new("deadlines", move |request: LoadRequest| {
        shared.lock().push(request.deadline - Instant::now());
        async { Ok(Loaded::not_found()) }
    });
    let guard = guard_around(inner, &settings(1, 1, 1));
    for left in [5_000, 1_000, 500, 50] {
        let deadline = Instant::now() + Duration::from_millis(left);
        load_one(&guard, LoadRequest { deadline, ..request("k") }).await.unwrap();
    }
    assert_eq!(*deadlines.lock(), [990, 990, 490, 45].map(Duration::from_millis));
    let deadline = Instant::now() + Duration::from_micros(900);
    let error = load_one(&guard, LoadRequest { deadline, ..request("k") }).await.unwrap_err();
    assert_eq!(error, failure("deadlines", DEADLINE_EXCEEDED, "no time was left to call it"));
    assert_eq!(deadlines.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn an_open_breaker_fails_fast_and_closes_with_the_first_success() {
    let script = [vec![down(); 20], vec![Ok(Loaded::not_found())]].concat();
    let (guard, calls) = scripted(script, &settings(4, 4, 1));
    for _ in 0..20 {
        assert!(load(&guard).await.unwrap().is_err());
    }
    assert_eq!(guard.circuit(), Circuit::Open);
    let start = Instant::now();
    let LoadError::Failed { code, message } = load(&guard).await.unwrap().unwrap_err() else {
        panic!("an open breaker is not an overload");
    };
    assert_eq!((code, start.elapsed()), (UNAVAILABLE, Duration::ZERO));
    for part in ["loader script: ", "of group g failed", "the next one is tried in 2"] {
        assert!(message.contains(part), "{message}");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 20);
    sleep(Duration::from_millis(275)).await;
    assert_eq!(guard.circuit(), Circuit::HalfOpen);
    assert_eq!(load(&guard).await.unwrap(), Ok(Loaded::not_found()));
    assert_eq!(guard.circuit(), Circuit::Closed);
    assert!(join_all((0..4).map(|_| load(&guard))).await.into_iter().all(|end| end.unwrap().is_ok()));
}

#[tokio::test(start_paused = true)]
async fn timeouts_open_the_breaker_but_full_queues_and_rejected_keys_do_not() {
    let hanging = guard_of_hanging_loader(20, 0);
    let loads: Vec<_> = (0..20).map(|_| load(&hanging)).collect();
    tokio::task::yield_now().await;
    for _ in 0..20 {
        assert!(matches!(load(&hanging).await.unwrap(), Err(LoadError::Overloaded { .. })));
    }
    assert_eq!(hanging.circuit(), Circuit::Closed);
    join_all(loads).await;
    assert_eq!(hanging.circuit(), Circuit::Open);

    // NOT_FOUND, ALREADY_EXISTS, PERMISSION_DENIED, FAILED_PRECONDITION and ABORTED have no constants.
    for code in [INVALID_ARGUMENT, 5, 6, 7, 9, 10, OUT_OF_RANGE] {
        let (guard, _) = scripted(vec![Err(failure("script", code, "not this key"))], &settings(1, 1, 1));
        for _ in 0..40 {
            assert!(load(&guard).await.unwrap().is_err());
        }
        assert_eq!(guard.circuit(), Circuit::Closed, "code {code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_key_closes_a_half_open_breaker() {
    let script = [vec![down(); 20], vec![Err(failure("script", 7, "not this key"))]].concat();
    let (guard, _) = scripted(script, &settings(4, 4, 1));
    for _ in 0..20 {
        assert!(load(&guard).await.unwrap().is_err());
    }
    sleep(Duration::from_millis(275)).await;
    assert!(load(&guard).await.unwrap().is_err());
    assert_eq!(guard.circuit(), Circuit::Closed);
}

type LoadResults = Vec<Result<Loaded, LoadError>>;

/// Loads several keys with the function `many`, and single keys with themselves as values. It records how many single
/// loads run at once.
struct BatchLoader {
    many: fn(&LoadManyRequest) -> Result<LoadResults, LoadError>,
    running: Arc<AtomicUsize>,
    most: Arc<AtomicUsize>,
}

impl Source for BatchLoader {
    fn name(&self) -> &str {
        "several"
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        _: Metadata,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        Box::pin(async move {
            let running = 1 + self.running.fetch_add(1, Ordering::Relaxed);
            self.most.fetch_max(running, Ordering::Relaxed);
            sleep(Duration::from_millis(10)).await;
            self.running.fetch_sub(1, Ordering::Relaxed);
            if request.key.as_bytes() == b"hangs" {
                return std::future::pending().await;
            }
            Ok(Loaded::value(request.key.to_bytes()).into())
        })
    }

    fn max_keys(&self) -> usize {
        100
    }

    fn load_many<'a>(
        &'a self,
        request: LoadManyRequest,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<KeyResults, Failure>> {
        Box::pin(
            async move { Ok((self.many)(&request)?.into_iter().map(|result| Ok(result?.into())).collect()) },
        )
    }
}

fn batch_guard(
    max_in_flight: usize,
    many: fn(&LoadManyRequest) -> Result<LoadResults, LoadError>,
) -> (Arc<Guard>, Arc<AtomicUsize>) {
    let most = Arc::new(AtomicUsize::new(0));
    let inner = BatchLoader { many, running: Arc::default(), most: Arc::clone(&most) };
    let guard = Guard::around(
        Box::new(inner),
        &Arc::from("g"),
        &settings(max_in_flight, 1, 1),
        &LoadMetrics::default(),
    );
    (Arc::new(guard), most)
}

fn keys(names: &[&str]) -> LoadManyRequest {
    let keys = names.iter().map(|name| Key::new((*name).to_owned(), 10).unwrap()).collect();
    LoadManyRequest { group: "g".into(), keys, deadline: Instant::now() + Duration::from_secs(60) }
}

const TWENTY: [&str; 20] =
    ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r", "s", "t"];

#[tokio::test(start_paused = true)]
async fn without_a_call_for_several_keys_single_loads_respect_the_limits() {
    for (max_in_flight, expected) in [(1, 1), (4, 4), (100, UNTRIED_KEYS)] {
        let (guard, most) =
            batch_guard(max_in_flight, |_| Err(failure("several", UNIMPLEMENTED, "no such call")));
        let _permit = admit(&guard, &request("k")).await.unwrap();
        let answers = load_many(&guard, keys(&TWENTY)).await.unwrap();
        let expected_answers: LoadResults = TWENTY.iter().map(|key| Ok(Loaded::value(*key))).collect();
        assert_eq!(answers, expected_answers);
        assert_eq!(most.load(Ordering::Relaxed), expected, "{max_in_flight} in flight");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_single_load_fails_alone() {
    let (guard, _) = batch_guard(4, |_| Err(failure("several", OUT_OF_RANGE, "too large")));
    let _permit = admit(&guard, &request("k")).await.unwrap();
    let start = Instant::now();
    let answers = load_many(&guard, keys(&["a", "hangs", "b"])).await.unwrap();
    assert_eq!((answers[0].clone(), answers[2].clone()), (Ok(Loaded::value("a")), Ok(Loaded::value("b"))));
    assert!(answers[1].as_ref().unwrap_err().to_string().contains("no answer within 1000 ms"));
    assert_eq!(start.elapsed(), Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_call_for_several_keys_counts_once_for_the_breaker() {
    let (guard, _) = batch_guard(4, |_| Err(failure("several", UNAVAILABLE, "down")));
    for _ in 0..19 {
        assert!(load_many(&guard, keys(&TWENTY)).await.is_err());
    }
    assert_eq!(guard.circuit(), Circuit::Closed);
    assert!(load_many(&guard, keys(&TWENTY)).await.is_err());
    assert_eq!(guard.circuit(), Circuit::Open);

    let some = |request: &LoadManyRequest| {
        let mut answers: LoadResults = vec![Err(failure("several", UNKNOWN, "bad row")); request.keys.len()];
        answers[1] = Ok(Loaded::not_found());
        Ok(answers)
    };
    let (guard, most) = batch_guard(4, some);
    for _ in 0..40 {
        assert_eq!(load_many(&guard, keys(&["a", "b", "c"])).await.unwrap()[1], Ok(Loaded::not_found()));
    }
    assert_eq!((guard.circuit(), most.load(Ordering::Relaxed)), (Circuit::Closed, 0));

    // One rejected key shows that the source is available.
    let (guard, _) = batch_guard(4, |request| {
        let mut answers: LoadResults = vec![Err(failure("several", UNKNOWN, "bad row")); request.keys.len()];
        answers[1] = Err(failure("several", 9, "not this key"));
        Ok(answers)
    });
    for _ in 0..40 {
        assert!(load_many(&guard, keys(&["a", "b", "c"])).await.unwrap().iter().all(Result::is_err));
    }
    assert_eq!(guard.circuit(), Circuit::Closed);
}

/// Catches: a load that ends after its group was removed, and creates the group's metrics again.
#[tokio::test(start_paused = true)]
async fn a_load_that_outlives_its_group_creates_no_metrics() {
    let metrics = LoadMetrics::default();
    let loader = FnLoader::new("source", |_| std::future::ready(Ok(Loaded::value("v"))));
    let guard = Guard::new(Box::new(loader), &Arc::from("g"), &settings(1, 1, 1), &metrics);
    metrics.end(&["g"]);
    let _permit = admit(&guard, &request("k")).await.unwrap();
    load_one(&guard, request("k")).await.unwrap();
    let mut registry = Registry::default();
    registry.register_collector(Box::new(metrics));
    let exported = exposition::prometheus(&registry).unwrap();
    assert!(!exported.contains("group=\"g\""), "{exported}");
}

#[tokio::test(start_paused = true)]
async fn a_source_that_fails_single_loads_too_gets_only_a_few_of_them() {
    let (guard, calls) = scripted(vec![down()], &settings(64, 1, 1));
    assert_eq!(load_many(&guard, keys(&TWENTY)).await.unwrap(), vec![down(); 20]);
    assert_eq!(calls.load(Ordering::Relaxed), UNTRIED_KEYS);
}

#[tokio::test(start_paused = true)]
async fn an_outage_opens_the_breaker_even_if_the_same_ten_keys_are_requested() {
    // 16 is UNAUTHENTICATED.
    for code in [UNAVAILABLE, UNIMPLEMENTED, 16] {
        let (guard, _) = scripted(vec![Err(failure("script", code, "no"))], &settings(1, 1, 1));
        for key in TWENTY[..10].repeat(2) {
            load_one(&guard, request(key)).await.unwrap_err();
        }
        assert_eq!(guard.circuit(), Circuit::Open, "code {code}");
    }
}
