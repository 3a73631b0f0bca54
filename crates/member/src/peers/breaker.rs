//! A per-peer circuit breaker. It opens after several fetches get no response, and later fetches then fail fast.
//!
//! Any message from the peer closes it. Heartbeats and purges bypass it, because they must get through.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PeerError;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metrics::PeerMetrics;

/// The breaker opens after this many consecutive fetches without a response or keepalive.
const FAILURES: u32 = 5;

/// The first of them must have started at least this long ago. Otherwise a brief CPU stall on the peer, which fails all
/// running fetches together, would open the breaker.
const MIN_OUTAGE: Duration = Duration::from_millis(400);

/// A fetch that fails this quickly found no process or lost its connection. Such failures open the breaker without
/// waiting for `MIN_OUTAGE`.
const FAST_FAILURE: Duration = Duration::from_millis(100);

/// The breaker also opens after the peer has been unresponsive for this long, even with fewer fetches.
const MAX_OUTAGE: Duration = Duration::from_secs(1);

/// How long the breaker is open at first. Each failed probe doubles the time.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// The longest time until the next probe.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The breaker of one node.
#[derive(Debug)]
pub struct Breaker {
    /// Locked only for a few instructions.
    state: Mutex<BreakerState>,
    /// Jitter factor for the pauses, so that the breakers of different nodes do not probe in step.
    jitter: f64,
    metrics: PeerMetrics,
}

#[derive(Debug, Default)]
struct BreakerState {
    /// When the peer was last heard from.
    last_heard: Option<Instant>,
    /// Failed fetches since then.
    failures: u32,
    /// Those of them that failed within `FAST_FAILURE`.
    fast_failures: u32,
    /// When the first of them began.
    failing_since: Option<Instant>,
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    until: Instant,
    pause: Duration,
    is_probing: bool,
}

/// Permission to send a fetch. If it is dropped without a result, the fetch is not counted.
#[derive(Debug)]
pub struct FetchPermit {
    breaker: Arc<Breaker>,
    began: Instant,
    probe: bool,
}

impl Breaker {
    /// The breaker of a link. `seed` differs from link to link.
    pub fn new(seed: u64, metrics: PeerMetrics) -> Self {
        Breaker { state: Mutex::default(), jitter: jitter(seed), metrics }
    }

    /// Permits a fetch. While the breaker is open, it permits one probe at a time after each pause.
    ///
    /// # Errors
    /// If the breaker is open.
    pub fn ask(self: &Arc<Self>) -> Result<FetchPermit, PeerError> {
        let began = Instant::now();
        let mut state = self.state.lock();
        let probe = match &mut state.open {
            None => false,
            Some(open) if open.is_probing || began < open.until => {
                let why = "circuit breaker open: the peer is not responding";
                return Err(PeerError::Unreachable(why.into()));
            }
            Some(open) => {
                open.is_probing = true;
                true
            }
        };
        drop(state);
        Ok(FetchPermit { breaker: Arc::clone(self), began, probe })
    }

    /// Records that the peer is alive, which closes the breaker.
    pub fn note_alive(&self) {
        let mut state = self.state.lock();
        let was_open = state.open.is_some();
        *state = BreakerState { last_heard: Some(Instant::now()), ..BreakerState::default() };
        drop(state);
        if was_open {
            self.metrics.breakers_open.with([]).dec();
        }
    }

    fn note_failure(&self, began: Instant, probe: bool) {
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some(open) = &mut state.open {
            // Fetches that started before the breaker opened carry no new information.
            if probe {
                open.pause = (open.pause * 2).min(LONGEST_PAUSE);
                open.until = now + open.pause.mul_f64(self.jitter);
                open.is_probing = false;
            }
            return;
        }
        if state.last_heard.is_some_and(|last_heard| last_heard >= began) {
            // The peer has been heard from since, so this fetch was only slow.
            return;
        }
        state.failures += 1;
        state.fast_failures += u32::from(now < began + FAST_FAILURE);
        let outage = now.saturating_duration_since(*state.failing_since.get_or_insert(began));
        let often = state.failures >= FAILURES && outage >= MIN_OUTAGE;
        if often || state.fast_failures >= FAILURES || outage >= MAX_OUTAGE {
            let until = now + FIRST_PAUSE.mul_f64(self.jitter);
            state.open = Some(Open { until, pause: FIRST_PAUSE, is_probing: false });
            drop(state);
            self.metrics.breakers_opened.with([]).inc();
            self.metrics.breakers_open.with([]).inc();
        }
    }
}

impl Drop for Breaker {
    fn drop(&mut self) {
        if self.state.get_mut().open.is_some() {
            self.metrics.breakers_open.with([]).dec();
        }
    }
}

impl FetchPermit {
    /// Records the result of the fetch.
    pub fn ended<T>(self, answer: &Result<T, PeerError>) {
        match answer {
            Ok(_) | Err(PeerError::Refused(_)) => self.breaker.note_alive(),
            Err(PeerError::Unreachable(_)) => self.breaker.note_failure(self.began, self.probe),
            // The caller's deadline was too short to show that the peer is unresponsive.
            Err(PeerError::DeadlineExceeded) => {}
        }
    }
}

