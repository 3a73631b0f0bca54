//! Tests calls that are queued while the node has not accepted the next stream.

use std::net::TcpListener;
use std::time::Duration;

use bytes::Bytes;
use tonic::transport::Endpoint;

use super::*;
use crate::config::Builder;

/// Catches: calls that are never sent and wait until their deadline.
#[tokio::test]
async fn calls_that_wait_for_a_stream_fail_when_the_connection_is_given_up() {
    // A port that accepts connections and never answers.
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", unresponsive.local_addr().unwrap());
    let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
    let batcher = Arc::new(Batcher::new(None, Arc::default()));
    let running = tokio::spawn(connection::run(batcher.clone(), channel, Builder::default()));
    while batcher.calls.lock().current == 0 {
        tokio::task::yield_now().await;
    }
    // As if the node had accepted and closed an earlier stream.
    batcher.calls.lock().open(1);
    let key = Wanted::Key(Bytes::from_static(b"k"));
    let call = batcher.call(
        CallOptions { group: "g", getter: None, depth: 0 },
        key,
        Instant::now() + Duration::from_secs(20),
    );
    let (answer, ()) = tokio::join!(call, async { running.abort() });
    assert!(matches!(answer, Err(CallError::Failed(Failure::StreamLost(_)))), "{answer:?}");
}
