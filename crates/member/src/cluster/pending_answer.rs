//! A response to a peer that is not ready yet. Keepalives are sent while it is pending.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep_until};

/// Delay before the first keepalive.
const FIRST_KEEPALIVE: Duration = Duration::from_millis(50);

/// Interval between later keepalives.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The response to wait for, and the time of the next keepalive. Dropped when the caller is gone.
pub(crate) struct PendingAnswer<T> {
    answer: BoxFuture<'static, T>,
    next_keepalive: Instant,
}

/// What to send next.
pub(crate) enum Progress<T> {
    /// The response.
    Answer(T),
    /// A keepalive is due.
    Keepalive(PendingAnswer<T>),
}

impl<T> PendingAnswer<T> {
    /// Starts the wait for a response.
    pub(crate) fn begin(answer: BoxFuture<'static, T>) -> Self {
        PendingAnswer { answer, next_keepalive: Instant::now() + FIRST_KEEPALIVE }
    }

    pub(crate) async fn next(mut self) -> Progress<T> {
        tokio::select! {
            biased;
            answer = &mut self.answer => Progress::Answer(answer),
            // Cancellation-safe: the response future stays in `self`.
            () = sleep_until(self.next_keepalive) => {
                self.next_keepalive = Instant::now() + KEEPALIVE_INTERVAL;
                Progress::Keepalive(self)
            }
        }
    }
}
