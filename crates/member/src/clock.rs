//! A clock that keeps running while the host is suspended.

use std::time::Duration;

use groupcache_cluster::clock::Clock;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

#[cfg(target_os = "linux")]
const COUNTS_SLEEP: ClockId = ClockId::Boottime;

/// On macOS `CLOCK_MONOTONIC` continues during sleep. `Instant` reads `CLOCK_UPTIME_RAW` there, which stops.
///
/// Other systems get no default: with a clock that stops, a node would serve under an expired lease.
#[cfg(target_os = "macos")]
const COUNTS_SLEEP: ClockId = ClockId::Monotonic;

/// The host's boot-time clock, as tokio instants.
///
/// A resumed virtual machine or laptop still has its old cache contents. Unlike the runtime's clock, this one counts
/// suspended time, so those entries expire on time.
#[must_use]
pub fn boot_time() -> Clock {
    let base = Instant::now();
    let origin = since_boot();
    Clock::new(move || base + since_boot().saturating_sub(origin))
}

fn since_boot() -> Duration {
    let now = clock_gettime(COUNTS_SLEEP);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(now.tv_nsec).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_agrees_with_the_runtimes_clock_while_the_host_is_awake() {
        let clock = boot_time();
        let apart = |one: Instant, other: Instant| one.max(other) - one.min(other);
        assert!(apart(clock.now(), Instant::now()) < Duration::from_secs(1));
        let before = clock.now();
        assert!(clock.now() >= before);
    }
}
