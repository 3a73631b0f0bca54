//! Tests what a client sees of a proxy: pings that are answered although the node hangs, and a GOAWAY.

use std::time::Duration;

use groupcache_client::error::GetError;
use tonic::Code;
use tonic::transport::Server;

use crate::connecting::{Name, connected, quick_builder, until};
use crate::stub::{Reply, Stub};

const STREAMING: Reply = Reply::Batched(Code::Unimplemented);

#[tokio::test]
async fn a_slow_call_keeps_its_stream_but_a_silent_stream_is_replaced() {
    let stub = Stub::start(STREAMING);
    let builder = quick_builder().connect_timeout(Duration::from_secs(10));
    let client = builder.connect_resolved(Name::of(&[&stub])).await.unwrap();
    let slow = client.with_deadline(Duration::from_secs(4)).get("g", "slow").await;
    assert_eq!(slow, Err(GetError::DeadlineExceeded));
    assert_eq!(stub.streams(), 1);

    // The open stream no longer answers, and a new connection gets unary calls.
    stub.set_reply(Reply::NotFound);
    assert_eq!(client.get("g", "k").await, Ok(None));
}

#[tokio::test]
async fn a_goaway_moves_calls_to_a_new_stream() {
    let stub = Stub::start_with(STREAMING, Server::builder().max_connection_age(Duration::from_secs(2)));
    let client = connected(&Name::of(&[&stub])).await;
    until(|| stub.streams() >= 2).await;
    assert_eq!(client.addresses(), [stub.address()]);
}
