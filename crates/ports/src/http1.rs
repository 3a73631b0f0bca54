//! An HTTP/1.1 connection that serves Gets of small values without hyper.
//!
//! Other plain requests, such as writes, fall back to hyper one at a time (`hyper_fallback`), so that the fast path
//! survives them, and an idle connection has no buffers. Any other request switches the connection to hyper
//! permanently, along with all unprocessed bytes.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::time::Duration;

use axum::BoxError;
use bytes::BytesMut;
use futures::FutureExt;
use http::{Extensions, HeaderName};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;

use crate::deadlines::{TIMEOUT_HEADER, Timing};
use crate::http1::hyper_fallback::Length;
use crate::http1_messages::{PlainRequest, Responses};
use crate::outgoing::SMALL_BYTES;
use crate::outgoing::calls::{ROUTED_CALL_BYTES, RunningCall};
use crate::poll_on_wake::poll_on_wake;
use crate::preface::{PeekedStream, Protocol};
use crate::refusal;
use crate::serving::{
    ConnectionService, Handler, Hits, MAX_HEAD_BYTES, MissOutcome, PlainMiss, PlainOutcome, Served,
    with_connection_close,
};
use crate::spare_buffers::SpareBuffers;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, Purpose};

mod hyper_fallback;

/// How long a connection may be idle, or take to send a request head. Common client pools close idle connections after
/// 90 s; a longer timeout here makes it unlikely that a request races with the close.
const HEAD_TIMEOUT: Duration = Duration::from_secs(120);

/// A request with more headers is left to hyper.
const MAX_HEADERS: usize = 64;

/// The state and the buffers that hyper has for a connection.
const HYPER_BYTES: usize = 24 << 10;

/// A miss on the fast path: its future, its flight and the buffer with its request.
const MISS_BYTES: usize = 6 << 10;

/// A request that is not a small hit.
#[derive(Clone, Copy)]
struct SlowRequest {
    length: Length,
    purpose: Purpose,
    timing: Timing,
}

impl SlowRequest {
    fn of(request: &PlainRequest<'_>, method: Option<&str>, head_bytes: usize) -> Self {
        let timeout = request.header(&const { HeaderName::from_static(TIMEOUT_HEADER) });
        let millis = timeout.and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        SlowRequest {
            length: Length { head: head_bytes, body: request.body_bytes },
            purpose: if method == Some("DELETE") { Purpose::Invalidation } else { Purpose::Call },
            timing: Timing::now(millis.map(Duration::from_millis)),
        }
    }

    /// Its memory while hyper and the router answer it. The buffer with its head has grown by doubling.
    fn routed_bytes(self) -> usize {
        ROUTED_CALL_BYTES + HYPER_BYTES + 2 * self.length.head
    }

    /// Waits for memory. `None` at the deadline.
    async fn wait_for(self, bytes: usize, served: &Served) -> Option<Charge> {
        Box::pin(served.connection.unsent.budget().wait_for(self.purpose, bytes, self.timing.deadline()))
            .await
    }
}

/// What a connection does after serving the hits received so far.
enum Next {
    /// Send their responses, then serve the remaining buffered requests.
    Send,
    /// Wait for the client.
    Read,
    /// Serve the next request, which is not a small hit.
    Slow(SlowRequest, Handler),
    /// Let hyper serve all further requests.
    SwitchToHyper,
    /// Close the connection.
    End,
}

/// Serves a connection until it ends. After `shut_down` it ends as soon as no request is being answered.
pub(super) async fn serve(
    mut stream: PeekedStream,
    service: &ConnectionService,
    shut_down: &CancellationToken,
) -> Result<(), BoxError> {
    if let Some(hits) = &service.served().endpoints.hits {
        match serve_plain(&mut stream, service, &**hits, shut_down).await {
            Ok(true) => {}
            Ok(false) => {
                // Tells a TLS client that nothing was truncated. Best effort: the client may be gone or not reading.
                drop(stream.shutdown().now_or_never());
                return Ok(());
            }
            Err(error) => {
                Box::pin(run_remaining_removals(&mut stream, service)).await;
                return Err(error);
            }
        }
    }
    let budget = service.served().connection.unsent.budget();
    // With hyper, a Get takes nine times the memory of a connection that waits here.
    if stream.peeked().starts_with(b"GET ") {
        Box::pin(budget.wait_for_headroom()).await;
    }
    let mut buffers = budget.charge(Purpose::Client);
    if !buffers.grow_with_loan(HYPER_BYTES).await {
        budget.refusals().count(Reason::Connections);
        return Ok(refuse(&mut stream).await?);
    }
    let mut http = Box::pin(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_buf_size(MAX_HEAD_BYTES as usize)
            .serve_connection(TokioIo::new(stream), service.clone()),
    );
    let closing = poll_on_wake(shut_down.run_until_cancelled(service.idle_in_shortage()).map(drop));
    tokio::select! {
        biased;
        result = http.as_mut() => return Ok(result?),
        () = closing => http.as_mut().graceful_shutdown(),
    }
    Ok(http.await?)
}

