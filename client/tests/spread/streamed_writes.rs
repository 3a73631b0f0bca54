//! Tests that concurrent writes share a stream, with the same results as unary calls.

use std::time::Duration;

use futures::future::join_all;
use groupcache_client::client::{Client, SetOptions};
use groupcache_client::error::RemoveError;
use tokio::time::timeout;

use crate::connecting::{Name, quick_builder};
use crate::stub::{Reply, Stub};

const LIMIT: Duration = Duration::from_secs(20);

async fn set(client: &Client, key: &'static str) -> Result<(), RemoveError> {
    client.set("g", key, "value", SetOptions::default()).await
}

/// A client with an open write stream. The stub counts only unary calls.
async fn streaming() -> (Stub, Client) {
    let stub = Stub::start(Reply::OnSession);
    let client = quick_builder().connect_timeout(LIMIT).connect_resolved(Name::of(&[&stub])).await.unwrap();
    stub.set_reply(Reply::Value);
    timeout(LIMIT, async { while unary_calls_of_many(&stub, &client).await > 0 {} }).await.unwrap();
    (stub, client)
}

async fn unary_calls_of_many(stub: &Stub, client: &Client) -> u64 {
    let before = stub.calls();
    for result in join_all((0..10).map(|_| set(client, "k"))).await {
        result.unwrap();
    }
    stub.calls() - before
}

#[tokio::test]
async fn a_partial_write_names_its_nodes() {
    let (_stub, client) = streaming().await;
    let result = set(&client, "partial").await;
    assert!(matches!(&result, Err(RemoveError::Partial(nodes)) if nodes[0].node == "n1"), "{result:?}");
}

#[tokio::test]
async fn a_write_that_a_closing_stream_has_not_started_is_sent_as_a_first_attempt() {
    let (stub, client) = streaming().await;
    set(&client, "closing").await.unwrap();
    assert_eq!(stub.stored().key, "closing");
    assert!(!stub.stored().attempt.unwrap().may_have_applied);
}

#[tokio::test]
async fn a_write_on_a_cut_stream_is_not_applied_again_and_later_ones_are_unary() {
    let (stub, client) = streaming().await;
    assert!(set(&client, "cut").await.unwrap_err().is_outcome_unknown());
    assert_eq!(stub.stored().key, "k");
    for _ in 0..5 {
        assert_eq!(unary_calls_of_many(&stub, &client).await, 10);
    }
}
