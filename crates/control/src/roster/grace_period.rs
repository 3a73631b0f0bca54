//! Decides when a member that is not ready loses its keys, and when it gets them back.
//!
//! Normally it must be ready to get them back. A node with a key-value group is not ready until it has copied its
//! entries, however, which it does only as an owner. So a node that reports a pending copy gets its keys back without
//! being ready. It may fail again, for example because it cannot reach its peers. Further attempts therefore wait for
//! [`RETRY_PAUSE`], and each has twice as long, so that a large group is copied in the end.

use std::time::Duration;

use tokio::time::Instant;

use crate::report::Report;

/// How long an Active member may be unready before it loses its keys.
pub const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// How long a member stays without keys after a failed attempt to copy its entries.
pub const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The time for a copy is at most 32 times [`GRACE_PERIOD`].
const MAX_DOUBLINGS: u32 = 5;

/// The timers of a member that has been unready as an owner. They are dropped when it is a ready owner again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GracePeriod {
    /// Since when it has been an unready owner.
    since: Option<Instant>,
    /// When it lost its keys, if it has not got them back.
    demoted: Option<Instant>,
    /// How often it got its keys back without being ready.
    attempts: u32,
}

impl GracePeriod {
    /// When an unready owner loses its keys; `None` if it keeps them.
    pub(super) fn end(&mut self, report: Option<&Report>, now: Instant) -> Option<Instant> {
        let is_copying = is_copying(report);
        if self.attempts > 0 && is_copying == Some(false) {
            // The node has its entries, so only the probe fails, as when its kubelet is down. Losing them again would
            // repeat for ever.
            self.since = None;
            return None;
        }
        let doublings = if is_copying == Some(true) { self.attempts.min(MAX_DOUBLINGS) } else { 0 };
        let end = *self.since.get_or_insert(now) + GRACE_PERIOD * (1 << doublings);
        self.demoted = (end <= now).then_some(now);
        Some(end)
    }

    /// Starts the grace period again.
    pub(super) fn restart(&mut self, now: Instant) {
        self.since = Some(now);
        self.demoted = None;
    }

    /// When an unready member without keys may own them; `None` if it must be ready first.
    pub(super) fn next_attempt(&self, report: Option<&Report>, now: Instant) -> Option<Instant> {
        let Some(demoted) = self.demoted else { return Some(now) };
        let pause = if self.attempts == 0 { Duration::ZERO } else { RETRY_PAUSE };
        (is_copying(report) == Some(true)).then_some(demoted + pause)
    }

    /// Records that the member owns keys again without being ready.
    pub(super) fn note_attempt(&mut self) {
        self.attempts = self.attempts.saturating_add(u32::from(self.demoted.is_some()));
        self.since = None;
        self.demoted = None;
    }
}

/// Whether the node is waiting for entries or copying them; `None` if it does not respond.
fn is_copying(report: Option<&Report>) -> Option<bool> {
    report.filter(|report| report.unreachable.is_none()).map(|report| report.taking_over)
}
