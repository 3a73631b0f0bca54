//! Detects cancellation, so that a call that its caller gave up on cannot overwrite the retry on another node.
//!
//! A write is therefore ordered while its caller is still waiting. A caller that gives up closes its connection or
//! resets the stream, which drops the call's future.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// If a call takes longer than this, the whole process may have been suspended.
const SUSPENSION_THRESHOLD: Duration = Duration::from_millis(100);

/// How long connections need to report a cancellation.
const CANCELLATION_DELAY: Duration = Duration::from_millis(5);

/// After a possible suspension, gives the transport time to report that the caller has cancelled. If it has, this
/// future is dropped and never returns.
pub async fn check_for_cancellation(called: Instant) {
    if called.elapsed() > SUSPENSION_THRESHOLD {
        sleep(CANCELLATION_DELAY).await;
    }
}
