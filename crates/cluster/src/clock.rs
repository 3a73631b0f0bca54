//! The clock for TTLs and leases, which must keep counting while the host is suspended.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::fmt;
use std::sync::Arc;

use tokio::time::Instant;

/// The rates of two clocks may differ by this fraction.
pub(crate) const DRIFT_SHARE: u32 = 64;

/// A clock for TTLs, purge windows and leases.
///
/// When a host resumes from suspend, the process must see that its lease has expired, so a node supplies a clock that
/// counts suspended time. The runtime's clock does not, which is sufficient for a standalone process.
#[derive(Clone, Default)]
pub struct Clock(Option<Arc<dyn Fn() -> Instant + Send + Sync>>);

impl Clock {
    /// The runtime's clock, which tests can pause.
    #[must_use]
    pub fn runtime() -> Self {
        Clock(None)
    }

    /// A custom clock. It must be monotonic.
    pub fn new(now: impl Fn() -> Instant + Send + Sync + 'static) -> Self {
        Clock(Some(Arc::new(now)))
    }

    /// The current time.
    #[must_use]
    #[inline]
    pub fn now(&self) -> Instant {
        match &self.0 {
            None => Instant::now(),
            Some(now) => now(),
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Clock(own)" } else { "Clock(runtime)" })
    }
}
