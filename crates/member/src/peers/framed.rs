//! A framed stream without HTTP: each caller writes its own call, and one task reads all responses.
//!
//! Over HTTP/2, a call and its response wake five tasks on this side alone, which dominates the cost of small batches.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::codec::FramedRead;

use crate::peers::PING_INTERVAL;
use crate::peers::breaker::Breaker;
use crate::peers::call_writer::CallWriter;
use crate::peers::failure_detector::FailureDetector;
use crate::peers::stream_calls::StreamCalls;
use crate::peers::stream_error::StreamError;
use groupcache_ports::dialing::{CONNECT_TIMEOUT, Dialer};
use groupcache_ports::frames::{Frames, HELLO};
use groupcache_ports::io::BoxedIo;

/// How long a peer may take to echo the hello; the same as for a ping.
const HELLO_TIMEOUT: Duration = PING_INTERVAL;

/// Opens a stream.
pub(super) async fn connect(dialer: &Dialer, address: &str) -> io::Result<BoxedIo> {
    let mut io = timeout(CONNECT_TIMEOUT, dialer.dial(address)).await??;
    let hello = async {
        io.write_all(HELLO).await?;
        io.flush().await?;
        let mut reply = [0; HELLO.len()];
        io.read_exact(&mut reply).await?;
        Ok::<_, io::Error>(reply)
    };
    let reply = timeout(HELLO_TIMEOUT, hello).await??;
    if reply != *HELLO {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "this is not the cluster port of a compatible node, or only one of the nodes uses TLS",
        ));
    }
    Ok(io)
}

/// Runs a stream until it ends, and returns the reason.
pub(super) async fn run(
    io: BoxedIo,
    queue: mpsc::Receiver<wire::ExchangeRequest>,
    calls: &StreamCalls,
    breaker: &Breaker,
    detector: &FailureDetector,
) -> StreamError {
    let (from, to) = tokio::io::split(io);
    let reader = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let writer = calls.set_writer(CallWriter::new(to, queue, reader));
    let why = read(FramedRead::new(from, Frames::default()), writer, calls, breaker, detector).await;
    writer.close();
    StreamError::Broken(why.into())
}

type Responses = FramedRead<ReadHalf<BoxedIo>, Frames<wire::ExchangeResponse>>;

/// What has arrived on a stream.
enum Input {
    Response(wire::ExchangeResponse),
    /// More bytes of a response that is not complete.
    Part,
    End(String),
}

fn poll_input(answers: &mut Responses, cx: &mut Context<'_>) -> Poll<Input> {
    let buffered = answers.read_buffer().len();
    match answers.poll_next_unpin(cx) {
        Poll::Ready(Some(Ok(response))) => Poll::Ready(Input::Response(response)),
        Poll::Ready(Some(Err(error))) => Poll::Ready(Input::End(error.to_string())),
        Poll::Ready(None) => Poll::Ready(Input::End("the peer ended the stream without a response".into())),
        Poll::Pending if answers.read_buffer().len() > buffered => Poll::Ready(Input::Part),
        Poll::Pending => Poll::Pending,
    }
}

async fn read(
    mut answers: Responses,
    writer: &CallWriter,
    calls: &StreamCalls,
    breaker: &Breaker,
    detector: &FailureDetector,
) -> String {
    let mut ping_timer = interval(PING_INTERVAL);
    ping_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_received = true;
    let mut has_pinged = false;
    loop {
        let written = poll_fn(|_| match writer.write() {
            Ok(()) if calls.is_over() => Poll::Ready("the stream is closed".to_owned()),
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error.to_string()),
        });
        tokio::select! {
            // Read responses first: after a local pause they have already arrived, and the peer was not at fault.
            biased;
            input = poll_fn(|cx| poll_input(&mut answers, cx)) => match input {
                Input::Part => {
                    has_received = true;
                    calls.note_progress();
                }
                Input::Response(wire::ExchangeResponse { answer: Some(Answer::Busy(busy)), .. }) => {
                    detector.note_stall(Duration::from_millis(busy.stall_ms));
                }
                Input::Response(answer) => {
                    has_received = true;
                    breaker.note_alive();
                    calls.deliver(answer);
                }
                Input::End(why) => return why,
            },
            why = written => return why,
            _ = ping_timer.tick() => {
                if has_pinged && !has_received {
                    return "the peer does not respond to pings".to_owned();
                }
                has_pinged = !has_received;
                if has_pinged {
                    calls.send(wire::ExchangeRequest { id: 0, call: Some(Call::Ping(wire::Ping {})) });
                }
                has_received = false;
            }
        }
    }
}
