//! Tests loaders with failing pods and bad keys: simulated ones with a paused clock, and real ones on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures::future::{BoxFuture, join_all};
use groupcache_cluster::loader::{LoadRequest, Loaded, SourceAnswer};
use groupcache_member::configuration::LoaderSettings;
use groupcache_store::metadata::Metadata;
use http::Method;
use tokio::time::{sleep, timeout};

use super::*;
use crate::loaders::breaker::Circuit;
use crate::loaders::failure::{UNAVAILABLE, failure};
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::settings;
use crate::loaders::health::Health;
use crate::loaders::metrics::LoadMetrics;
use crate::loaders::source::Source;
use crate::loaders::test_servers::{PATIENT, Protocol, Reply, get, loader, patient, serve};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behavior {
    Works,
    Fails,
    Hangs,
    AsksForPause,
}

use Behavior::{AsksForPause, Fails, Hangs, Works};

/// Simulated pods. The keys `Fails` and `Hangs` do that at each of them.
#[derive(Clone)]
struct Pods(Arc<Mutex<Vec<Pod>>>);

struct Pod {
    behavior: Behavior,
    loads: usize,
}

impl Pods {
    fn guarded(behaviors: &[Behavior], max_attempts: u32) -> (Pods, Guard) {
        let pods = behaviors.iter().map(|&behavior| Pod { behavior, loads: 0 }).collect();
        let pods = Pods(Arc::new(Mutex::new(pods)));
        let settings = settings(64, 64, max_attempts);
        (pods.clone(), Guard::around(Box::new(pods), &"users".into(), &settings, &LoadMetrics::default()))
    }

    fn set(&self, pod: usize, behavior: Behavior) {
        self.0.lock()[pod].behavior = behavior;
    }

    fn take_loads(&self, pod: usize) -> usize {
        std::mem::take(&mut self.0.lock()[pod].loads)
    }
}

impl Source for Pods {
    fn name(&self) -> &str {
        "pods"
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        _: Metadata,
        route: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        let mut pods = self.0.lock();
        let addresses: Vec<_> = (0..pods.len() as u16).map(|port| ([127, 0, 0, 1], port).into()).collect();
        let pod = &mut pods[route.choose(&addresses, |_| Connectivity::Ready).unwrap()];
        pod.loads += 1;
        let behavior = match request.key.as_bytes() {
            b"Fails" => Fails,
            b"Hangs" => Hangs,
            _ => pod.behavior,
        };
        Box::pin(async move {
            match behavior {
                Works => {
                    sleep(Duration::from_millis(20)).await;
                    Ok(Loaded::value("v").into())
                }
                Hangs => std::future::pending().await,
                Fails | AsksForPause => {
                    let mut failure = failure("pods", UNAVAILABLE, "no database");
                    failure.status.retry_after =
                        (behavior == AsksForPause).then_some(Duration::from_secs(60));
                    Err(failure)
                }
            }
        })
    }
}

/// Starts 100 loads of new keys per second, however long they take, and counts the failures.
async fn failures_in(seconds: u64, guard: &Guard) -> usize {
    static NEXT_KEY: AtomicUsize = AtomicUsize::new(0);
    let load = async |number| {
        sleep(Duration::from_millis(10 * number)).await;
        usize::from(get(guard, NEXT_KEY.fetch_add(1, Ordering::Relaxed)).await.is_err())
    };
    join_all((0..100 * seconds).map(load)).await.into_iter().sum()
}