impl Drop for FetchPermit {
    fn drop(&mut self) {
        if self.probe
            && let Some(open) = &mut self.breaker.state.lock().open
        {
            open.is_probing = false;
        }
    }
}

/// A factor from 0.75 to 1.25 that spreads out probes. It depends only on the seed, so simulations are reproducible.
fn jitter(seed: u64) -> f64 {
    let mixed = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    0.75 + 0.5 * (mixed as f64 / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TIMED_OUT: Result<(), PeerError> = Err(PeerError::DeadlineExceeded);

    fn unreachable() -> Result<(), PeerError> {
        Err(PeerError::Unreachable("peer timed out".into()))
    }

    fn breaker() -> Arc<Breaker> {
        Arc::new(Breaker::new(7, PeerMetrics::default()))
    }

    #[test]
    fn links_have_different_and_repeatable_jitter() {
        let all: Vec<f64> = (0..100).map(jitter).collect();
        assert!(all.iter().all(|jitter| (0.75..=1.25).contains(jitter)));
        assert!(all.windows(2).all(|pair| (pair[0] - pair[1]).abs() > 0.01), "{all:?}");
        assert_eq!(all, (0..100).map(jitter).collect::<Vec<_>>());
    }

    async fn fail(breaker: &Arc<Breaker>, fetches: u32, within: Duration) {
        let permits: Vec<_> = (0..fetches).map(|_| breaker.ask().unwrap()).collect();
        advance(within).await;
        permits.into_iter().for_each(|permit| permit.ended(&unreachable()));
    }

    async fn open_breaker() -> Arc<Breaker> {
        let breaker = breaker();
        fail(&breaker, FAILURES, MIN_OUTAGE).await;
        breaker
    }

    #[tokio::test(start_paused = true)]
    async fn several_failures_in_a_row_open_the_breaker() {
        let breaker = breaker();
        for _ in 1..FAILURES {
            breaker.ask().unwrap().ended(&unreachable());
        }
        // Neither a response nor a short caller deadline counts as a failure.
        breaker.ask().unwrap().ended(&Ok(()));
        breaker.ask().unwrap().ended(&TIMED_OUT);
        for _ in 0..FAILURES {
            assert!(breaker.ask().is_ok());
            advance(Duration::from_millis(1)).await;
            breaker.ask().unwrap().ended(&unreachable());
        }
        assert!(breaker.ask().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn several_fetches_without_an_answer_open_the_breaker() {
        let breaker = breaker();
        fail(&breaker, FAILURES - 1, MIN_OUTAGE / 2).await;
        fail(&breaker, 1, MIN_OUTAGE / 2).await;
        assert!(breaker.ask().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn failures_in_one_short_outage_do_not_open_the_breaker() {
        let breaker = breaker();
        fail(&breaker, 100 * FAILURES, MIN_OUTAGE - Duration::from_millis(1)).await;
        assert!(breaker.ask().is_ok());
        breaker.note_alive();
        advance(Duration::from_millis(1)).await;
        fail(&breaker, 100 * FAILURES, MIN_OUTAGE - Duration::from_millis(1)).await;
        assert!(breaker.ask().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_one_second_outage_opens_the_breaker() {
        let breaker = breaker();
        breaker.ask().unwrap().ended(&unreachable());
        let permit = breaker.ask().unwrap();
        advance(MAX_OUTAGE).await;
        permit.ended(&unreachable());
        assert!(breaker.ask().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fetch_from_before_the_last_keepalive_does_not_count() {
        let breaker = breaker();
        let slow: Vec<_> = (0..FAILURES).map(|_| breaker.ask().unwrap()).collect();
        advance(Duration::from_millis(150)).await;
        breaker.note_alive();
        slow.into_iter().for_each(|permit| permit.ended(&unreachable()));
        assert!(breaker.ask().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn one_probe_at_a_time_is_sent_after_growing_pauses() {
        let breaker = open_breaker().await;
        let mut pause = FIRST_PAUSE;
        for _ in 0..6 {
            advance(pause.mul_f64(0.74)).await;
            assert!(breaker.ask().is_err(), "{pause:?}");
            advance(pause.mul_f64(0.52)).await;
            let probe = breaker.ask().unwrap();
            assert!(breaker.ask().is_err(), "two probes");
            probe.ended(&unreachable());
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        // A cancelled probe lets the next one through.
        advance(pause * 2).await;
        drop(breaker.ask().unwrap());
        breaker.ask().unwrap().ended(&Ok(()));
        assert!(breaker.ask().is_ok() && breaker.ask().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn any_message_closes_the_breaker() {
        let breaker = open_breaker().await;
        assert!(breaker.ask().is_err());
        breaker.note_alive();
        assert!(breaker.ask().is_ok());
    }
}
