//! Multiplexes calls over one stream and answers each as soon as it completes. No further calls are read while the
//! client is not reading responses.

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use futures::future::Either;
use futures::{Stream, StreamExt, stream};
use groupcache_cluster::concurrent::Concurrent;
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::{AttachedPermits, SendPermit, UnsentResponses};
use groupcache_ports::serving::finish_on_drop::FinishOnDrop;
use groupcache_proto::cache::{self as wire, stream_request::Call, stream_response::Answer};
use prost::Message;
use tonic::{Status, Streaming};

use crate::access::Caller;
use crate::calls::reads::Reader;
use crate::calls::responses::{failure, get_response};
use crate::calls::{CallError, Calls, attempts, messages};

/// Maximum number of concurrent calls per stream. Reading resumes when one of them has been answered.
const MAX_CONCURRENT_CALLS: usize = 256;

/// The status of a stream whose connection is being closed: because of its age, or because the node stops.
const ENDING: &str =
    "this connection is closing: open another stream and resend unanswered calls; they were not started";

/// The caller of a stream. Its permissions are checked again for each call.
#[derive(Clone, Debug)]
pub(crate) struct StreamContext {
    pub(crate) calls: Calls,
    pub(crate) caller: Option<Caller>,
}

/// The answers to the calls of a stream, until it ends or breaks.
pub(crate) fn answers(
    context: StreamContext,
    requests: Streaming<wire::StreamRequest>,
    connection: Connection,
    permits: AttachedPermits,
) -> impl Stream<Item = Result<wire::StreamResponse, Status>> + Send {
    // Why no more calls are read, unless the client has ended the stream. Those that were read are answered first.
    let end: Arc<OnceLock<Status>> = Arc::default();
    let Connection { unsent, ending, .. } = connection;
    let closing = {
        let end = Arc::clone(&end);
        async move {
            ending.cancelled_owned().await;
            drop(end.set(Status::unavailable(ENDING)));
        }
    };
    let charge = unsent.budget().charge(Purpose::Call);
    let calls = requests
        .take_until(closing)
        .scan(Arc::clone(&end), |end, request| ready(request.map_err(|status| drop(end.set(status))).ok()))
        .map(move |request| start_call(context.clone(), unsent.clone(), request));
    run_concurrently(calls, charge)
        .map(move |(response, permit)| {
            permits.add(permit);
            Ok(response)
        })
        // Tells a client that is still connected why the stream ends.
        .chain(stream::once(async move { end.get().cloned() }).filter_map(|status| ready(status.map(Err))))
}

/// Runs as many calls at a time as the memory budget allows, and yields their results as they complete.
fn run_concurrently<F: Future>(
    calls: impl Stream<Item = F>,
    mut charge: Charge,
) -> impl Stream<Item = F::Output> {
    let mut calls = Box::pin(calls.fuse());
    let mut running = Concurrent::default();
    stream::poll_fn(move |cx| {
        while charge.admits_after(running.len())
            && running.len() < MAX_CONCURRENT_CALLS
            && let Poll::Ready(Some(call)) = calls.poll_next_unpin(cx)
        {
            running.push(call);
        }
        if running.is_empty() && !calls.is_done() { Poll::Pending } else { running.poll_next_unpin(cx) }
    })
}

/// A removal runs even if its stream is dropped, because an old value would otherwise stay.
fn start_call(
    context: StreamContext,
    unsent: UnsentResponses,
    request: wire::StreamRequest,
) -> impl Future<Output = (wire::StreamResponse, Option<SendPermit>)> {
    let is_removal = matches!(request.call, Some(Call::Remove(_) | Call::RemoveMany(_)));
    // Boxed at once, because each stage of the stream would copy the large future.
    let call = Box::pin(answer_with_id(context, unsent, request));
    if is_removal { Either::Left(FinishOnDrop::new(call)) } else { Either::Right(call) }
}

/// Answers one call, with the permit to send the answer.
async fn answer_with_id(
    context: StreamContext,
    unsent: UnsentResponses,
    request: wire::StreamRequest,
) -> (wire::StreamResponse, Option<SendPermit>) {
    let id = request.id;
    let timeout = (request.deadline_ms > 0).then(|| Duration::from_millis(request.deadline_ms));
    // The message has arrived, so it cannot wait for memory. Its charge keeps the stream from reading further ones.
    let mut charge = unsent.budget().charge(Purpose::Call);
    charge.resize(request.encoded_len());
    let result = answer(&context, request, timeout, &unsent).await;
    let (answer, permit) = result.unwrap_or_else(|error| (Answer::Failure(failure(&error)), None));
    (wire::StreamResponse { id, answer: Some(answer) }, permit)
}

/// The answer and the permit to send it.
async fn answer(
    context: &StreamContext,
    request: wire::StreamRequest,
    timeout: Option<Duration>,
    unsent: &UnsentResponses,
) -> Result<(Answer, Option<SendPermit>), CallError> {
    let calls = context.calls.of(context.caller);
    let timing = Timing::now(timeout);
    let deadline = timing.deadline();
    match request.call {
        Some(Call::Get(get)) if get.fill_token_wanted || get.only_if_cached => {
            let (response, permit) = Box::pin(messages::get_with_options(calls, get, timing, unsent)).await?;
            Ok((Answer::Get(response), permit))
        }
        Some(Call::Get(get)) => {
            let (answer, permit) =
                Reader::open(calls, &get.group)?.get(None, get.key, timing, unsent).await?;
            Ok((Answer::Get(get_response(&answer, context.calls.now())), permit))
        }
        Some(Call::GetMany(many)) => {
            let (response, permit) = Box::pin(messages::get_many(calls, many, timing, unsent)).await?;
            Ok((Answer::GetMany(response), permit))
        }
        Some(Call::Remove(remove)) => {
            Ok((Answer::Remove(attempts::remove(calls, remove, deadline).await?), None))
        }
        Some(Call::RemoveMany(many)) => {
            Ok((Answer::RemoveMany(attempts::remove_many(calls, many, deadline).await?), None))
        }
        Some(Call::Set(set)) => Ok((Answer::Set(attempts::set(calls, set, deadline).await?), None)),
        None => {
            Err(CallError::Invalid("the call is missing, or of a kind this release does not support".into()))
        }
    }
}
