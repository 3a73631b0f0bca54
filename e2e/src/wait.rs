//! Polls until a condition holds. On a timeout, the error includes the last state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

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
pub fn until<T>(what: &str, limit: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        let last = match check() {
            Ok(value) => return Ok(value),
            Err(last) => last,
        };
        if started.elapsed() >= limit {
            bail!("waited {} s for {what}; the last state: {last:#}", limit.as_secs());
        }
        // A pause between two checks, not a fixed wait.
        thread::sleep(Duration::from_millis(PAUSE.load(Ordering::Relaxed)));
    }
}

#[cfg(test)]
mod tests {
    use anyhow::ensure;

    use super::*;

    #[test]
    fn a_state_that_is_reached_is_returned() {
        let mut checks = 0;
        let check = || {
            checks += 1;
            ensure!(checks == 3, "{checks}");
            Ok(checks)
        };
        assert_eq!(until("three", Duration::from_secs(5), check).unwrap(), 3);
    }

    #[test]
    fn a_state_that_is_never_reached_is_an_error_with_the_last_state() {
        let error = until::<()>("the end", Duration::ZERO, || bail!("still running")).unwrap_err();
        assert!(error.to_string().contains("the end; the last state: still running"), "{error}");
    }
}
