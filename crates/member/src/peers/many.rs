//! Fetches a batch of keys from their owner in one call. Responses arrive in parts, with keepalives in between.

use std::sync::atomic::Ordering;

use groupcache_group::peer::{Answer, FetchManyRequest, FetchOutcome, PeerError, Reply};
use groupcache_memory::connection_budget::Purpose;
use groupcache_proto::cluster as wire;
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire};
use crate::wire::RequestMessage;

/// Fetches several keys. The result may end early, but contains at least the first key. Fails immediately while the
/// breaker is open.
pub(super) async fn fetch_many(to: &Target<'_>, request: &FetchManyRequest) -> Result<Reply, PeerError> {
    let permit = to.link.breaker.ask()?;
    let count = request.keys.len();
    let many = fetch_many_over(to, request).await;
    // A call that ended early tells the breaker nothing new: each message was reported when it arrived.
    if many.as_ref().map_or(true, |many| many.answer.len() == count) {
        permit.ended(&many);
    }
    let Reply { version, answer } = many?;
    Ok(Reply { version, answer: Answer::FetchMany(answer) })
}

async fn fetch_many_over(
    to: &Target<'_>,
    request: &FetchManyRequest,
) -> Result<Reply<Vec<FetchOutcome>>, PeerError> {
    let link = &to.link;
    let deadline = to.deadline;
    let count = request.keys.len();
    let _permit = acquire(&link.call_permits, deadline).await?;
    let call: wire::FetchManyRequest = to.message(MARGIN, request);
    // The connection may have to be opened first, so allow the longer timeout.
    let is_known = link.has_answered_many.load(Ordering::Relaxed);
    let first = if is_known { to.local.idle_timeout.first } else { to.local.idle_timeout.next };
    let mut idle_timeout = Instant::now() + first;
    let mut messages = to
        .link
        .detector
        .receive(link.client.clone().fetch_many(call), idle_timeout, deadline)
        .await?
        .into_inner();
    let mut many = Reply { version: Version::PROVISIONAL, answer: Vec::new() };
    let mut memory = to.local.memory.charge(Purpose::Load);
    while many.answer.len() < count {
        let message = match to.link.detector.receive(messages.message(), idle_timeout, deadline).await {
            Ok(Some(message)) => message,
            // The responses so far are useful; the group asks for the rest.
            Ok(None) | Err(_) if !many.answer.is_empty() => break,
            Ok(None) => {
                return Err(PeerError::Unreachable("the peer ended the call without a response".into()));
            }
            Err(error) => return Err(error),
        };
        link.has_answered_many.store(true, Ordering::Relaxed);
        let invalid = || PeerError::Refused("invalid response to a batch fetch".into());
        let part = wire::FetchManyRequest::read_answer(message, to.local.clock.now()).ok_or_else(invalid)?;
        many.version = part.version;
        to.note_answer(part.version);
        let bytes: usize = part.answer.iter().map(outcome_bytes).sum();
        many.answer.extend(part.answer);
        // Without memory to wait with these values, they go to their callers now.
        if bytes > 0 && !memory.try_resize(memory.bytes() + bytes) {
            break;
        }
        idle_timeout = Instant::now() + to.local.idle_timeout.next;
    }
    if many.answer.len() > count {
        return Err(PeerError::Refused(format!("too many responses for {count} keys").into()));
    }
    Ok(many)
}

fn outcome_bytes(outcome: &FetchOutcome) -> usize {
    if let FetchOutcome::Found(answer) = outcome { answer.bytes() } else { 0 }
}
