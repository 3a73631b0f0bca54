//! Starts the rounds of a group in small batches, so that a node that is short of CPU finishes those that it has begun.
//!
//! If a flood of writes all started at once, their acknowledgements would be read after the window, and healthy nodes
//! would be fenced. Only the runtime's turns limit the rate, so neither latency nor a silent member lowers it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::yield_now;

const BATCH_PER_WORKER: usize = 16;

/// The steps that other tasks can take between two batches. A Set needs about as many at its coordinator.
const STEPS_PER_BATCH: usize = 8;

pub(super) struct Pacer {
    turns: Arc<Semaphore>,
    batch: usize,
    started: AtomicUsize,
}

impl Pacer {
    pub(super) fn new() -> Self {
        let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        let batch = BATCH_PER_WORKER * workers;
        Pacer { turns: Arc::new(Semaphore::new(batch)), batch, started: AtomicUsize::new(0) }
    }

    /// Waits until a round may start. Returns true if it had to wait.
    pub(super) async fn wait_for_turn(&self) -> bool {
        if let Ok(turn) = self.turns.try_acquire() {
            self.use_up(turn);
            return false;
        }
        if let Ok(turn) = self.turns.acquire().await {
            self.use_up(turn);
        }
        true
    }

    fn use_up(&self, turn: SemaphorePermit<'_>) {
        turn.forget();
        if (self.started.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(self.batch) {
            tokio::spawn(open_next_batch(Arc::clone(&self.turns), self.batch));
        }
    }
}

async fn open_next_batch(turns: Arc<Semaphore>, batch: usize) {
    for _ in 0..STEPS_PER_BATCH {
        yield_now().await;
    }
    turns.add_permits(batch);
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn rounds_that_need_only_the_cpu_end_before_many_more_start() {
        let pacer = Arc::new(Pacer::new());
        let running = Arc::new(AtomicUsize::new(0));
        let mut rounds = JoinSet::new();
        for _ in 0..1000 {
            let pacer = Arc::clone(&pacer);
            let running = Arc::clone(&running);
            rounds.spawn(async move {
                pacer.wait_for_turn().await;
                let others = running.fetch_add(1, Ordering::Relaxed);
                for _ in 0..STEPS_PER_BATCH {
                    yield_now().await;
                }
                running.fetch_sub(1, Ordering::Relaxed);
                others
            });
        }
        let most = rounds.join_all().await.into_iter().max().unwrap();
        assert!(most < 2 * BATCH_PER_WORKER, "{most}");
    }
}
