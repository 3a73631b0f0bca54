//! Fills over gRPC: one caller computes a missing value, however long that takes.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, join, join_all, pending, select};
use groupcache_client::client::Client;
use groupcache_proto::cache::{FillRequest, GetRequest, fill_request, get_response};
use groupcache_proto::cluster::Configuration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::support::{self, Cluster};
use crate::virtual_time;

/// More than one connection carries at the same time.
const CALLERS: usize = 200;

/// Less than the 5 s after which a fill lock expires.
const BEFORE_EXPIRY: Duration = Duration::from_secs(4);

/// One node in virtual time, and a client that waits for long.
async fn start() -> (Cluster, Client) {
    let settings = r#"{"groups":[{"name":"pages","mode":"Replicated","maxBytes":"16Mi"}]}"#.to_owned();
    let configuration = Configuration { settings, staleness_bound_ms: 5_000, ..Configuration::default() };
    let cluster = virtual_time::start_cluster(1, configuration).await;
    let node = &cluster.nodes[0];
    while node.groups().waiting_for().is_some() {
        sleep(Duration::from_millis(10)).await;
    }
    let client = Client::builder().change_deadline(Duration::from_secs(60));
    let client = client.connect(&node.data.to_string()).await.unwrap();
    (cluster, client)
}

/// Catches: a computation that outlasts its fill lock, or whose callers use up the connection, so that each of them
/// computes the value.
#[tokio::test]
async fn a_slow_value_is_computed_once_for_hundreds_of_callers() {
    let (_cluster, client) = start().await;
    let fills = AtomicUsize::new(0);
    let fill = || async {
        fills.fetch_add(1, Ordering::SeqCst);
        virtual_time::fast_forward(Duration::from_secs(6)).await;
        Ok::<_, Infallible>(Some(Bytes::from("computed")))
    };
    for value in join_all((0..CALLERS).map(|_| client.get_or_fill("pages", "slow", fill))).await {
        assert_eq!(value.unwrap().unwrap().bytes, "computed");
    }
    assert_eq!(fills.load(Ordering::SeqCst), 1);
    assert_eq!(client.get("pages", "slow").await.unwrap().unwrap().bytes, "computed");
}

/// Catches: callers that wait for one slow value, and keep all others from computing another one.
#[tokio::test]
async fn a_value_is_computed_while_hundreds_wait_for_another_one() {
    let (_cluster, client) = start().await;
    let fills = AtomicUsize::new(0);
    let release = Notify::new();
    let slow = || async {
        fills.fetch_add(1, Ordering::SeqCst);
        release.notified().await;
        Ok::<_, Infallible>(Some(Bytes::from("slow")))
    };
    let waiting = join_all((0..CALLERS).map(|_| client.get_or_fill("pages", "slow", slow)));
    let other = async {
        while fills.load(Ordering::SeqCst) == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        let quick = || async { Ok::<_, Infallible>(Some(Bytes::from("quick"))) };
        let value = client.get_or_fill("pages", "quick", quick).await;
        release.notify_one();
        value
    };
    let (values, value) = join(waiting, other).await;
    assert_eq!(value.unwrap().unwrap().bytes, "quick");
    assert!(values.into_iter().all(|value| value.unwrap().unwrap().bytes == "slow"));
    assert_eq!(fills.load(Ordering::SeqCst), 1);
}

/// Catches: callers that compute a missing value one after the other, although the first has found that there is none.
#[tokio::test]
async fn callers_that_wait_learn_that_there_is_no_value() {
    let (_cluster, client) = start().await;
    let fills = AtomicUsize::new(0);
    let fill = || async {
        fills.fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_millis(500)).await;
        Ok::<_, Infallible>(None)
    };
    let values = join_all((0..CALLERS).map(|_| client.get_or_fill("pages", "none", fill))).await;
    assert!(values.into_iter().all(|value| value.unwrap().is_none()));
    assert_eq!(fills.load(Ordering::SeqCst), 1);
}

