//! The circuit breaker for one loader and group: it opens when most loads fail, and later sends a single probe.
//!
//! While it is open, callers fail fast instead of timing out. The first successful load closes it. The first probe is
//! sent soon, so that a brief outage has a brief effect; each failed probe doubles the delay, up to the configured
//! maximum.
//!
//! A probe may fail because of its key. A popular bad key would then take every probe and keep the breaker open, so the
//! key of the last failed probe is tried on a schedule of its own.

use std::time::Duration;

use groupcache_member::configuration::BreakerSettings;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::verdict::{Cause, Verdict};

/// The minimum number of loads in the window before the breaker can open. Two failures out of three may be chance.
const MIN_LOADS: u32 = 20;

/// The number of buckets in the sliding window.
const SLOTS: usize = 10;

/// How long the breaker is open at first, unless the configured time is shorter.
const INITIAL_OPEN_TIME: Duration = Duration::from_millis(250);

/// The jitter added to the open time, as a fraction of it, so that the nodes do not all probe at once.
const JITTER: f64 = 0.1;

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Circuit {
    /// All loads are sent.
    Closed,
    /// A single load is sent, to test the source.
    HalfOpen,
    /// No load is sent.
    Open,
}

/// The breaker rejected a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerOpen {
    /// The time until the next probe, or `None` if one is in flight.
    pub retry_after: Option<Duration>,
}

/// The circuit breaker of one loader and group.
#[derive(Debug)]
pub struct Breaker {
    settings: BreakerSettings,
    name: String,
    jitter: f64,
    state: Mutex<BreakerState>,
}

#[derive(Debug)]
struct BreakerState {
    phase: Phase,
    /// The last open time, without jitter.
    open_time: Duration,
    /// Counts the changes of phase. The result of a load is ignored if the phase has changed since it was sent.
    phase_number: u64,
    /// `None` while the breaker is closed.
    failed_probe: Option<FailedProbe>,
}

/// The key of the last failed probe, and when it may be loaded again.
#[derive(Debug)]
struct FailedProbe {
    key: Key,
    delay: Duration,
    until: Instant,
}

#[derive(Debug)]
enum Phase {
    Closed(Box<Window>),
    Open { until: Instant },
    HalfOpen { is_trying: bool },
}

/// An allowed load. Dropping it without a verdict counts as [`Verdict::Unknown`].
#[derive(Debug)]
pub struct Ticket<'a> {
    breaker: &'a Breaker,
    key: &'a Key,
    phase_number: u64,
    /// How many loads were sent before it since the breaker closed.
    earlier: u64,
    verdict: Verdict,
}

impl Breaker {
    /// Creates a closed breaker; `name` identifies it in the log.
    #[must_use]
    pub fn new(settings: BreakerSettings, name: String) -> Self {
        let phase = Phase::Closed(Window::new(settings.window).into());
        Breaker {
            settings,
            name,
            jitter: JITTER,
            state: Mutex::new(BreakerState {
                phase,
                open_time: Duration::ZERO,
                phase_number: 0,
                failed_probe: None,
            }),
        }
    }

    /// The same breaker with exact open times, for tests that must be repeatable.
    #[cfg(test)]
    pub(crate) fn without_jitter(self) -> Self {
        Breaker { jitter: 0.0, ..self }
    }

    /// The current state.
    #[must_use]
    pub fn circuit(&self) -> Circuit {
        match self.state.lock().phase {
            Phase::Closed(_) => Circuit::Closed,
            Phase::Open { until } if until > Instant::now() => Circuit::Open,
            Phase::Open { .. } | Phase::HalfOpen { .. } => Circuit::HalfOpen,
        }
    }

    /// Checks whether a load would be allowed now, without starting it.
    ///
    /// # Errors
    /// Fails if the load would be rejected.
    pub fn check(&self, key: &Key) -> Result<(), BreakerOpen> {
        self.state.lock().check(key)
    }

