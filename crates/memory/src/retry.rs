//! The one way to wait for memory that others release. A release wakes nobody, which keeps it cheap.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The pause between two attempts grows with the wait.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// Calls `attempt` until it returns true.
pub async fn retry_until(mut attempt: impl FnMut() -> bool) {
    let mut began = None;
    while !attempt() {
        let waited = began.get_or_insert_with(Instant::now).elapsed();
        // Boxed, so that the future of a connection has no space for a timer.
        Box::pin(sleep(waited.clamp(MIN_PAUSE, MAX_PAUSE))).await;
    }
}
