//! Fetches a key over the stream that suits the size of its value.

use std::time::Duration;

use groupcache_cluster::loader::LoadError;
use groupcache_cluster::peer::{FetchOutcome, FetchRequest, PeerAnswer, PeerError, Reply};
use groupcache_memory::budget::{GroupId, IfLate};
use groupcache_memory::refusals::Reason;
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::peers::exchange::{ValueSize, unexpected_answer};
use crate::peers::links::MAX_BULK_BYTES;
use crate::peers::target::Target;
use crate::peers::{IdleTimeout, MARGIN, MAX_CONCURRENT_CALLS, acquire};
use crate::wire::fetches::fetched;
use crate::wire::{MAX_MEDIUM_BYTES, StreamMessage};

/// When a client should retry a fetch for which there was no memory.
const RETRY_AFTER: Duration = Duration::from_secs(1);

type Fetched = Reply<FetchOutcome>;

/// Fetches a key. Fails immediately while the breaker is open.
pub(super) async fn fetch(to: &Target<'_>, request: &FetchRequest) -> Result<Reply, PeerError> {
    let permit = to.link.breaker.ask()?;
    let fetched = fetch_over(to, request).await;
    permit.ended(&fetched);
    let Reply { version, answer } = fetched?;
    to.report_version(version);
    Ok(Reply { version, answer: PeerAnswer::Fetch(answer) })
}

async fn fetch_over(to: &Target<'_>, request: &FetchRequest) -> Result<Fetched, PeerError> {
    let slot = to.link.exchange.reserve_fetch(to.deadline).await?;
    let message: wire::FetchRequest = to.message(MARGIN, request);
    let streak = to.link.value_sizes.of(&to.group);
    let answer = if streak.expects_medium() && can_start_on_medium_stream(to) {
        // Boxed, so that the future of a small fetch is small: it is moved several times.
        Box::pin(fetch_expecting_medium(to, message)).await?
    } else {
        to.link.exchange.fetch(&slot, message.into_call(), to.local.idle_timeout, to.deadline).await?
    };
    let fetched = match answer {
        StreamAnswer::Large(large) => Box::pin(fetch_large(to, request, large)).await?,
        answer => read_answer(to, answer)?,
    };
    if let FetchOutcome::Found(found) = &fetched.answer {
        streak.note(found.entry.value_bytes());
    }
    Ok(fetched)
}

/// A first call has too short a timeout to connect. It may wait for a loader, so it leaves half of the stream to second
/// ones.
fn can_start_on_medium_stream(to: &Target<'_>) -> bool {
    to.link.exchange.has_medium_stream()
        && to.link.call_permits.available_permits() > MAX_CONCURRENT_CALLS / 2
}

async fn fetch_expecting_medium(
    to: &Target<'_>,
    message: wire::FetchRequest,
) -> Result<StreamAnswer, PeerError> {
    let _permit = acquire(&to.link.call_permits, to.deadline).await?;
    let call = wire::FetchRequest { max_value_bytes: MAX_MEDIUM_BYTES as u32, ..message }.into_call();
    to.link.exchange.fetch_sized(ValueSize::Medium, call, to.local.idle_timeout, to.deadline).await
}

fn read_answer(to: &Target<'_>, answer: StreamAnswer) -> Result<Fetched, PeerError> {
    let StreamAnswer::Fetch(answer) = answer else { return Err(unexpected_answer(answer)) };
    fetched(answer, to.local.clock.now())
        .ok_or_else(|| PeerError::Refused("empty response to a fetch".into()))
}

/// Fetches a value that the peer has announced, once there is memory for it. The limits of each link alone would let
/// the values from all peers exceed the node's memory.
pub(super) async fn fetch_large(
    to: &Target<'_>,
    request: &FetchRequest,
    large: wire::Large,
) -> Result<Fetched, PeerError> {
    let memory = &to.local.memory;
    let bytes = large.value_bytes.into();
    let Ok(_reserved) =
        memory.fetches.reserve_by(GroupId::of(&to.group), bytes, to.deadline, IfLate::Reject).await
    else {
        memory.working.refusals().count(Reason::Memory);
        // Not a failure of the peer, after which this node would load the key itself.
        let message = "no memory is free in time to fetch the value from its owner".into();
        let error = LoadError::Overloaded { message, retry_after: RETRY_AFTER };
        return Ok(Reply { version: Version::PROVISIONAL, answer: FetchOutcome::LoadError(error.into()) });
    };
    let mut fetched = fetch_separately(to, request, large).await?;
    // The second call is a hit even if the first one has loaded the value.
    if let FetchOutcome::Found(answer) = &mut fetched.answer {
        answer.is_hit &= large.hit;
    }
    Ok(fetched)
}

/// Asks again on another connection, where the value does not delay small ones.
async fn fetch_separately(
    to: &Target<'_>,
    request: &FetchRequest,
    mut large: wire::Large,
) -> Result<Fetched, PeerError> {
    let _permit = acquire(&to.link.call_permits, to.deadline).await?;
    if large.value_bytes as usize <= MAX_MEDIUM_BYTES {
        match fetch_again(to, request, ValueSize::Medium, large.ticket).await? {
            StreamAnswer::Large(grown) => large = grown,
            answer => return read_answer(to, answer),
        }
    }
    // The peer reads a stream's next call only after it has written the last value, so it could neither reject a
    // backlog there nor see cancellations. The excess therefore takes a gRPC call.
    if let Ok(_bytes) =
        to.link.large_fetch_bytes.try_acquire_many(large.value_bytes.min(MAX_BULK_BYTES as u32))
    {
        return read_answer(to, fetch_again(to, request, ValueSize::Large, large.ticket).await?);
    }
    let message = wire::FetchRequest { ticket: large.ticket, ..to.message(MARGIN, request) };
    Box::pin(fetch_by_call(to, message)).await
}

async fn fetch_again(
    to: &Target<'_>,
    request: &FetchRequest,
    size: ValueSize,
    ticket: u64,
) -> Result<StreamAnswer, PeerError> {
    let max_value_bytes = match size {
        ValueSize::Medium => MAX_MEDIUM_BYTES as u32,
        ValueSize::Large => u32::MAX,
    };
    let message =
        wire::FetchRequest { on_large_stream: true, max_value_bytes, ticket, ..to.message(MARGIN, request) };
    // The connection may have to be opened first, so allow the longer timeout.
    let idle_timeout = IdleTimeout { first: to.local.idle_timeout.next, ..to.local.idle_timeout };
    to.link.exchange.fetch_sized(size, message.into_call(), idle_timeout, to.deadline).await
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
