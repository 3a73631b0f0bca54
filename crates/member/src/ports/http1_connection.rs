//! An HTTP/1.1 connection that answers Gets of cached keys without hyper.
//!
//! For another plain request, such as a miss, the connection is `lent` to hyper and comes back: otherwise it would be
//! quick only until its first miss. With any other request it goes on in hyper for good, with every byte that was not
//! answered.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::time::Duration;

use axum::BoxError;
use futures::FutureExt;
use http::Extensions;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use tokio_util::sync::CancellationToken;

use crate::ports::http1_messages::{PlainRequest, Responses};
use crate::ports::outgoing::SMALL_BYTES;
use crate::ports::poll_on_wake::poll_on_wake;
use crate::ports::preface::PeekedStream;
use crate::ports::serving::{ConnectionService, Hits, MAX_HEAD_BYTES, Served};

mod lent;

/// How long a connection may be idle, or take to send the head of a request. The pools of common clients close idle
/// connections after 90 s. A longer timeout here makes it rare that a request meets the end of its connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(120);

/// A request with more headers is left to hyper.
const MAX_HEADERS: usize = 64;

/// What a connection does after the hits that have arrived.
enum Next {
    /// It sends their responses, and then answers more that have arrived.
    Send,
    /// It waits for the client.
    Read,
    /// hyper answers the request in the next `bytes`, which gets these extensions.
    Lend { bytes: usize, extensions: Extensions },
    /// hyper answers all further requests.
    HandOver,
    /// It ends.
    End,
}

/// Serves a connection until it ends. After `shut_down` it ends as soon as no request is being answered.
pub(super) async fn serve(
    mut stream: PeekedStream,
    service: ConnectionService,
    shut_down: &CancellationToken,
) -> Result<(), BoxError> {
    if let Some(hits) = &service.served().endpoints.hits
        && !serve_plain(&mut stream, &service, &**hits, shut_down).await?
    {
        // It tells a client with TLS that nothing is missing. The client may be gone, or may not read.
        drop(stream.shutdown().now_or_never());
        return Ok(());
    }
    let http = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES as usize)
        .serve_connection(TokioIo::new(stream), service);
    let mut http = Box::pin(http);
    tokio::select! {
        biased;
        result = http.as_mut() => return Ok(result?),
        () = poll_on_wake(shut_down.cancelled()) => http.as_mut().graceful_shutdown(),
    }
    Ok(http.await?)
}

/// Answers plain requests. True if the connection goes on with another kind.
async fn serve_plain(
    stream: &mut PeekedStream,
    service: &ConnectionService,
    hits: &dyn Hits,
    shut_down: &CancellationToken,
) -> Result<bool, BoxError> {
    let (served, mut responses) = (service.served(), Responses::default());
    // One timer for all requests: setting one for each costs as much as the look-up of a key.
    let mut idle = pin!(poll_on_wake(async {
        shut_down.run_until_cancelled(served.last_use.wait_until_idle(HEAD_TIMEOUT)).await;
    }));
    loop {
        let next = tokio::select! {
            biased;
            next = serve_hits(stream, served, hits, &mut responses) => next?,
            () = &mut idle => Next::End,
        };
        let Next::Lend { bytes, extensions } = next else { return Ok(matches!(next, Next::HandOver)) };
        if !Box::pin(lent::answer(stream, bytes, extensions, service.clone())).await? {
            stream.shutdown().await?;
            return Ok(false);
        }
        served.last_use.touch();
    }
}

/// Answers hits, until another request arrives or the client has ended the connection. All their responses are sent by
/// then.
async fn serve_hits(
    stream: &mut PeekedStream,
    served: &Served,
    hits: &dyn Hits,
    responses: &mut Responses,
) -> io::Result<Next> {
    loop {
        let next = answer_arrived(stream, served, hits, responses);
        if !responses.text.is_empty() {
            served.last_use.touch();
            served.connection.unsent.write(stream, &responses.text, Vec::new()).await?;
            responses.text.clear();
        }
        match next {
            Next::Send => {}
            Next::Read if poll_fn(|cx| stream.poll_peek(cx)).await? > 0 => {}
            Next::Read => return Ok(Next::End),
            next => return Ok(next),
        }
    }
}

/// Answers the hits at the beginning of what has arrived, as many as are worth one write.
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
        let (arrived, max_bytes) = (stream.peeked(), MAX_HEAD_BYTES as usize);
        let mut headers = [const { MaybeUninit::uninit() }; MAX_HEADERS];
        let mut head = httparse::Request::new(&mut []);
        let bytes = match head.parse_with_uninit_headers(arrived, &mut headers) {
            Ok(httparse::Status::Complete(bytes)) if bytes < max_bytes => bytes,
            Ok(httparse::Status::Partial) if arrived.len() < max_bytes => break,
            // hyper says what is wrong.
            _ => return Next::HandOver,
        };
        // hyper also tells the client that the connection ends.
        let Some(request) = PlainRequest::of(&head).filter(|_| !served.connection.ending.is_cancelled())
        else {
            return Next::HandOver;
        };
        let answered =
            if request.is_get { hits.answer_plain(&request, responses) } else { Err(Extensions::new()) };
        if let Err(extensions) = answered {
            return Next::Lend { bytes, extensions };
        }
        stream.consume(bytes);
    }
    Next::Read
}
