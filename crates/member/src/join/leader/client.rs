//! The calls from a leader to other processes.

use std::time::Duration;

use crate::join::gossip::process::Process;
use futures::future::BoxFuture;
use groupcache_proto::cluster::{FollowRequest, FollowResponse, SignedSnapshot};
use groupcache_ring::Member;
use tokio::time::Instant;

use crate::peers::PeerClient;

/// Timeout of a call, so that a frozen process does not delay the ring.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Calls other processes.
pub trait LeaderClient: Send + Sync + 'static {
    /// Asks a process to follow this leader; `None`: no response in time.
    fn follow<'a>(
        &'a self,
        process: &'a Process,
        request: FollowRequest,
    ) -> BoxFuture<'a, Option<FollowResponse>>;

    /// Fetches the current snapshot at a process; `None`: it has none, or no response in time.
    fn snapshot<'a>(&'a self, process: &'a Process) -> BoxFuture<'a, Option<SignedSnapshot>>;
}

impl LeaderClient for PeerClient {
    fn follow<'a>(
        &'a self,
        process: &'a Process,
        request: FollowRequest,
    ) -> BoxFuture<'a, Option<FollowResponse>> {
        Box::pin(async move {
            let result =
                PeerClient::follow(self, &member(process), request, Instant::now() + CALL_TIMEOUT).await;
            result
                .inspect_err(|error| tracing::debug!(node = process.name, %error, "a process has not responded to the leader"))
                .ok()
        })
    }

    fn snapshot<'a>(&'a self, process: &'a Process) -> BoxFuture<'a, Option<SignedSnapshot>> {
        Box::pin(async move {
            let result = PeerClient::snapshot(self, &member(process), Instant::now() + CALL_TIMEOUT).await;
            result.ok().flatten()
        })
    }
}

fn member(process: &Process) -> Member {
    Member { pod_uid: process.uid(), ..Member::active(process.name.clone(), process.address.to_string()) }
}