    /// Starts a load of this key, or of a batch that begins with it.
    ///
    /// # Errors
    /// If it must not be sent.
    pub fn start_load<'a>(&'a self, key: &'a Key) -> Result<Ticket<'a>, BreakerOpen> {
        let mut state = self.state.lock();
        state.check(key)?;
        if let Some(probe) = state.failed_probe.as_mut().filter(|probe| probe.key == *key) {
            probe.delay = probe.delay.saturating_mul(2).min(self.settings.open);
            probe.until = Instant::now() + probe.delay;
        } else if matches!(state.phase, Phase::Open { .. } | Phase::HalfOpen { .. }) {
            state.phase_number += 1;
            state.phase = Phase::HalfOpen { is_trying: true };
        }
        let earlier = match &mut state.phase {
            Phase::Closed(window) => window.count_sent(),
            Phase::Open { .. } | Phase::HalfOpen { .. } => 0,
        };
        Ok(Ticket {
            breaker: self,
            key,
            phase_number: state.phase_number,
            earlier,
            verdict: Verdict::Unknown,
        })
    }

    fn record(&self, ticket: &Ticket<'_>) {
        let Ticket { key, phase_number, earlier, verdict, .. } = *ticket;
        let mut state = self.state.lock();
        if state.phase_number != phase_number {
            return;
        }
        let is_repeated_probe = state.failed_probe.as_ref().is_some_and(|probe| probe.key == *key);
        let must_open = match (&mut state.phase, verdict) {
            (Phase::Closed(window), _) => {
                // Quick failures overtake slow answers, and would at first seem to be the majority.
                let overtaken = earlier.saturating_sub(window.ended);
                window.add(verdict);
                // After an outage its failures may outlast the earlier answers in the window.
                matches!(verdict, Verdict::SourceFailed(_))
                    && window.has_failed(self.settings.failure_percent, overtaken)
            }
            (_, Verdict::Answered | Verdict::KeyRefused) => {
                state.phase_number += 1;
                state.phase = Phase::Closed(Window::new(self.settings.window).into());
                state.failed_probe = None;
                drop(state);
                tracing::info!(loader = self.name, "the loader has recovered: the circuit breaker is closed");
                return;
            }
            (Phase::HalfOpen { is_trying }, _) if !is_repeated_probe => {
                *is_trying = false;
                if matches!(verdict, Verdict::KeyFailed | Verdict::SourceFailed(_)) {
                    let delay = state.next_open_time().min(self.settings.open);
                    state.failed_probe =
                        Some(FailedProbe { key: key.compact(), delay, until: Instant::now() + delay });
                }
                matches!(verdict, Verdict::SourceFailed(_))
            }
            (Phase::HalfOpen { .. } | Phase::Open { .. }, _) => false,
        };
        if must_open {
            let was_closed = matches!(state.phase, Phase::Closed(_));
            state.open_time = state.next_open_time().min(self.settings.open);
            let pause = state.open_time.mul_f64(1.0 + self.jitter * rand::random::<f64>());
            state.phase_number += 1;
            state.phase = Phase::Open { until: Instant::now() + pause };
            drop(state);
            if was_closed {
                let percent = self.settings.failure_percent;
                tracing::warn!(
                    loader = self.name,
                    "at least {percent} % of the loads failed: the circuit breaker is open until a test load succeeds"
                );
            }
        }
    }
}

impl BreakerState {
    fn check(&self, key: &Key) -> Result<(), BreakerOpen> {
        let until = match (&self.failed_probe, &self.phase) {
            (Some(probe), _) if probe.key == *key => probe.until,
            (_, Phase::Open { until }) => *until,
            (_, Phase::HalfOpen { is_trying: true }) => return Err(BreakerOpen { retry_after: None }),
            (_, Phase::Closed(_) | Phase::HalfOpen { is_trying: false }) => return Ok(()),
        };
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() { Ok(()) } else { Err(BreakerOpen { retry_after: Some(left) }) }
    }

    /// Returns the next open time. It resets to the minimum only if the breaker stayed closed for longer than it was
    /// last open, so that a flapping source is not flooded after each success.
    fn next_open_time(&self) -> Duration {
        match &self.phase {
            Phase::Closed(window) if window.start.elapsed() >= self.open_time => INITIAL_OPEN_TIME,
            _ => self.open_time.saturating_mul(2).max(INITIAL_OPEN_TIME),
        }
    }
}

impl Ticket<'_> {
    /// Ends the load with this verdict.
    pub fn finish(mut self, verdict: Verdict) {
        self.verdict = verdict;
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.breaker.record(self);
    }
}

/// Counts the results of the recent loads.
#[derive(Debug)]
struct Window {
    start: Instant,
    slot_length: Duration,
    slots: [Slot; SLOTS],
    /// The timeouts since the last answer, however old. They lower the limit of concurrent loads, so a source that
    /// hangs may get fewer than [`MIN_LOADS`] within the window.
    timeouts_in_a_row: u32,
    /// All loads since the breaker closed.
    sent: u64,
    ended: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    number: u128,
    answered: u32,
    failed: u32,
}

