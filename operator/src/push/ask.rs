//! Asks nodes for their current membership.

use std::net::SocketAddr;
use std::time::Duration;

use groupcache_proto::cluster::{Caller, FetchSnapshotRequest, SignedSnapshot};

use crate::push::{Target, connect};

/// The timeout for all nodes together, so that an unreachable one does not block the operator.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The snapshot of each of these nodes that answers in time and has one.
pub async fn snapshots(targets: &[Target]) -> Vec<SignedSnapshot> {
    let answers = futures::future::join_all(targets.iter().map(snapshot)).await;
    answers.into_iter().flatten().collect()
}

async fn snapshot(target: &Target) -> Option<SignedSnapshot> {
    target.address.parse::<SocketAddr>().ok()?;
    let mut client = connect::connect(target)?;
    let caller = Caller { expected_node: target.name.clone(), ..Caller::default() };
    let call = client.fetch_snapshot(FetchSnapshotRequest { caller: Some(caller) });
    match tokio::time::timeout(TIMEOUT, call).await {
        Ok(Ok(answer)) => answer.into_inner().snapshot,
        Ok(Err(status)) => {
            tracing::debug!(node = %target.name, %status, "a node did not return its membership");
            None
        }
        Err(_) => None,
    }
}
