//! Many clients on one HTTP/2 connection, as behind the proxy of a service mesh.

use futures::channel::mpsc;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::session_service_client::SessionServiceClient;
use groupcache_proto::cache::{BatchCall, SessionCalls, SessionRequest};
use http_body_util::BodyExt;
use tokio::time::timeout;

use crate::session_stub::TIMEOUT;
use crate::support::{Source, channel, remove, value};
use crate::unread::{connect, outgoing_bytes, over_batch, over_http, start_with_memory};

/// Fails if streams take all of a connection's calls, or end when it is told to open another.
#[tokio::test]
async fn hundreds_of_sessions_leave_room_for_other_calls() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 128 << 20).await;
    let shared = channel(cluster.nodes[0].data).await;
    let all_work = async {
        let mut sessions = Vec::new();
        while sessions.len() < 300 {
            let (requests, sent) = mpsc::unbounded();
            // A call that meets the GOAWAY has not started, and clients repeat it.
            if let Ok(responses) = SessionServiceClient::new(shared.clone()).session(sent).await {
                sessions.push((requests, responses.into_inner()));
            }
        }
        CacheServiceClient::new(shared.clone()).remove(remove("k")).await.unwrap();
        for (requests, responses) in &mut sessions {
            let calls = vec![BatchCall { id: 1, deadline_ms: 0, wanted: Some(Wanted::Key("k".into())) }];
            let groups = vec![SessionCalls { group: "users".into(), calls, ..Default::default() }];
            requests.unbounded_send(SessionRequest { groups, ..Default::default() }).unwrap();
            while responses.message().await.unwrap().expect("the stream stays open").answers.is_empty() {}
        }
    };
    timeout(TIMEOUT, all_work).await.expect("calls wait for a free stream");
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_only_its_own_stream() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(1 << 20));
    let cluster = start_with_memory(&source, 256 << 20).await;
    let node = &cluster.nodes[0];
    value(node, "large").await;
    let (mut proxy, connection) = connect(node.data).await;
    let frozen = proxy.send_request(over_batch("large")).await.unwrap();
    while outgoing_bytes(node).await == 0 {
        tokio::task::yield_now().await;
    }

    let other = proxy.send_request(over_http("large")).await.unwrap();
    assert_eq!(other.into_body().collect().await.unwrap().to_bytes().len(), 1 << 20);
    assert!(frozen.into_body().collect().await.is_err());
    assert!(!connection.is_finished());
}
