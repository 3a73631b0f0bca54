//! Tests leader election against a fake API server, with a paused clock.

use serde_json::{Value, json};

use super::*;
use crate::api_server::ApiServer;

const LEASE: &str = "leases/operator";

fn candidate(server: &ApiServer, identity: &str) -> Elector {
    Elector::new(server.client(), "default", "operator".into(), identity.into())
}

fn spec(server: &ApiServer) -> Value {
    server.get(LEASE).map(|lease| lease["spec"].clone()).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn the_second_candidate_waits_until_the_lease_expires() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    let mut second = candidate(&server, "second");
    first.acquire().await;
    assert_eq!(spec(&server)["holderIdentity"], "first");

    let started = Instant::now();
    second.acquire().await;
    let waited = started.elapsed();
    assert!(waited >= DURATION, "it waited {waited:?}");
    assert_eq!(spec(&server)["holderIdentity"], "second");
    assert_eq!(spec(&server)["leaseTransitions"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_renews_keeps_the_lease() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    let mut second = candidate(&server, "second");
    first.acquire().await;
    tokio::select! {
        () = first.hold() => panic!("the first one lost the Lease"),
        () = second.acquire() => panic!("the second one took the Lease"),
        () = tokio::time::sleep(DURATION * 10) => {}
    }
    assert_eq!(spec(&server)["leaseTransitions"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_cannot_renew_stops_before_another_may_start() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    first.acquire().await;
    let renewed = Instant::now();
    server.hang("leases");
    first.hold().await;
    let elapsed = renewed.elapsed();
    assert!(elapsed >= RENEW_DEADLINE, "it stopped after {elapsed:?}");
    assert!(elapsed < DURATION, "it stopped after {elapsed:?}, and another may start after {DURATION:?}");
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_free_immediately() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    let mut second = candidate(&server, "second");
    first.acquire().await;
    first.release().await;
    let started = Instant::now();
    second.acquire().await;
    assert_eq!(started.elapsed(), Duration::ZERO);
}

/// Catches: a release over the Lease as it was before the last renewal, which the API server rejects.
#[tokio::test(start_paused = true)]
async fn a_lease_is_released_although_its_last_renewal_was_interrupted() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    first.acquire().await;
    let mut renewed = server.get(LEASE).expect("a lease");
    renewed["spec"]["renewTime"] = json!("2026-01-01T00:00:00.000000Z");
    server.put(LEASE, renewed);
    first.release().await;
    let started = Instant::now();
    candidate(&server, "second").acquire().await;
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn times_of_another_host_are_not_used() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    first.acquire().await;
    // The holder's clock is an hour behind: by the times in the Lease it would have expired long ago.
    let mut lease = server.get(LEASE).expect("a lease");
    lease["spec"]["renewTime"] = json!("2020-01-01T00:00:00.000000Z");
    server.put(LEASE, lease);
    let started = Instant::now();
    candidate(&server, "second").acquire().await;
    assert!(started.elapsed() >= DURATION);
}

#[tokio::test(start_paused = true)]
async fn one_of_two_concurrent_candidates_gets_the_lease() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    let mut second = candidate(&server, "second");
    let (one, two) = tokio::join!(first.attempt(), second.attempt());
    let holders = [&one, &two].into_iter().filter(|result| matches!(result, Ok(Attempt::Acquired))).count();
    assert_eq!(holders, 1, "{one:?} {two:?}");
}

#[tokio::test(start_paused = true)]
async fn a_claim_is_valid_only_while_this_process_holds_the_lease() {
    let server = ApiServer::default();
    let mut first = candidate(&server, "first");
    let claim = first.claim();
    assert!(!claim.is_valid().await, "it has no holder");
    first.acquire().await;
    assert!(claim.is_valid().await);
    assert!(!candidate(&server, "second").claim().is_valid().await);
    server.hang("leases");
    assert!(!claim.is_valid().await, "without an answer it is not valid");
}

#[tokio::test(start_paused = true)]
async fn a_candidate_that_cannot_read_the_lease_for_long_is_not_ready() {
    let server = ApiServer::default();
    let readiness = groupcache_process::readiness::Readiness::new();
    let mut first = candidate(&server, "first");
    first.acquire().await;
    let mut second =
        candidate(&server, "second").with_condition(readiness.condition("lease", "not read yet"));
    assert!(!readiness.is_ready());
    // The second candidate gets the Lease after that of the first has expired. The condition is met before.
    let waiting = tokio::spawn(async move {
        second.acquire().await;
        second
    });
    readiness.ready().await;

    server.hang("leases");
    let mut changes = readiness.follow();
    let since = Instant::now();
    while changes.next().await.expect("the readiness exists").is_empty() {}
    assert!(since.elapsed() >= DURATION && since.elapsed() <= DURATION * 2, "{:?}", since.elapsed());
    server.hang("");
    readiness.ready().await;
    waiting.await.expect("it leads");
}
