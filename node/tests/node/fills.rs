//! Fills by the Rust client: one caller computes a missing value, however long that takes.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, join, join_all, pending, select};
use groupcache_client::client::Client;
use groupcache_proto::cluster::Configuration;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::support::Cluster;

/// More than one connection carries at the same time.
const CALLERS: usize = 200;

/// One node, and a client that waits for long.
async fn start() -> (Cluster, Client) {
    let settings = r#"{"groups":[{"name":"pages","mode":"Replicated","maxBytes":"16Mi"}]}"#.to_owned();
    let configuration = Configuration { settings, staleness_bound_ms: 2_000, ..Configuration::default() };
    let cluster = Cluster::start(1, configuration).await;
    let node = &cluster.nodes[0];
    while node.groups().get("pages").unwrap().waiting_for().is_some() {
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
        sleep(Duration::from_secs(6)).await;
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
