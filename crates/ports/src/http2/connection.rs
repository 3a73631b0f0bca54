//! An HTTP/2 connection that runs some calls inline, and coalesces responses that are ready together.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use hyper_util::server::graceful::GracefulConnection;
use tokio::io::AsyncWrite;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep};

use crate::http2::call_tasks::{Call, CallTasks};
use crate::http2::paced_input::ReadProgress;
use crate::http2::wake_flags::{Part, WakeFlags};
use crate::http2::write_coalescing::CoalescingStream;

/// How long a call may wait for its message in the connection's task. Clients send the message together with the head
/// of the call, or right after it.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_millis(5);

/// How often a connection and its streaming call take turns before other tasks may run.
const MAX_TURNS: usize = 4;

/// A proxy may put the streams of all its clients on one connection, where they would leave no room for other calls.
/// With this many, it gets a GOAWAY: they stay open, and it opens another connection for further calls.
const MAX_OPEN_STREAMS: usize = 32;

/// A stream of Gets in the connection's task.
struct StreamingCall {
    call: Call,
    wakes: WakeFlags,
}

/// Drives a connection until it ends.
pub(crate) struct Http2Connection<C, S> {
    http: C,
    /// The stream of `http`.
    stream: CoalescingStream<S>,
    /// The calls of `http`.
    tasks: CallTasks,
    /// Runs while calls wait for their messages.
    timeout: Option<Pin<Box<Sleep>>>,
    streaming: Option<StreamingCall>,
}

impl<C, S> Http2Connection<C, S> {
    pub(crate) fn new(http: C, stream: CoalescingStream<S>, tasks: CallTasks) -> Self {
        Http2Connection { http, stream, tasks, timeout: None, streaming: None }
    }

    /// Polls calls that have waited too long, so that they move to their own tasks. Returns whether their time was up.
    fn poll_overdue(&mut self, cx: &mut Context<'_>) -> bool {
        let timeout = self.timeout.get_or_insert_with(|| Box::pin(sleep(MESSAGE_TIMEOUT)));
        if timeout.as_mut().poll(cx).is_pending() {
            return false;
        }
        self.timeout = None;
        self.tasks.poll_waiting();
        true
    }
}

impl<C: GracefulConnection + Unpin, S> Http2Connection<C, S> {
    /// Stops accepting calls, and closes the connection once the current ones finish.
    pub(crate) fn shut_down(mut self: Pin<&mut Self>) {
        Pin::new(&mut self.http).graceful_shutdown();
    }
}

impl<C, E, S> Http2Connection<C, S>
where
    C: GracefulConnection<Error = E> + Unpin,
    S: AsyncWrite + Unpin,
{
    /// Polls the connection, and the calls that wait for their messages.
    fn poll_http(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), E>> {
        loop {
            if let Poll::Ready(ended) = Pin::new(&mut self.http).poll(cx) {
                return Poll::Ready(ended);
            }
            let waiting = self.tasks.waiting();
            let input = self.stream.end_reading(waiting);
            let answered =
                waiting > 0 && !matches!(input, ReadProgress::Nothing) && self.tasks.poll_waiting();
            if answered || matches!(input, ReadProgress::Deferred) {
                continue;
            }
            if waiting == 0 || !self.poll_overdue(cx) {
                return Poll::Pending;
            }
        }
    }

    /// Polls the connection and its streaming call in turn, while they have work for each other. Keeps the call unless
    /// it has ended.
    fn poll_with(&mut self, mut streaming: StreamingCall, cx: &mut Context<'_>) -> Poll<Result<(), E>> {
        let StreamingCall { call, wakes } = &mut streaming;
        wakes.begin_poll(cx.waker());
        // The first poll is unconditional: a shutdown sets no flag, and a blocked write has the task's waker.
        wakes.take(Part::Connection);
        let mut polled = self.poll_http(&mut wakes.context(Part::Connection));
        for _ in 0..MAX_TURNS {
            if polled.is_ready() || !wakes.take(Part::Call) {
                break;
            }
            self.stream.note_input();
            if Pin::new(&mut *call).poll(&mut wakes.context(Part::Call)).is_ready() {
                // The connection may keep a waker of the flags, which must then reach the task.
                wakes.end_poll();
                drop(streaming);
                return self.poll_http(cx);
            }
            if wakes.take(Part::Connection) {
                polled = self.poll_http(&mut wakes.context(Part::Connection));
            }
        }
        wakes.end_poll();
        self.streaming = Some(streaming);
        polled
    }

    /// Starts a streaming call that has just arrived. Only one shares this task.
    fn start_streaming(&mut self, cx: &Context<'_>) {
        let Some(call) = self.tasks.take_streaming() else { return };
        if self.tasks.open_streams() >= MAX_OPEN_STREAMS {
            Pin::new(&mut self.http).graceful_shutdown();
            cx.waker().wake_by_ref();
        }
        if self.streaming.is_some() {
            tokio::spawn(call);
        } else {
            self.streaming = Some(StreamingCall { call, wakes: WakeFlags::new() });
            cx.waker().wake_by_ref();
        }
    }
}

impl<C, E, S> Future for Http2Connection<C, S>
where
    C: GracefulConnection<Error = E> + Unpin,
    E: Into<BoxError>,
    S: AsyncWrite + Unpin,
{
    type Output = Result<(), BoxError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let polled = match this.streaming.take() {
            Some(streaming) => this.poll_with(streaming, cx),
            None => this.poll_http(cx),
        };
        this.start_streaming(cx);
        if let Poll::Ready(ended) = polled {
            // After an error, what was written may still tell the client about it.
            let _ = this.stream.poll_send(cx);
            return Poll::Ready(ended.map_err(Into::into));
        }
        match this.stream.poll_send(cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error.into())),
            // The responses that are still to come wake this task.
            _ => Poll::Pending,
        }
    }
}

impl<C, S> Drop for Http2Connection<C, S> {
    /// Breaks the reference cycle between waiting calls and the connection's tasks.
    fn drop(&mut self) {
        self.tasks.cancel_waiting();
        // A streaming call still reads the client's last messages, such as the release of its lease.
        if let Some(streaming) = self.streaming.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(streaming.call);
        }
    }
}