/// Runs the pipelined removals that have arrived on a connection which takes no more responses.
async fn run_remaining_removals(stream: &mut PeekedStream, service: &ConnectionService) {
    loop {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut head = httparse::Request::new(&mut headers);
        match head.parse(stream.peeked()) {
            Ok(httparse::Status::Complete(bytes)) => {
                let Some(request) = PlainRequest::of(&head).filter(|request| request.body_bytes == 0) else {
                    return;
                };
                let request = SlowRequest::of(&request, head.method, bytes);
                if request.purpose == Purpose::Invalidation {
                    drop(route(stream, request, Extensions::new(), service).await);
                } else {
                    stream.consume(bytes);
                }
            }
            Ok(httparse::Status::Partial) if stream.peeked().len() < MAX_HEAD_BYTES as usize => {
                let read = unconstrained(poll_fn(|cx| stream.poll_peek(cx))).now_or_never();
                if !matches!(read, Some(Ok(1..))) {
                    return;
                }
            }
            _ => return,
        }
    }
}

async fn refuse(stream: &mut PeekedStream) -> io::Result<()> {
    stream.consume(stream.peeked().len());
    stream.free_buffer();
    refusal::send(stream, &refusal::message(Protocol::Http1)).await
}

/// Serves plain requests. Returns true if the connection must switch to hyper.
async fn serve_plain(
    stream: &mut PeekedStream,
    service: &ConnectionService,
    hits: &dyn Hits,
    shut_down: &CancellationToken,
) -> Result<bool, BoxError> {
    let served = service.served();
    let budget = served.connection.unsent.budget();
    let mut responses = Responses::default();
    let mut spare = SpareBuffers::new(budget);
    // One timer for all requests, because setting one per request costs as much as a key lookup.
    let mut idle = pin!(poll_on_wake(async {
        shut_down.run_until_cancelled(served.last_use.wait_until_idle(HEAD_TIMEOUT)).await;
    }));
    loop {
        let next = tokio::select! {
            biased;
            next = serve_hits(stream, served, hits, &mut responses, &mut spare) => next?,
            () = &mut idle => Next::End,
        };
        let Next::Slow(request, handler) = next else {
            return Ok(matches!(next, Next::SwitchToHyper));
        };
        responses.text = BytesMut::new();
        let extensions = match handler {
            Handler::Router(extensions) => extensions,
            Handler::Miss(miss) => match wait_for_miss(stream, request, served, miss).await? {
                MissOutcome::Response(response) => {
                    stream.consume(request.length.head);
                    let is_last = served.connection.ending.is_cancelled();
                    responses.add_built(&with_connection_close(response, is_last));
                    if is_last {
                        served.connection.unsent.write(stream, &responses.text, Vec::new()).await?;
                        return Ok(false);
                    }
                    continue;
                }
                MissOutcome::Router(extensions) => extensions,
            },
        };
        if !Box::pin(route(stream, request, extensions, service)).await? {
            return Ok(false);
        }
        served.last_use.touch();
    }
}

/// Lets hyper and the router answer a request once there is memory for them. True if the connection stays open.
async fn route(
    stream: &mut PeekedStream,
    request: SlowRequest,
    mut extensions: Extensions,
    service: &ConnectionService,
) -> Result<bool, BoxError> {
    let served = service.served();
    let mut charge = served.connection.unsent.budget().try_charge(request.purpose, request.routed_bytes());
    if charge.is_none() {
        // A value that was found has no memory to wait in. The router looks it up again.
        extensions.clear();
        extensions.insert(request.timing);
        charge = request.wait_for(request.routed_bytes(), served).await;
    }
    let Some(mut charge) = charge else {
        refuse(stream).await?;
        return Ok(false);
    };
    let call = RunningCall::with_charge(&served.connection.unsent, charge.split_off(ROUTED_CALL_BYTES));
    let stays_open =
        hyper_fallback::answer(stream, request.length, extensions, call, service.clone()).await?;
    if !stays_open {
        stream.shutdown().await?;
    }
    Ok(stays_open)
}