impl Window {
    fn new(length: Duration) -> Self {
        let slot_length = (length / SLOTS as u32).max(Duration::from_millis(1));
        Window {
            start: Instant::now(),
            slot_length,
            slots: [Slot::default(); SLOTS],
            timeouts_in_a_row: 0,
            sent: 0,
            ended: 0,
        }
    }

    /// Returns how many loads were sent before this one.
    fn count_sent(&mut self) -> u64 {
        self.sent += 1;
        self.sent - 1
    }

    fn current_slot(&self) -> u128 {
        self.start.elapsed().as_nanos() / self.slot_length.as_nanos()
    }

    fn add(&mut self, verdict: Verdict) {
        self.ended += 1;
        let number = self.current_slot();
        let slot = &mut self.slots[(number % SLOTS as u128) as usize];
        if slot.number != number {
            *slot = Slot { number, ..Slot::default() };
        }
        match verdict {
            Verdict::Answered | Verdict::KeyRefused => {
                slot.answered = slot.answered.saturating_add(1);
                self.timeouts_in_a_row = 0;
            }
            Verdict::SourceFailed(cause) => {
                slot.failed = slot.failed.saturating_add(1);
                self.timeouts_in_a_row += u32::from(cause == Cause::Timeout);
            }
            Verdict::KeyInvalid | Verdict::KeyFailed | Verdict::AddressFailed(_) | Verdict::Unknown => {}
        }
    }

