//! Fetches the keys of a batch that a peer has cached, in one message on the stream for small calls.

use groupcache_cluster::peer::{FetchCachedRequest, PeerAnswer, PeerError, Reply};
use groupcache_memory::budget::{GroupId, IfLate};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use groupcache_ring::Version;

use crate::peers::MARGIN;
use crate::peers::exchange::unexpected_answer;
use crate::peers::target::Target;
use crate::wire::{MAX_SMALL_BYTES, StreamMessage};

/// Asks for the hits among the keys, once there is memory for their values. Fails while the breaker is open.
pub(super) async fn fetch_cached(to: &Target<'_>, request: &FetchCachedRequest) -> Result<Reply, PeerError> {
    let bytes = request.max_bytes.min(MAX_SMALL_BYTES) as u64;
    let reserved =
        to.local.memory.fetches.reserve_by(GroupId::of(&to.group), bytes, to.deadline, IfLate::Reject);
    let Ok(_reserved) = reserved.await else { return Ok(no_hits()) };
    let permit = to.link.breaker.ask()?;
    let reply = ask(to, request).await;
    permit.ended(&reply);
    reply
}

async fn ask(to: &Target<'_>, request: &FetchCachedRequest) -> Result<Reply, PeerError> {
    let slot = to.link.exchange.reserve_fetch(to.deadline).await?;
    let message: wire::FetchCachedRequest = to.message(MARGIN, request);
    match to.link.exchange.fetch(&slot, message.into_call(), to.local.idle_timeout, to.deadline).await? {
        StreamAnswer::FetchCached(answer) => to.read_answer::<wire::FetchCachedRequest>(answer),
        other => Err(unexpected_answer(other)),
    }
}

/// The reply that leaves all keys to ordinary fetches.
fn no_hits() -> Reply {
    Reply { version: Version::PROVISIONAL, answer: PeerAnswer::FetchCached(Vec::new()) }
}
