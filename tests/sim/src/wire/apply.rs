//! The operator's host, which sends snapshots to nodes with the Apply call and forwards their acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{ApplyOutcome, ApplyRequest};
use groupcache_proto::convert;
use http::Uri;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::network::CLUSTER_PORT;
use crate::network::{Push, PushAck};
use crate::shared::{Shared, name};
use crate::snapshot::to_wire;
use crate::wire::connection;

/// The timeout of a push.
const PUSH: Duration = Duration::from_millis(800);

/// Sends pushes until the channel is closed.
///
/// # Errors
/// Never: the operator repeats pushes without an answer.
pub async fn run(
    shared: Arc<Shared>,
    mut pushes: mpsc::UnboundedReceiver<Push>,
    acks: mpsc::UnboundedSender<PushAck>,
) -> turmoil::Result {
    while let Some(push) = pushes.recv().await {
        let shared = Arc::clone(&shared);
        let acks = acks.clone();
        tokio::spawn(async move {
            if let Ok(Some(ack)) = timeout(PUSH, apply(&shared, push)).await {
                let _ = acks.send(ack);
            }
        });
    }
    Ok(())
}

async fn apply(shared: &Shared, Push { slot, uid, snapshot }: Push) -> Option<PushAck> {
    let connection = connection::open(&name(slot), CLUSTER_PORT).await.ok()?;
    let mut client = ClusterServiceClient::with_origin(connection, Uri::from_static("http://node"));
    let request = ApplyRequest {
        snapshot: Some(to_wire(&snapshot, &shared.plan)),
        expected_node: name(slot),
        expected_pod_uid: uid.clone(),
        ..ApplyRequest::default()
    };
    let answer = client.apply(request).await.ok()?.into_inner();
    // A push meant for this slot's previous pod is rejected with this text, from `crates/member/src/control.rs`.
    let is_unexpected = |fault: &String| !fault.starts_with("this is the pod");
    if answer.outcome() == ApplyOutcome::Refused {
        if answer.faults.iter().any(is_unexpected) {
            let what = format!("n{slot} rejected a snapshot: {:?}", answer.faults);
            shared.checker.lock().report_violation(shared.now(), "adopt", what);
        }
        return None;
    }
    Some(PushAck { uid, version: convert::version(answer.version.as_ref()) })
}