    /// The `overtaken` loads are still in flight, and count as not failed.
    fn has_failed(&self, percent: u32, overtaken: u64) -> bool {
        if self.slots.iter().all(|slot| slot.failed == 0) {
            return false;
        }
        let now = self.current_slot();
        let mut total = 0u64;
        let mut failed = 0u64;
        for slot in self.slots.iter().filter(|slot| slot.number + SLOTS as u128 > now) {
            total += u64::from(slot.answered) + u64::from(slot.failed);
            failed += u64::from(slot.failed);
        }
        let has_enough_loads = total >= u64::from(MIN_LOADS) || self.timeouts_in_a_row >= MIN_LOADS;
        has_enough_loads && failed * 100 >= (total + overtaken) * u64::from(percent)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::loaders::guard::tests::new_key;

    const FAILED: Verdict = Verdict::SourceFailed(Cause::Unavailable);
    const OPEN: Duration = Duration::from_secs(5);

    fn breaker() -> Breaker {
        breaker_with(OPEN)
    }

    fn breaker_with(open: Duration) -> Breaker {
        let settings = BreakerSettings { failure_percent: 50, window: Duration::from_secs(10), open };
        Breaker::new(settings, "users".to_owned())
    }

    fn finish_loads(breaker: &Breaker, verdict: Verdict, times: usize) {
        for _ in 0..times {
            breaker.start_load(&new_key()).expect("the load is allowed").finish(verdict);
        }
    }

    /// True if `time` equals `expected` plus jitter.
    fn is_about(time: Duration, expected: Duration) -> bool {
        time >= expected && time <= expected.mul_f64(1.0 + JITTER)
    }

    /// Waits until a load is allowed, and returns the duration.
    async fn wait_until_allowed(breaker: &Breaker) -> Duration {
        let start = Instant::now();
        while let Err(BreakerOpen { retry_after }) = breaker.check(&new_key()) {
            sleep(retry_after.expect("no load is in flight")).await;
        }
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn it_opens_when_half_of_twenty_loads_have_failed() {
        let breaker = breaker();
        finish_loads(&breaker, FAILED, 19);
        assert_eq!(breaker.circuit(), Circuit::Closed, "nineteen loads are too few");
        finish_loads(&breaker, Verdict::Unknown, 5);
        assert_eq!(breaker.circuit(), Circuit::Closed, "an unknown result is no failure");
        finish_loads(&breaker, FAILED, 1);
        assert_eq!(breaker.circuit(), Circuit::Open);
        let BreakerOpen { retry_after: after } = breaker.start_load(&new_key()).expect_err("it is open");
        assert!(after.is_some_and(|after| is_about(after, INITIAL_OPEN_TIME)), "{after:?}");
        assert_eq!(breaker.check(&new_key()).expect_err("it is open").retry_after, after);
    }

    #[tokio::test(start_paused = true)]
    async fn quick_failures_are_weighed_against_earlier_loads_in_flight() {
        let breaker = breaker();
        let keys: Vec<_> = (0..30).map(|_| new_key()).collect();
        let _slow: Vec<_> = keys.iter().map(|key| breaker.start_load(key).expect("closed")).collect();
        finish_loads(&breaker, FAILED, 29);
        assert_eq!(breaker.circuit(), Circuit::Closed);
        finish_loads(&breaker, FAILED, 1);
        assert_eq!(breaker.circuit(), Circuit::Open);
    }

    #[tokio::test(start_paused = true)]
    async fn successes_keep_it_closed_and_old_failures_are_forgotten() {
        let breaker = breaker();
        finish_loads(&breaker, Verdict::Answered, 11);
        finish_loads(&breaker, Verdict::KeyRefused, 10);
        finish_loads(&breaker, FAILED, 20);
        assert_eq!(breaker.circuit(), Circuit::Closed, "less than half");
        sleep(Duration::from_secs(11)).await;
        finish_loads(&breaker, FAILED, 19);
        assert_eq!(breaker.circuit(), Circuit::Closed, "the earlier failures are outside the window");
        finish_loads(&breaker, FAILED, 1);
        assert_eq!(breaker.circuit(), Circuit::Open);
    }

    #[tokio::test(start_paused = true)]
    async fn half_open_it_allows_one_load_whose_success_closes_it() {
        let breaker = breaker();
        let keys = [new_key(), new_key()];
        let old = breaker.start_load(&keys[0]).expect("closed");
        finish_loads(&breaker, FAILED, 20);
        wait_until_allowed(&breaker).await;
        assert_eq!(breaker.circuit(), Circuit::HalfOpen);
        let sent = breaker.start_load(&keys[0]).expect("one is tried");
        assert_eq!(
            breaker.start_load(&new_key()).expect_err("one at a time"),
            BreakerOpen { retry_after: None }
        );
        // After a cancelled load, another one is allowed.
        drop(sent);
        let sent = breaker.start_load(&keys[0]).expect("the next one");
        sent.finish(FAILED);
        assert_eq!(breaker.circuit(), Circuit::Open);
        wait_until_allowed(&breaker).await;
        let sent = breaker.start_load(&keys[1]).expect("one is tried again");
        old.finish(Verdict::Answered);
        assert!(breaker.start_load(&new_key()).is_err(), "the result of an earlier load is ignored");
        sent.finish(Verdict::Answered);
        assert_eq!(breaker.circuit(), Circuit::Closed);
        finish_loads(&breaker, FAILED, 19);
        assert_eq!(breaker.circuit(), Circuit::Closed, "the window is empty again");
    }

    #[tokio::test(start_paused = true)]
    async fn the_open_time_doubles_up_to_the_configured_one() {
        let breaker = breaker();
        finish_loads(&breaker, FAILED, 20);
        for milliseconds in [250, 500, 1000, 2000, 4000, 5000, 5000, 5000] {
            let after = wait_until_allowed(&breaker).await;
            assert!(is_about(after, Duration::from_millis(milliseconds)), "{after:?}, not {milliseconds} ms");
            finish_loads(&breaker, FAILED, 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_configured_time_below_the_initial_one_applies() {
        let breaker = breaker_with(Duration::from_millis(100));
        finish_loads(&breaker, FAILED, 20);
        let after = wait_until_allowed(&breaker).await;
        assert!(is_about(after, Duration::from_millis(100)), "{after:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_open_time_is_reset_only_after_a_longer_closed_time() {
        let breaker = breaker();
        finish_loads(&breaker, FAILED, 20);
        for milliseconds in [250, 500, 1000] {
            let after = wait_until_allowed(&breaker).await;
            assert!(is_about(after, Duration::from_millis(milliseconds)), "{after:?}, not {milliseconds} ms");
            finish_loads(&breaker, Verdict::Answered, 1);
            sleep(Duration::from_millis(100)).await;
            finish_loads(&breaker, FAILED, 20);
        }
        wait_until_allowed(&breaker).await;
        finish_loads(&breaker, Verdict::Answered, 1);
        sleep(Duration::from_millis(2000)).await;
        finish_loads(&breaker, FAILED, 20);
        let after = wait_until_allowed(&breaker).await;
        assert!(is_about(after, INITIAL_OPEN_TIME), "it was closed for long enough, and still {after:?}");
    }
}