/// Runs a miss, whose request stays in the stream. Fails if the client leaves first, which cancels it.
async fn wait_for_miss(
    stream: &mut PeekedStream,
    request: SlowRequest,
    served: &Served,
    miss: PlainMiss,
) -> io::Result<MissOutcome> {
    let bytes = MISS_BYTES + 2 * request.length.head;
    let answer = async {
        let mut charge = served.connection.unsent.budget().try_charge(request.purpose, bytes);
        if charge.is_none() {
            charge = request.wait_for(bytes, served).await;
        }
        // Without memory, the deadline has passed, and the miss reports that.
        let _call = charge.map(|charge| RunningCall::with_charge(&served.connection.unsent, charge));
        miss.await
    };
    served.last_use.touch();
    let is_pipelined = stream.peeked().len() > request.length.head;
    tokio::select! {
        biased;
        answer = answer => Ok(answer),
        error = wait_until_closed(stream), if !is_pipelined => Err(error),
    }
}

/// Never returns once another request has arrived, because reading further would need unbounded memory.
async fn wait_until_closed(stream: &mut PeekedStream) -> io::Error {
    match poll_fn(|cx| stream.poll_peek(cx)).await {
        Ok(0) => io::ErrorKind::UnexpectedEof.into(),
        Ok(_) => std::future::pending().await,
        Err(error) => error,
    }
}

/// Serves hits until another kind of request arrives or the client closes the connection. All responses have been sent
/// when it returns.
async fn serve_hits(
    stream: &mut PeekedStream,
    served: &Served,
    hits: &dyn Hits,
    responses: &mut Responses,
    spare: &mut SpareBuffers,
) -> io::Result<Next> {
    let mut incomplete = served.connection.unsent.budget().charge(Purpose::Call);
    loop {
        let next = answer_arrived(stream, served, hits, responses);
        if !responses.text.is_empty() {
            served.last_use.touch();
            served.connection.unsent.write(stream, &responses.text, Vec::new()).await?;
            responses.text.clear();
        }
        match next {
            Next::Send => continue,
            Next::Read => {}
            next => return Ok(next),
        }
        // The buffer of an incomplete head grows by doubling.
        let received = stream.peeked().len();
        if !incomplete.try_resize(if received == 0 { 0 } else { 2 * received + SMALL_BYTES }) {
            incomplete.budget().refusals().count(Reason::Memory);
            refuse(stream).await?;
            return Ok(Next::End);
        }
        let read = poll_fn(|cx| {
            let read = stream.poll_peek(cx);
            if read.is_pending()
                && spare.poll_expired(stream.buffer_bytes() + responses.text.capacity(), cx).is_ready()
            {
                stream.free_buffer();
                responses.text = BytesMut::new();
            }
            read
        });
        if read.await? == 0 {
            return Ok(Next::End);
        }
    }
}

/// Serves the leading hits in the read buffer, up to one write's worth.
fn answer_arrived(
    stream: &mut PeekedStream,
    served: &Served,
    hits: &dyn Hits,
    responses: &mut Responses,
) -> Next {
    while !stream.peeked().is_empty() {
        if responses.text.len() >= SMALL_BYTES {
            return Next::Send;
        }
        let arrived = stream.peeked();
        let max_bytes = MAX_HEAD_BYTES as usize;
        let mut headers = [const { MaybeUninit::uninit() }; MAX_HEADERS];
        let mut head = httparse::Request::new(&mut []);
        let bytes = match head.parse_with_uninit_headers(arrived, &mut headers) {
            Ok(httparse::Status::Complete(bytes)) if bytes < max_bytes => bytes,
            Ok(httparse::Status::Partial) if arrived.len() < max_bytes => break,
            // Let hyper report the error.
            _ => return Next::SwitchToHyper,
        };
        // hyper also tells the client that the connection is closing.
        let Some(request) = PlainRequest::of(&head).filter(|_| !served.connection.ending.is_cancelled())
        else {
            return Next::SwitchToHyper;
        };
        if !request.is_get || !served.admits(|| request.host()) {
            return Next::Slow(SlowRequest::of(&request, head.method, bytes), Handler::default());
        }
        if let PlainOutcome::Deferred(handler) = hits.answer_plain(&request, responses) {
            return Next::Slow(SlowRequest::of(&request, head.method, bytes), handler);
        }
        stream.consume(bytes);
    }
    Next::Read
}
