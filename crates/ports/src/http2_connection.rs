//! An HTTP/2 connection that runs some calls inline, and coalesces responses that are ready together.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use hyper_util::server::graceful::GracefulConnection;
use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

use crate::call_tasks::CallTasks;
use crate::write_coalescing::CoalescingStream;

/// How long a call may wait for its message in the connection's task. Clients send the message together with the head
/// of the call, or right after it.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_millis(5);

/// Drives a connection until it ends.
pub(super) struct Http2Connection<C, S> {
    http: C,
    /// The stream of `http`.
    stream: CoalescingStream<S>,
    /// The calls of `http`.
    tasks: CallTasks,
    /// Runs while calls wait for their messages.
    timeout: Option<Pin<Box<Sleep>>>,
}

impl<C, S> Http2Connection<C, S> {
    pub(super) fn new(http: C, stream: CoalescingStream<S>, tasks: CallTasks) -> Self {
        Http2Connection { http, stream, tasks, timeout: None }
    }

    /// Polls calls that have waited too long, so that they move to their own tasks. Returns whether there may be any.
    fn poll_overdue(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.tasks.has_waiting() {
            return false;
        }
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
    pub(super) fn shut_down(mut self: Pin<&mut Self>) {
        Pin::new(&mut self.http).graceful_shutdown();
    }
}

impl<C, E, S> Future for Http2Connection<C, S>
where
    C: Future<Output = Result<(), E>> + Unpin,
    E: Into<BoxError>,
    S: AsyncWrite + Unpin,
{
    type Output = Result<(), BoxError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        loop {
            if let Poll::Ready(ended) = Pin::new(&mut this.http).poll(cx) {
                // After an error, what was written may still tell the client about it.
                let _ = this.stream.poll_send(cx);
                return Poll::Ready(ended.map_err(Into::into));
            }
            let answered = this.stream.take_has_read() && this.tasks.poll_waiting();
            if !answered && !this.poll_overdue(cx) {
                break;
            }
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
    }
}
