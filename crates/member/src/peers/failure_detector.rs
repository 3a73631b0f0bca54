//! The failure detector for peers. It times a peer out only after this process has had a chance to read its messages,
//! and waits longer while either of them is short of CPU. A failover would then add a load to the overload.

use std::time::Duration;

use groupcache_cluster::peer::PeerError;
use groupcache_process::scheduling::{self, STALL_WINDOW};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::peers::stream_error::StreamError;
use crate::wire::peer_error;

/// A timer that fires this late means that this process was paused, and may have unread messages.
const LATE_TIMER: Duration = Duration::from_millis(10);

/// The extra wait after such a pause.
const EXTRA_WAIT: Duration = Duration::from_millis(30);

/// The idle timeout grows by this many stalls. A call and its response pass several tasks, and stalls are only sampled.
const STALLS_PER_CALL: u32 = 16;

/// The limit of that, so that a Get with a timeout of a second still fails over. Longer stalls count only twice.
const USUAL_MAX_EXTENSION: Duration = Duration::from_millis(500);

/// The longest extension. By then, pings end the stream to a peer that is dead.
const MAX_EXTENSION: Duration = Duration::from_secs(3);

/// The failure detector of one peer.
#[derive(Debug, Default)]
pub(super) struct FailureDetector {
    /// The stall that the peer has reported last, and when.
    reported_stall: Mutex<Option<(Duration, Instant)>>,
}

impl FailureDetector {
    /// Records how long the peer's tasks wait for the CPU.
    pub(super) fn note_stall(&self, stall: Duration) {
        *self.reported_stall.lock() = Some((stall, Instant::now()));
    }

    pub(super) fn extension(&self) -> Duration {
        let peer = match *self.reported_stall.lock() {
            Some((stall, reported)) if reported.elapsed() < STALL_WINDOW => stall,
            _ => Duration::ZERO,
        };
        let stall = peer.max(scheduling::recent_stall());
        let limit = stall.saturating_mul(2).clamp(USUAL_MAX_EXTENSION, MAX_EXTENSION);
        stall.saturating_mul(STALLS_PER_CALL).min(limit)
    }

    /// Waits until the extended `idle_timeout` or the deadline, and returns the error for the earlier one.
    pub(super) async fn wait(&self, idle_timeout: Instant, deadline: Instant) -> StreamError {
        let mut until = idle_timeout;
        loop {
            sleep_until(until.min(deadline)).await;
            if deadline <= until {
                return StreamError::DeadlineExceeded;
            }
            let now = Instant::now();
            if now >= until + LATE_TIMER {
                sleep_until(deadline.min(now + EXTRA_WAIT)).await;
            }
            let extended = idle_timeout + self.extension();
            if extended <= until {
                return StreamError::Broken("peer timed out".into());
            }
            until = extended;
        }
    }

    /// Waits for the next message of a fetch, as long as [`FailureDetector::wait`].
    pub(super) async fn receive<T>(
        &self,
        message: impl Future<Output = Result<T, Status>>,
        idle_timeout: Instant,
        deadline: Instant,
    ) -> Result<T, PeerError> {
        tokio::select! {
            // The response first: it may have arrived at the same moment.
            biased;
            answer = message => answer.map_err(|status| peer_error(&status)),
            // This drops the call, which tells the peer that nobody is waiting.
            error = self.wait(idle_timeout, deadline) => Err(error.into()),
        }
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
        let message = async { message.await.map_err(|_| Status::aborted("gone")) };
        async move { FailureDetector::default().receive(message, idle_timeout, deadline).await }
    }

    /// How long the detector waits for a silent peer.
    async fn time_to_failure(detector: &FailureDetector) -> Duration {
        let started = Instant::now();
        let error = detector.wait(started + FIRST, started + FIRST * 100).await;
        assert!(matches!(error, StreamError::Broken(_)), "{error:?}");
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_peer_gets_more_time_for_a_while() {
        let detector = FailureDetector::default();
        for (stall, extension) in [(20, 320), (100, 500), (400, 800)] {
            detector.note_stall(Duration::from_millis(stall));
            assert_eq!(time_to_failure(&detector).await, FIRST + Duration::from_millis(extension));
        }

        detector.note_stall(Duration::MAX);
        let now = Instant::now();
        assert_eq!(detector.wait(now + FIRST, now + FIRST * 2).await, StreamError::DeadlineExceeded);
        assert_eq!(time_to_failure(&detector).await, FIRST + MAX_EXTENSION);
        assert_eq!(time_to_failure(&detector).await, FIRST);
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
