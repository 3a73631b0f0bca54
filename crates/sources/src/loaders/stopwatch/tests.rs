//! Tests guards whose loads wait for memory or for each other, with a paused clock.

use futures::future::join_all;
use groupcache_cluster::loader::{FnLoader, LoadError, LoadManyRequest, LoadRequest, Loaded};
use tokio::time::sleep;

use super::*;
use crate::loaders::breaker::Circuit;
use crate::loaders::budget::LoadMemory;
use crate::loaders::failure::{DEADLINE_EXCEEDED, failure};
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::{admit, load_many, load_one, new_key, request, settings};
use crate::loaders::metrics::LoadMetrics;

const SECOND: Duration = Duration::from_secs(1);

/// A guard with a timeout of a second and memory for four responses. `respond` runs once a response has its memory.
fn guard<R>(max_in_flight: usize, respond: fn(LoadRequest) -> R) -> Guard
where
    R: Future<Output = Result<Loaded, LoadError>> + Send + 'static,
{
    let budget = LoadMemory::new(32 << 20).group();
    let source = FnLoader::new("large", move |request| {
        let budget = budget.clone();
        async move {
            let _reserved = budget.reserve(4 << 20).await;
            respond(request).await
        }
    });
    Guard::new(Box::new(source), &Arc::from("g"), &settings(max_in_flight, 1, 1), &LoadMetrics::default())
}

async fn in_half_a_second(_: LoadRequest) -> Result<Loaded, LoadError> {
    sleep(SECOND / 2).await;
    Ok(Loaded::not_found())
}

async fn flood(guard: &Guard, limit: Duration) -> Vec<Result<Loaded, LoadError>> {
    let request = LoadRequest { deadline: Instant::now() + limit, ..request("k") };
    join_all((0..64).map(|_| load_one(guard, LoadRequest { key: new_key(), ..request.clone() }))).await
}

fn count_shed(results: &[Result<Loaded, LoadError>]) -> usize {
    results.iter().filter(|result| matches!(result, Err(LoadError::Overloaded { .. }))).count()
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_memory_does_not_count_toward_the_timeout() {
    let guard = guard(64, in_half_a_second);
    let start = Instant::now();
    assert!(flood(&guard, SECOND * 30).await.iter().all(Result::is_ok));
    assert_eq!((guard.circuit(), start.elapsed()), (Circuit::Closed, SECOND * 8));
}

#[tokio::test(start_paused = true)]
async fn a_load_that_gets_no_memory_in_time_is_shed() {
    let guard = guard(64, in_half_a_second);
    let results = flood(&guard, SECOND * 2 + SECOND / 4).await;
    assert_eq!((count_shed(&results), guard.circuit()), (64 - 16, Circuit::Closed));
}

/// As a gRPC server does that resets the stream at its deadline.
#[tokio::test(start_paused = true)]
async fn a_source_that_gives_up_while_the_node_waits_has_not_failed() {
    let guard = guard(64, |request| async {
        if request.deadline <= Instant::now() {
            return Err(failure("large", DEADLINE_EXCEEDED, "too late").error);
        }
        in_half_a_second(request).await
    });
    let results = flood(&guard, SECOND * 30).await;
    assert_eq!((count_shed(&results), guard.circuit()), (64 - 8, Circuit::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_source_that_stalls_and_holds_the_memory_still_opens_the_breaker() {
    let guard = guard(64, |_| std::future::pending());
    let start = Instant::now();
    let results = flood(&guard, SECOND * 30).await;
    assert!(results.iter().all(|result| matches!(result, Err(LoadError::Failed { .. }))));
    assert!(guard.circuit() != Circuit::Closed && start.elapsed() <= SECOND * 2);
}

#[tokio::test(start_paused = true)]
async fn each_key_of_a_batch_that_is_loaded_singly_has_its_own_timeout() {
    let guard = guard(1, in_half_a_second);
    let single = request("k");
    let _permit = admit(&guard, &single).await.unwrap();
    let batch = LoadManyRequest { group: single.group, keys: vec![single.key; 8], deadline: single.deadline };
    assert!(load_many(&guard, batch).await.unwrap().iter().all(Result::is_ok));
}

/// Each load needs the CPU several times, as for a handshake, a request and a response.
#[tokio::test(start_paused = true)]
async fn a_node_without_cpu_time_does_not_blame_its_loader() {
    let source = FnLoader::new("quick", |_| async {
        for _ in 0..4 {
            sleep(SECOND / 100).await;
        }
        Ok(Loaded::not_found())
    });
    let guard = Guard::new(Box::new(source), &Arc::from("g"), &settings(64, 1, 1), &LoadMetrics::default());
    let throttle = async {
        for _ in 0..4 {
            tokio::time::advance(SECOND * 2).await;
        }
    };
    let (results, ()) = tokio::join!(flood(&guard, SECOND * 30), throttle);
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!((guard.circuit(), guard.limit()), (Circuit::Closed, 64));
}
