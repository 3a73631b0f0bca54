//! The failure detector for peers. It times a peer out only after this process has had a chance to read its messages.

use std::time::Duration;

use groupcache_group::peer::PeerError;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::wire::peer_error;

/// A timer that fires this late means that this process was paused, and may have unread messages.
const LATE_TIMER: Duration = Duration::from_millis(10);

/// The extra wait after such a pause.
const EXTRA_WAIT: Duration = Duration::from_millis(30);

/// Waits until `idle_timeout` or the deadline, whichever is first. Extends the idle timeout slightly after a local
/// pause.
pub(super) async fn wait(idle_timeout: Instant, deadline: Instant) {
    sleep_until(idle_timeout.min(deadline)).await;
    let now = Instant::now();
    if now >= idle_timeout + LATE_TIMER {
        sleep_until(deadline.min(now + EXTRA_WAIT)).await;
    }
}

/// Waits for the next message of a fetch until `idle_timeout` or the deadline.
pub(super) async fn with_idle_timeout<T>(
    message: impl Future<Output = Result<T, Status>>,
    idle_timeout: Instant,
    deadline: Instant,
) -> Result<T, PeerError> {
    tokio::select! {
        // The response first: it may have arrived at the same moment.
        biased;
        answer = message => answer.map_err(|status| peer_error(&status)),
        // This drops the call, which tells the peer that nobody is waiting.
        () = wait(idle_timeout, deadline) => Err(if deadline <= idle_timeout {
            PeerError::DeadlineExceeded
        } else {
            PeerError::Unreachable("peer timed out".into())
        }),
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::advance;

    use super::*;

    const FIRST: Duration = Duration::from_millis(150);

    /// Waits for a message, with a deadline after this time.
    fn wait_for_message(
        message: oneshot::Receiver<u8>,
        deadline: Duration,
    ) -> impl Future<Output = Result<u8, PeerError>> {
        let idle_timeout = Instant::now() + FIRST;
        let deadline = Instant::now() + deadline;
        with_idle_timeout(
            async { message.await.map_err(|_| Status::aborted("gone")) },
            idle_timeout,
            deadline,
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_that_was_late_itself_reads_messages_that_have_arrived() {
        let (sender, message) = oneshot::channel();
        let mut answer = Box::pin(wait_for_message(message, FIRST * 10));
        assert!(futures::poll!(answer.as_mut()).is_pending());
        advance(FIRST * 2).await;
        assert!(futures::poll!(answer.as_mut()).is_pending(), "this process had no time to read");
        sender.send(7).unwrap();
        assert_eq!(answer.await, Ok(7));
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_is_reported_in_time_and_no_deadline_is_missed() {
        let (_sender, message) = oneshot::channel();
        let started = Instant::now();
        assert!(matches!(wait_for_message(message, FIRST * 10).await, Err(PeerError::Unreachable(_))));
        assert!(started.elapsed() < FIRST + LATE_TIMER);

        let (_sender, message) = oneshot::channel();
        let mut answer = Box::pin(wait_for_message(message, FIRST * 2));
        assert!(futures::poll!(answer.as_mut()).is_pending());
        advance(FIRST * 2).await;
        assert!(futures::poll!(answer.as_mut()).is_ready(), "the deadline is past");

        let (_sender, message) = oneshot::channel();
        let mut answer = Box::pin(wait_for_message(message, FIRST * 10));
        assert!(futures::poll!(answer.as_mut()).is_pending());
        let started = Instant::now();
        advance(FIRST * 2).await;
        assert!(matches!(answer.await, Err(PeerError::Unreachable(_))));
        assert!(started.elapsed() < FIRST * 2 + EXTRA_WAIT + LATE_TIMER);
    }
}
