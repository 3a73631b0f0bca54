//! Sends calls over a stream or as separate gRPC calls.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::peer::{self, PeekRequest, PeerError, Reply, Request};
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::exchange_response::Answer;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout_at;
use tonic::transport::Channel;

use crate::peers::cached::fetch_cached;
use crate::peers::exchange::{Priority, unexpected_answer};
use crate::peers::many::fetch_many;
use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire, call_result, fetch, key_value};
use crate::wire::invalidation::{PurgeCall, as_client_copies};
use crate::wire::{MAX_SMALL_BYTES, MethodMessage, StreamMessage};

/// Sends any request. Separate gRPC calls are boxed: their futures are several times larger
/// than those of stream calls, which would otherwise pay for allocating and moving them.
pub(super) async fn send(to: &Target<'_>, request: Request) -> Result<Reply, PeerError> {
    let purge_permits = &to.link.purge_permits;
    let call_permits = &to.link.call_permits;
    match request {
        Request::FetchMany(request) => Box::pin(fetch_many(to, &request)).await,
        Request::FetchCached(request) => fetch_cached(to, &request).await,
        Request::Purge(request) => purge(to, &PurgeCall::Purge(request)).await,
        Request::ClientCopies(request) => {
            as_client_copies(purge(to, &PurgeCall::ClientCopies(request)).await?)
        }
        Request::ReleaseLease(request) => {
            let _permit = acquire(call_permits, to.deadline).await?;
            let reply = over_stream::<wire::PurgeRequest>(to, &PurgeCall::ReleaseLease(request)).await?;
            Ok(Reply { version: reply.version, answer: peer::PeerAnswer::ReleaseLease(()) })
        }
        Request::Store(request) => {
            let _permit = acquire(purge_permits, to.deadline).await?;
            if request.entry.value_bytes() > MAX_SMALL_BYTES {
                return Box::pin(store_large(to, to.message(MARGIN, &request))).await;
            }
            over_stream::<wire::StoreRequest>(to, &request).await
        }
        Request::Peek(request) => {
            let _permit = acquire(call_permits, to.deadline).await?;
            peek(to, &request).await
        }
        Request::PeekMany(request) => {
            let _permit = acquire(call_permits, to.deadline).await?;
            Box::pin(by_method::<wire::PeekManyRequest>(to, &to.link.client, &request)).await
        }
        Request::Heartbeat(request) => {
            let reply = over_stream::<wire::BeatRequest>(to, &request).await;
            to.local.agreement.learn(to.peer, &reply);
            reply
        }
        Request::Fence(request) => {
            Box::pin(by_method::<wire::FenceRequest>(to, &to.link.client, &request)).await
        }
        Request::Fetch(request) => Box::pin(fetch::fetch(to, &request)).await,
        Request::KeyValue(request) => Box::pin(key_value::send(to, &request)).await,
    }
}

pub(super) async fn purge(to: &Target<'_>, call: &PurgeCall) -> Result<Reply, PeerError> {
    let _permit = acquire(&to.link.purge_permits, to.deadline).await?;
    over_stream::<wire::PurgeRequest>(to, call).await
}

async fn over_stream<M: StreamMessage>(to: &Target<'_>, request: &M::Request) -> Result<Reply, PeerError> {
    let message: M = to.message(MARGIN, request);
    read_answer::<M>(to, to.link.exchange.ask(message.into_call(), to.deadline).await?)
}

/// Peeks over a stream, and again with a separate call if the value is large enough to delay others.
async fn peek(to: &Target<'_>, request: &PeekRequest) -> Result<Reply, PeerError> {
    let message: wire::PeekRequest = to.message(MARGIN, request);
    match to.link.exchange.ask(message.into_call(), to.deadline).await? {
        Answer::Large(_) => {}
        answer => return read_answer::<wire::PeekRequest>(to, answer),
    }
    Box::pin(by_method::<wire::PeekRequest>(to, &to.link.bulk, request)).await
}

fn read_answer<M: StreamMessage>(to: &Target<'_>, answer: Answer) -> Result<Reply, PeerError> {
    to.read_answer::<M>(M::unwrap_answer(answer).map_err(unexpected_answer)?)
}

/// A value that holds a permit and a charge until it is written or dropped.
struct UnwrittenValue {
    value: Bytes,
    _permit: OwnedSemaphorePermit,
    _memory: Charge,
}

impl AsRef<[u8]> for UnwrittenValue {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

/// Stores a value that would delay small calls.
async fn store_large(to: &Target<'_>, mut message: wire::StoreRequest) -> Result<Reply, PeerError> {
    // A queued call outlives its caller, so the values for a frozen peer would pile up outside all budgets.
    let permit = timeout_at(to.deadline, Arc::clone(&to.link.unwritten_stores).acquire_owned()).await;
    let permit = permit.ok().and_then(Result::ok).ok_or(PeerError::DeadlineExceeded)?;
    if let Some(entry) = &mut message.value {
        let value = std::mem::take(&mut entry.value);
        let mut memory = to.local.memory.working.charge(Purpose::Load);
        memory.resize(value.len());
        entry.value = Bytes::from_owner(UnwrittenValue { value, _permit: permit, _memory: memory });
    }
    let answer = to.link.exchange.ask_with(Priority::UrgentBulk, message.into_call(), to.deadline).await?;
    read_answer::<wire::StoreRequest>(to, answer)
}

/// Sends a request as a separate gRPC call.
async fn by_method<M: MethodMessage>(
    to: &Target<'_>,
    client: &ClusterServiceClient<Channel>,
    request: &M::Request,
) -> Result<Reply, PeerError> {
    let message: M = to.message(MARGIN, request);
    let answer = call_result(timeout_at(to.deadline, message.send(client.clone())).await)?;
    to.read_answer::<M>(answer.into_inner())
}
