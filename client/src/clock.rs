//! The clock for leases, which must keep counting while the host is suspended.

use std::sync::Arc;
use std::time::Duration;

/// Returns the time since an arbitrary origin.
pub(crate) type Clock = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The host's clock. `Instant` stops during sleep on these systems, so an expired lease would look valid afterwards.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
pub(crate) fn system() -> Clock {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(not(target_vendor = "apple"))]
    const COUNTS_SLEEP: ClockId = ClockId::Boottime;
    #[cfg(target_vendor = "apple")]
    const COUNTS_SLEEP: ClockId = ClockId::Monotonic;

    Arc::new(|| Duration::try_from(clock_gettime(COUNTS_SLEEP)).unwrap_or_default())
}

/// The host's clock. On Windows, `Instant` reads the performance counter, which includes sleep.
#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
pub(crate) fn system() -> Clock {
    let origin = std::time::Instant::now();
    Arc::new(move || origin.elapsed())
}
