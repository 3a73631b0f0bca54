//! Fetches a batch of keys from their owner in one call. Responses arrive in parts, with keepalives in between.

use std::sync::atomic::Ordering;

use groupcache_cluster::peer::{FetchManyRequest, FetchOutcome, FetchRequest, PeerAnswer, PeerError, Reply};
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_proto::cluster::{self as wire, fetch_response};
use groupcache_proto::convert;
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::peers::fetch::fetch_large;
use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire};
use crate::wire::MAX_MEDIUM_BYTES;
use crate::wire::fetches::fetched;

/// What the owner has sent for one key.
enum KeyAnswer {
    Outcome(FetchOutcome),
    /// The value must be fetched by itself, when there is memory for it.
    Large(wire::Large),
}

/// Fetches several keys. The result may end early, but contains at least the first key. Fails immediately while the
/// breaker is open.
pub(super) async fn fetch_many(to: &Target<'_>, request: &FetchManyRequest) -> Result<Reply, PeerError> {
    let permit = to.link.breaker.ask()?;
    let count = request.keys.len();
    let mut memory = to.local.memory.working.charge(Purpose::Load);
    let many = fetch_many_over(to, request, &mut memory).await;
    // A call that ended early tells the breaker nothing new: each message was reported when it arrived.
    if many.as_ref().map_or(true, |many| many.answer.len() == count) {
        permit.ended(&many);
    }
    let Reply { mut version, answer: answers } = many?;
    let mut outcomes = Vec::with_capacity(answers.len());
    for (key, answer) in request.keys.iter().zip(answers) {
        let large = match answer {
            KeyAnswer::Outcome(outcome) => {
                outcomes.push(outcome);
                continue;
            }
            KeyAnswer::Large(large) => large,
        };
        // Without memory to wait with the earlier values, they go to their callers now.
        let earlier_bytes = outcomes.iter().map(outcome_bytes).sum::<usize>().max(memory.bytes());
        if !memory.try_resize(earlier_bytes) {
            break;
        }
        let single = FetchRequest { key: key.clone(), options: request.options };
        match Box::pin(fetch_large(to, &single, large)).await {
            Ok(reply) => {
                version = version.max(reply.version);
                outcomes.push(reply.answer);
            }
            Err(error) if outcomes.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(Reply { version, answer: PeerAnswer::FetchMany(outcomes) })
}

async fn fetch_many_over(
    to: &Target<'_>,
    request: &FetchManyRequest,
    memory: &mut Charge,
) -> Result<Reply<Vec<KeyAnswer>>, PeerError> {
    let link = &to.link;
    let deadline = to.deadline;
    let count = request.keys.len();
    let _permit = acquire(&link.call_permits, deadline).await?;
    let call =
        wire::FetchManyRequest { max_value_bytes: MAX_MEDIUM_BYTES as u32, ..to.message(MARGIN, request) };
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
        many.version = convert::version(message.version.as_ref());
        to.note_answer(many.version);
        let now = to.local.clock.now();
        let mut bytes = 0;
        for answer in message.answers {
            if let Some(fetch_response::Outcome::Large(large)) = answer.outcome {
                many.answer.push(KeyAnswer::Large(large));
                continue;
            }
            let invalid = || PeerError::Refused("invalid response to a batch fetch".into());
            let outcome = fetched(answer, now).ok_or_else(invalid)?.answer;
            bytes += outcome_bytes(&outcome);
            many.answer.push(KeyAnswer::Outcome(outcome));
        }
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
