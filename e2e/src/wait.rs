//! The scenarios' wait for a condition, whose interval is the same in the whole process.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use groupcache_launcher::wait::Wait;

/// The default time between two checks, in milliseconds. A check costs a process (kubectl) or a request, and most
/// states take longer to reach.
const DEFAULT_PAUSE: u64 = 200;

/// The time between two checks, in milliseconds.
static PAUSE: AtomicU64 = AtomicU64::new(DEFAULT_PAUSE);

/// Sets the time between two checks, for scenarios that need the CPU for a measurement.
pub fn set_check_interval(pause: Duration) {
    PAUSE.store(u64::try_from(pause.as_millis()).unwrap_or(DEFAULT_PAUSE), Ordering::Relaxed);
}

/// Calls `check` until it succeeds. Its errors describe the current state.
///
/// # Errors
/// After `limit`, with the last state.
pub fn until<T>(what: &str, limit: Duration, check: impl FnMut() -> Result<T>) -> Result<T> {
    Wait { limit, pause: Duration::from_millis(PAUSE.load(Ordering::Relaxed)) }.until(what, check)
}
