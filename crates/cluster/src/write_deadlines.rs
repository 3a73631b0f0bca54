//! The time limits of a write.
//!
//! Internal: shared between this project's crates, with no stable API.

use tokio::time::Instant;

use crate::failure::RemoveError;
use crate::simulation::{Rule, is_off};

/// When a write must end, and when its attempt expires.
///
/// A client that gets no reply cannot cancel its write. It waits until the attempt has expired, and then relies on
/// it not to undo later writes (A1). So an attempt that has no place in the order of its key by then is not applied,
/// and fails with [`RemoveError::NotReady`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteDeadlines {
    /// The deadline of the call, on the runtime's clock.
    pub call: Instant,
    /// The expiry of the attempt, on the groups' clock; `None` if it does not expire.
    pub attempt: Option<Instant>,
}

impl WriteDeadlines {
    /// True if the attempt may no longer take a place in the order of writes.
    #[must_use]
    pub fn has_attempt_expired(&self, now: Instant) -> bool {
        self.attempt.is_some_and(|expiry| expiry <= now) && !is_off(Rule::ExpireAttempts)
    }

    /// True if this error only asks the client for a new attempt, and so does not count as a failure.
    #[must_use]
    pub fn is_expiry(&self, error: &RemoveError, now: Instant) -> bool {
        *error == RemoveError::NotReady && self.has_attempt_expired(now)
    }
}

impl From<Instant> for WriteDeadlines {
    fn from(call: Instant) -> Self {
        WriteDeadlines { call, attempt: None }
    }
}
