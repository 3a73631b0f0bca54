//! Sends the messages of key-value groups, and tells which failures leave no doubt about their effect.

use groupcache_cluster::peer::{KeyValueAnswer, KeyValueRequest, PeerAnswer, PeerError, Reply};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use groupcache_ring::Version;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout_at;

use crate::peers::exchange::{Priority, unexpected_answer};
use crate::peers::links::MAX_BULK_BYTES;
use crate::peers::stream_error::StreamError;
use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire};
use crate::wire::{MAX_SMALL_BYTES, StreamMessage};

pub(super) async fn send(to: &Target<'_>, request: &KeyValueRequest) -> Result<Reply, PeerError> {
    let without_body =
        |answer| Ok(Reply { version: Version::PROVISIONAL, answer: PeerAnswer::KeyValue(answer) });
    // Calls that wait at the peer must not fill a stream that carries what they wait for.
    let _permit = match request.is_urgent {
        true => None,
        false => Some(acquire(&to.link.call_permits, to.deadline).await?),
    };
    let priority = match (request.is_urgent, request.body.len() > MAX_SMALL_BYTES) {
        (false, false) => Priority::Normal,
        (true, false) => Priority::Urgent,
        (false, true) => Priority::Bulk,
        (true, true) => Priority::UrgentBulk,
    };
    let _bytes = match priority {
        Priority::Bulk => Some(Box::pin(reserve_bytes(to, request.body.len())).await?),
        _ => None,
    };
    let message: wire::KeyValueRequest = to.message(MARGIN, request);
    match to.link.exchange.ask_with(priority, message.into_call(), to.deadline).await {
        Ok(StreamAnswer::KeyValue(answer)) => to.read_answer::<wire::KeyValueRequest>(answer),
        Ok(other) => Err(unexpected_answer(other)),
        Err(StreamError::ConnectionRefused) => without_body(KeyValueAnswer::NotRunning),
        Err(StreamError::NotConnected(_)) => without_body(KeyValueAnswer::NotConnected),
        Err(error @ (StreamError::Broken(_) | StreamError::DeadlineExceeded)) => Err(error.into()),
    }
}

/// Limits the memory that large writes take at the peer while they wait.
async fn reserve_bytes<'a>(to: &'a Target<'_>, bytes: usize) -> Result<SemaphorePermit<'a>, PeerError> {
    let permit = to.link.bulk_bytes.acquire_many(bytes.min(MAX_BULK_BYTES) as u32);
    timeout_at(to.deadline, permit).await.ok().and_then(Result::ok).ok_or(PeerError::DeadlineExceeded)
}
