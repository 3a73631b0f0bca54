//! Fetches a key over a stream, or with a separate call if the value is large.

use groupcache_group::peer::{Answer, FetchOutcome, FetchRequest, PeerError, Reply};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use tokio::time::Instant;

use crate::peers::exchange::unexpected_answer;
use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire};
use crate::wire::StreamMessage;
use crate::wire::fetches::fetched;

type Fetched = Reply<FetchOutcome>;

/// Fetches a key. Fails immediately while the breaker is open.
pub(super) async fn fetch(to: &Target<'_>, request: &FetchRequest) -> Result<Reply, PeerError> {
    let permit = to.link.breaker.ask()?;
    let fetched = fetch_over(to, request).await;
    permit.ended(&fetched);
    let Reply { version, answer } = fetched?;
    to.report_version(version);
    Ok(Reply { version, answer: Answer::Fetch(answer) })
}

async fn fetch_over(to: &Target<'_>, request: &FetchRequest) -> Result<Fetched, PeerError> {
    let slot = to.link.exchange.reserve_fetch(to.deadline).await?;
    let message: wire::FetchRequest = to.message(MARGIN, request);
    match to.link.exchange.fetch(&slot, message.into_call(), to.local.idle_timeout, to.deadline).await? {
        StreamAnswer::Large(large) => {
            // Boxed, so that the future of a small fetch is small: it is moved several times.
            let mut fetched = Box::pin(fetch_large(to, request, large)).await?;
            // The second call is a hit even if the first one has loaded the value.
            if let FetchOutcome::Found(answer) = &mut fetched.answer {
                answer.is_hit &= large.hit;
            }
            Ok(fetched)
        }
        answer => read_answer(to, answer),
    }
}

fn read_answer(to: &Target<'_>, answer: StreamAnswer) -> Result<Fetched, PeerError> {
    let StreamAnswer::Fetch(answer) = answer else { return Err(unexpected_answer(answer)) };
    fetched(answer, to.local.clock.now())
        .ok_or_else(|| PeerError::Refused("empty response to a fetch".into()))
}

/// Asks again on another connection, where the value does not delay small ones.
async fn fetch_large(
    to: &Target<'_>,
    request: &FetchRequest,
    mut large: wire::Large,
) -> Result<Fetched, PeerError> {
    let _permit = acquire(&to.link.call_permits, to.deadline).await?;
    if large.fits_large_stream {
        let message = wire::FetchRequest { on_large_stream: true, ..to.message(MARGIN, request) };
        match to.link.exchange.fetch_large(message.into_call(), to.local.idle_timeout, to.deadline).await? {
            StreamAnswer::Large(changed) => large = changed,
            answer => return read_answer(to, answer),
        }
    }
    let message = wire::FetchRequest { ticket: large.ticket, ..to.message(MARGIN, request) };
    Box::pin(fetch_by_call(to, message)).await
}

async fn fetch_by_call(to: &Target<'_>, call: wire::FetchRequest) -> Result<Fetched, PeerError> {
    // The connection may have to be opened first, so allow the longer timeout.
    let mut idle_timeout = Instant::now() + to.local.idle_timeout.next;
    let mut client = to.link.bulk.clone();
    let deadline = to.deadline;
    let mut answers =
        to.link.detector.receive(client.fetch(call), idle_timeout, deadline).await?.into_inner();
    loop {
        let Some(answer) = to.link.detector.receive(answers.message(), idle_timeout, deadline).await? else {
            return Err(PeerError::Unreachable("the peer ended the call without a response".into()));
        };
        if let Some(fetched) = fetched(answer, to.local.clock.now()) {
            return Ok(fetched);
        }
        idle_timeout = Instant::now() + to.local.idle_timeout.next;
    }
}
