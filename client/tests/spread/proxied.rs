//! Tests what a client sees of a proxy: a refused Session, answered pings while the node hangs, and a GOAWAY.

use std::time::Duration;

use groupcache_client::client::Loaded;
use groupcache_client::error::GetError;
use tonic::transport::Server;

use crate::connecting::{Name, connected, quick_builder, until};
use crate::stub::{Reply, Stub};

#[tokio::test]
async fn without_a_session_gets_are_unary_calls_and_getters_name_the_proxy() {
    for reply in [Reply::NotFound, Reply::DeniedSession] {
        let stub = Stub::start(reply);
        let builder = quick_builder().connect_timeout(Duration::from_secs(10)).leased_near_cache(1 << 20);
        let client = builder.connect_resolved(Name::of(&[&stub])).await.unwrap();

        assert_eq!(client.get("g", "k").await, Ok(None));
        let loaded = client.get_or_load("g", "k", |_| async { Ok::<_, String>(Loaded::value("v")) }).await;
        assert!(matches!(&loaded, Err(GetError::Unavailable(why)) if why.contains("proxy")), "{loaded:?}");
        assert_eq!((stub.calls(), stub.streams()), (1, 1));
    }
}

#[tokio::test]
async fn a_slow_call_keeps_its_stream_but_a_silent_stream_is_replaced() {
    let stub = Stub::start(Reply::OnSession);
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
    let stub =
        Stub::start_with(Reply::OnSession, Server::builder().max_connection_age(Duration::from_secs(2)));
    let client = connected(&Name::of(&[&stub])).await;
    until(|| stub.streams() >= 2).await;
    assert_eq!(client.addresses(), [stub.address()]);
}
