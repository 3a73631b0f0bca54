//! The clock for expiry and grants, which has to count while the machine sleeps.

use std::fmt;
use std::sync::Arc;

use tokio::time::Instant;

/// A clock for expiry, windows and grants.
///
/// When a machine wakes up, its process must find that its grants have run out. So a node provides a clock that counts
/// while the machine sleeps. The runtime's clock does not; it is enough for an application that is its own whole
/// cluster.
#[derive(Clone, Default)]
pub struct Clock(Option<Arc<dyn Fn() -> Instant + Send + Sync>>);

impl Clock {
    /// The runtime's clock, which tests can pause.
    #[must_use]
    pub fn runtime() -> Self {
        Clock(None)
    }

    /// A custom clock. It must never go back.
    pub fn new(now: impl Fn() -> Instant + Send + Sync + 'static) -> Self {
        Clock(Some(Arc::new(now)))
    }

    /// The present moment.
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
