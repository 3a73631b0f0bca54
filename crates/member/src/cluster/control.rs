//! The cluster port's interface to membership state. The trait keeps `cluster` and `membership` independent.

use futures::future::{BoxFuture, ready};
use groupcache_proto::cluster::{
    ApplyRequest, ApplyResponse, Caller, DeclareGoneRequest, DeclareGoneResponse, FollowRequest,
    FollowResponse, ListReport, SignedSnapshot,
};
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::gone_members::DeclarationError;

/// This node's identity and memberships.
pub trait Control: Send + Sync + 'static {
    /// The node's name.
    fn name(&self) -> &str;

    /// The pod's uid; empty outside Kubernetes.
    fn pod_uid(&self) -> &str;

    /// The process's boot id.
    fn boot(&self) -> u64;

    /// True once the node has begun to drain.
    fn is_draining(&self) -> bool;

    /// Adopts a pushed snapshot, or rejects it. The response may be delayed for as long as the request allows.
    fn apply(&self, request: ApplyRequest) -> BoxFuture<'_, ApplyResponse>;

    /// Handles a leader's request to follow it. `None` if this node gets its memberships another way.
    fn follow(&self, request: FollowRequest) -> Option<FollowResponse> {
        let _ = request;
        None
    }

    /// Accepts that members have terminated for good.
    ///
    /// # Errors
    /// If that contradicts what this node sees.
    fn declare_gone(&self, request: &DeclareGoneRequest) -> Result<DeclareGoneResponse, DeclarationError> {
        let _ = request;
        Err(DeclarationError::NoRing)
    }

    /// Answers another node's report on static member lists. `None` if this node has no such list.
    fn compare_lists(&self, report: &ListReport) -> Option<ListReport> {
        let _ = report;
        None
    }

    /// The current snapshot.
    fn snapshot(&self) -> Option<SignedSnapshot>;

    /// Verifies that the caller is the process currently behind its member name; the member may have restarted.
    /// `announced` is the address that it announces, or empty.
    ///
    /// # Errors
    /// The reason for rejecting the call, if it is a different process.
    fn recognise<'a>(&'a self, caller: &'a Caller, announced: &'a str) -> BoxFuture<'a, Result<(), String>> {
        let _ = (caller, announced);
        Box::pin(ready(Ok(())))
    }

    /// Compares a caller's static membership, whose hash is `content`, with this node's.
    ///
    /// # Errors
    /// The reason for rejecting the call, if they differ.
    fn agrees(&self, node: &str, content: u64) -> Result<(), String> {
        let _ = (node, content);
        Ok(())
    }

    /// Reports that a node called a previous process of this node. It is sent the new boot id in the background.
    fn wrong_process(&self, node: &str) {
        let _ = node;
    }

    /// Records that this process of a member has begun to shut down.
    fn note_stopping(&self, node: &str, boot: u64) {
        let _ = (node, boot);
    }

    /// Records a version seen from a peer. If it is newer than this node's, the snapshot is fetched in the background.
    fn note_version(&self, node: &str, version: Version);

    /// Like `note_version`, but waits until this node has caught up, at most until `until`.
    fn catch_up(&self, node: &str, version: Version, until: Instant) -> BoxFuture<'_, ()>;
}
