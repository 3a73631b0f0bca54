//! Measures how long the tasks of this process wait for the CPU: in the run queues, or while a quota throttles it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// The time between samples. It is shorter than the 100 ms of a CPU quota's period, so that throttling delays some.
const INTERVAL: Duration = Duration::from_millis(60);

/// Shorter stalls happen on every host.
const MIN_STALL: Duration = Duration::from_millis(20);

/// A timer that is later than this shows a pause of the process, which says nothing about its load.
const MAX_THROTTLING: Duration = Duration::from_millis(500);

/// How long a stall counts as recent.
pub const STALL_WINDOW: Duration = Duration::from_secs(3);

static RECENT_STALL_MS: AtomicU32 = AtomicU32::new(0);

/// The longest time that a task has recently waited for the CPU. Zero if that is negligible, or if the process runs no
/// [`Sampler`].
#[must_use]
pub fn recent_stall() -> Duration {
    Duration::from_millis(RECENT_STALL_MS.load(Ordering::Relaxed).into())
}

/// Sends a task through the workers' run queues at intervals. It belongs on the control thread, where it also notices a
/// task that is still waiting.
#[derive(Debug)]
pub struct Sampler {
    probe: Probe,
    stalls: Window,
}

impl Sampler {
    /// Sends the first task.
    #[must_use]
    pub fn start() -> Self {
        Sampler { probe: Probe::spawn(), stalls: Window::new(STALL_WINDOW) }
    }

    /// Waits for the next sample of the delay in the run queues, and updates [`recent_stall`].
    pub async fn next(&mut self) -> Duration {
        let due = Instant::now() + INTERVAL;
        sleep_until(due).await;
        let late = due.elapsed();
        if late > MAX_THROTTLING {
            self.probe = Probe::spawn();
            return Duration::ZERO;
        }
        let delay = match self.probe.delay.try_recv() {
            Err(TryRecvError::Empty) => self.probe.spawned.elapsed(),
            ended => {
                self.probe = Probe::spawn();
                ended.unwrap_or_default()
            }
        };
        let stall = late.max(delay);
        self.stalls.add(if stall >= MIN_STALL { stall } else { Duration::ZERO });
        RECENT_STALL_MS.store(self.stalls.longest().as_millis() as u32, Ordering::Relaxed);
        delay
    }
}

#[derive(Debug)]
struct Probe {
    spawned: Instant,
    delay: oneshot::Receiver<Duration>,
}

impl Probe {
    fn spawn() -> Self {
        let spawned = Instant::now();
        let (sender, delay) = oneshot::channel();
        tokio::spawn(async move {
            // It has passed the shared queue, and now passes that of its worker.
            yield_now().await;
            sender.send(spawned.elapsed()).ok();
        });
        Probe { spawned, delay }
    }
}

/// The samples of a delay in a sliding window.
#[derive(Debug)]
pub struct Window {
    length: Duration,
    samples: VecDeque<(Instant, Duration)>,
}

impl Window {
    /// A window that starts with a sample of zero.
    #[must_use]
    pub fn new(length: Duration) -> Self {
        Window { length, samples: VecDeque::from([(Instant::now(), Duration::ZERO)]) }
    }

    /// Adds a sample. The last one before the window is kept, so that a single sample after a pause does not fill it.
    pub fn add(&mut self, delay: Duration) {
        let now = Instant::now();
        self.samples.push_back((now, delay));
        while self.samples.get(1).is_some_and(|(taken, _)| *taken + self.length <= now) {
            self.samples.pop_front();
        }
    }

    /// The delay that has lasted for the whole window.
    #[must_use]
    pub fn shortest(&self) -> Duration {
        self.samples.iter().map(|(_, delay)| *delay).min().unwrap_or_default()
    }

    fn longest(&self) -> Duration {
        self.samples.iter().map(|(_, delay)| *delay).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_delay_counts_once_it_has_lasted_and_ends_at_once() {
        let mut window = Window::new(SECOND);
        advance(SECOND * 60).await;
        for _ in 0..4 {
            window.add(SECOND);
            assert_eq!(window.shortest(), Duration::ZERO);
            advance(SECOND / 4).await;
        }
        window.add(SECOND * 2);
        assert_eq!(window.shortest(), SECOND);
        window.add(Duration::ZERO);
        assert_eq!(window.shortest(), Duration::ZERO);
    }

    async fn sample_late(sampler: &mut Sampler, late: Duration) {
        tokio::join!(sampler.next(), advance(INTERVAL + late));
    }

    #[tokio::test(start_paused = true)]
    async fn throttling_is_reported_for_a_while_and_a_pause_is_not() {
        let mut sampler = Sampler::start();
        sample_late(&mut sampler, SECOND * 6).await;
        sampler.next().await;
        assert_eq!(recent_stall(), Duration::ZERO);

        sample_late(&mut sampler, SECOND / 10).await;
        assert!(recent_stall() >= SECOND / 10, "{:?}", recent_stall());

        for _ in 0..60 {
            sampler.next().await;
        }
        assert_eq!(recent_stall(), Duration::ZERO);
    }
}
