//! Sends removals by tag or prefix.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use groupcache_proto::cache::RemoveMatchingRequest;
use tokio::time::Instant;

use crate::client::pending_removals::{PendingRemovals, RemovalKind};
use crate::client::retries::{Call, CallKind};
use crate::client::write_request::Keys;
use crate::client::writing::{WriteError, wait_for_abandoned};
use crate::client::{Inner, Service};
use crate::error::{Effect, Failure};
use crate::near::NearCache;
use crate::nodes::Connection;

/// Has a removal repeated if its call fails or is dropped.
struct RepeatOnDrop<'a> {
    pending: &'a PendingRemovals,
    request: &'a RemoveMatchingRequest,
    needs_repeat: bool,
}

impl Drop for RepeatOnDrop<'_> {
    fn drop(&mut self) {
        if !self.needs_repeat {
            return;
        }
        for tag in &self.request.tags {
            self.pending.add(RemovalKind::Tag, &self.request.group, tag.as_bytes(), None);
        }
        for prefix in &self.request.prefixes {
            self.pending.add(RemovalKind::Prefix, &self.request.group, prefix, None);
        }
    }
}

/// Makes the application's call.
pub(super) async fn remove(
    client: &Inner,
    request: &RemoveMatchingRequest,
    deadline: Instant,
) -> Result<(), WriteError> {
    let mut guard = RepeatOnDrop { pending: &client.pending, request, needs_repeat: true };
    let result = send(client, request, deadline).await;
    guard.needs_repeat = result.as_ref().is_err_and(WriteError::needs_repeat);
    result
}

/// Sends a call or its repeat.
pub(super) async fn send(
    client: &Inner,
    request: &RemoveMatchingRequest,
    deadline: Instant,
) -> Result<(), WriteError> {
    let _write = client.near.as_ref().map(NearCache::start_flush);
    // It only invalidates, so it needs no expiry. But it must not be overtaken by an abandoned Set.
    wait_for_abandoned(client, Keys::All, deadline).await.map_err(WriteError::NotApplied)?;
    let call = |mut service: Service, request| async move { service.remove_matching(request).await };
    let may_have_applied = &AtomicBool::new(false);
    let attempt = |node: Arc<Connection>, deadline| async move {
        let slot = node.write_slots.acquire(deadline).await?;
        let reply = client.send_on(&node, slot.channel.clone(), deadline, request.clone(), call).await;
        if reply.as_ref().is_err_and(|failure| failure.effect() != Effect::None) {
            may_have_applied.store(true, Ordering::Relaxed);
        }
        reply
    };
    match Call::new(client, CallKind::Write, None, deadline).run(Failure::is_unavailable, attempt).await {
        Ok(_) => Ok(()),
        Err(failure) if may_have_applied.load(Ordering::Relaxed) => Err(WriteError::OutcomeUnknown(failure)),
        Err(failure) => Err(WriteError::NotApplied(failure)),
    }
}