/// Catches: a stalled caller that keeps the others in its process waiting.
#[tokio::test]
async fn another_caller_computes_the_value_of_one_that_does_not_continue() {
    let (_cluster, client) = start().await;
    let has_begun = Notify::new();
    let never = || async {
        has_begun.notify_one();
        pending::<Result<Option<Bytes>, Infallible>>().await
    };
    let mut stuck = pin!(client.get_or_fill("pages", "key", never));
    // From then on, nothing polls it.
    let begun = pin!(has_begun.notified());
    assert!(matches!(select(stuck.as_mut(), begun).await, Either::Right(_)));
    let fill = || async { Ok::<_, Infallible>(Some(Bytes::from("computed"))) };
    assert_eq!(client.get_or_fill("pages", "key", fill).await.unwrap().unwrap().bytes, "computed");
}

async fn computed() -> Result<Option<Bytes>, Infallible> {
    Ok(Some(Bytes::from("computed")))
}

/// Catches: waiters that take all streams of a connection, so that its client cannot send the Fill.
#[tokio::test]
async fn a_fill_gets_through_a_connection_with_hundreds_of_waiters() {
    let (cluster, _) = start().await;
    let stub = support::client(&cluster.nodes[0]).await;
    let fills = AtomicUsize::new(0);
    let get_or_fill = async |_| {
        let get = GetRequest { group: "pages".into(), fill_token_wanted: true, ..support::get("key") };
        let answer = loop {
            match stub.clone().get(get.clone()).await {
                Err(status) if status.code() == Code::Unavailable => sleep(Duration::from_millis(100)).await,
                answer => break answer.unwrap().into_inner(),
            }
        };
        let Some(get_response::Outcome::FillToken(lock)) = answer.outcome else {
            return assert_eq!(support::text(&answer), "computed");
        };
        assert_eq!(fills.fetch_add(1, Ordering::SeqCst), 0, "the first lock has expired");
        let outcome = Some(fill_request::Outcome::Value("computed".into()));
        let fill =
            FillRequest { group: get.group, key: get.key, token: lock.token, outcome, ..Default::default() };
        stub.clone().fill(fill).await.unwrap();
    };
    join_all((0..CALLERS).map(get_or_fill)).await;
}

/// Catches: a lock that stays held if its caller is canceled while it computes, or while the token is on its way.
#[tokio::test]
async fn a_call_that_is_canceled_at_any_step_releases_its_lock() {
    let (_cluster, client) = start().await;
    for step in 0.. {
        let key = format!("key-{step}");
        let mut has_begun = false;
        let never = || {
            has_begun = true;
            pending::<Result<Option<Bytes>, Infallible>>()
        };
        let mut call = Box::pin(client.get_or_fill("pages", key.clone(), never));
        // The node runs on this thread, too, so each step takes the request a little further.
        for _ in 0..step {
            assert!(futures::poll!(&mut call).is_pending());
            tokio::task::yield_now().await;
        }
        drop(call);
        let next = timeout(BEFORE_EXPIRY, client.get_or_fill("pages", key, computed)).await;
        assert!(matches!(next, Ok(Ok(Some(_)))), "canceled at step {step}: {next:?}");
        if has_begun {
            break;
        }
    }
}

/// Catches: a caller that hangs and keeps extending its lock, so that the others of its client wait for ever.
#[tokio::test]
async fn a_remove_ends_the_wait_for_a_caller_that_hangs() {
    let (_cluster, client) = start().await;
    let has_begun = Notify::new();
    let never = || async {
        has_begun.notify_one();
        pending::<Result<Option<Bytes>, Infallible>>().await
    };
    let next = async {
        has_begun.notified().await;
        let (value, removed) =
            join(client.get_or_fill("pages", "key", computed), client.remove("pages", "key")).await;
        removed.unwrap();
        value.unwrap().unwrap()
    };
    tokio::select! {
        hung = client.get_or_fill("pages", "key", never) => panic!("{hung:?}"),
        value = timeout(2 * BEFORE_EXPIRY, next) => assert_eq!(value.unwrap().bytes, "computed"),
    }
}