#[tokio::test(start_paused = true)]
async fn a_sick_pod_is_ejected_within_ten_failures_and_returns_when_it_works() {
    for sickness in [Fails, Hangs] {
        for count in [2, 3] {
            let (pods, guard) = Pods::guarded(&vec![Works; count], 1);
            assert_eq!(failures_in(1, &guard).await, 0);
            pods.set(0, sickness);
            let failures = failures_in(6, &guard).await;
            assert!((1..=10).contains(&failures), "{sickness:?}, {count} pods: {failures}");
            assert_eq!((guard.ejected_addresses(), guard.health()), (1, Health::Answers));

            pods.take_loads(0);
            assert_eq!(failures_in(30, &guard).await, 0, "no caller waits for a probe");
            assert!((1..=5).contains(&pods.take_loads(0)), "probes back off");

            pods.set(0, Works);
            assert_eq!(failures_in(31, &guard).await, 0);
            pods.take_loads(0);
            failures_in(1, &guard).await;
            assert!(pods.take_loads(0) >= 25, "it gets its share again");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_goes_to_another_pod() {
    let (_, guard) = Pods::guarded(&[Fails, Works], 2);
    assert!(join_all((0..3).map(|key| get(&guard, key))).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn the_breaker_opens_only_when_no_pod_is_left_and_any_pod_closes_it() {
    for recovering in [0, 7] {
        let (pods, guard) = Pods::guarded(&[Fails; 8], 1);
        pods.set(7, Works);
        assert_eq!(failures_in(2, &guard).await, 7 * MAX_FAILURES as usize);
        pods.set(7, Fails);
        failures_in(4, &guard).await;
        assert_ne!(guard.circuit(), Circuit::Closed);
        assert!(matches!(guard.health(), Health::Fails(Cause::Unavailable, _)));
        pods.set(recovering, Works);
        failures_in(45, &guard).await;
        assert_eq!(failures_in(1, &guard).await, 0, "pod {recovering}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_asks_for_a_pause_gets_it_alone() {
    let (pods, guard) = Pods::guarded(&[AsksForPause, Works], 1);
    assert_eq!((failures_in(10, &guard).await, pods.take_loads(0)), (1, 1));
    pods.set(1, AsksForPause);
    pods.take_loads(1);
    assert_eq!(failures_in(10, &guard).await, 1000);
    assert_eq!((pods.take_loads(0), pods.take_loads(1)), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn one_bad_key_fails_no_other_whatever_its_share() {
    for bad_key in ["Fails", "Hangs"] {
        for count in [1, 2] {
            let (_, guard) = Pods::guarded(&vec![Works; count], 1);
            for other in 0..5 {
                for _ in 0..100 {
                    assert!(!get(&guard, bad_key).await.unwrap_err().status.is_about_key);
                }
                assert_eq!((guard.circuit(), guard.ejected_addresses()), (Circuit::Closed, 0), "{bad_key}");
                get(&guard, other).await.unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_popular_bad_key_does_not_keep_the_breaker_open() {
    for bad_key in ["Fails", "Hangs"] {
        let (pods, guard) = Pods::guarded(&[Fails], 1);
        failures_in(1, &guard).await;
        pods.set(0, Works);
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(20) {
            get(&guard, bad_key).await.unwrap_err();
            sleep(Duration::from_millis(1)).await;
        }
        let (_, other) = tokio::join!(biased; get(&guard, bad_key), get(&guard, "other"));
        other.unwrap();
        assert_eq!(guard.circuit(), Circuit::Closed);
    }
}

async fn eject_and_restore_a_real_pod(protocol: Protocol, sickness: Behavior) {
    let is_sick = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_sick);
    let sick = serve(move |request| {
        // A pod without its database still answers OPTIONS.
        if request.method() == Method::OPTIONS || !flag.load(Ordering::Relaxed) {
            return Some(Reply::value(1));
        }
        (sickness == Fails).then(|| Reply::page(503))
    });
    let pods = [sick.await, serve(|_| Some(Reply::value(1))).await];
    let guard = loader(protocol, &pods, &LoaderSettings { timeout: Duration::from_secs(3), ..patient() });
    let mut keys = 0..;
    let mut round = async || {
        sleep(Duration::from_millis(10)).await;
        let results = join_all(keys.by_ref().take(10).map(|key| get(&guard, key))).await;
        results.iter().filter(|result| result.is_err()).count()
    };
    let mut failures = 0;
    while guard.ejected_addresses() == 0 {
        failures += round().await;
        assert!(failures <= 10, "{protocol:?}, {sickness:?}: {failures}");
    }
    for _ in 0..20 {
        assert_eq!(round().await, 0, "{protocol:?}, {sickness:?}");
    }
    is_sick.store(false, Ordering::Relaxed);
    while guard.ejected_addresses() > 0 {
        assert_eq!(round().await, 0, "{protocol:?}, {sickness:?}");
    }
}

#[tokio::test]
async fn http_and_grpc_connections_follow_the_ejections() {
    let cases = [Protocol::Http, Protocol::Grpc].map(|protocol| {
        [Fails, Hangs].map(|sickness| Box::pin(eject_and_restore_a_real_pod(protocol, sickness)))
    });
    timeout(2 * PATIENT, join_all(cases.into_iter().flatten())).await.unwrap();
}
