//! Decides when a connection frees its empty buffers: a busy one reuses them, and an idle one has none.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop::unconstrained;
use tokio::time::{Sleep, sleep};

use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// How long buffers are reused. Allocating new ones this often costs less than resetting a timer for each request.
const LIFETIME: Duration = Duration::from_secs(1);

/// The accounting for the empty buffers of one connection.
#[derive(Debug)]
pub struct SpareBuffers {
    charge: Charge,
    expiry: Option<Pin<Box<Sleep>>>,
}

impl SpareBuffers {
    /// For a connection without buffers.
    #[must_use]
    pub fn new(budget: &WorkingMemory) -> Self {
        SpareBuffers { charge: budget.charge(Purpose::Spare), expiry: None }
    }

    /// Ready when the connection must free its buffers, which have this size. Only its own task may call this.
    pub fn poll_expired(&mut self, bytes: usize, cx: &mut Context<'_>) -> Poll<()> {
        let fits = self.charge.try_resize(bytes);
        if bytes == 0 {
            return Poll::Pending;
        }
        let is_expired = match &self.expiry {
            _ if !fits => true,
            // The waker is always the same, so the timer need not be polled again.
            Some(expiry) => expiry.is_elapsed(),
            None => pin!(unconstrained(self.expiry.insert(Box::pin(sleep(LIFETIME))))).poll(cx).is_ready(),
        };
        if !is_expired {
            return Poll::Pending;
        }
        self.charge.resize(0);
        self.expiry = None;
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn buffers_are_kept_for_a_second_if_the_budget_allows_it() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(800);
        let mut spare = SpareBuffers::new(&budget);
        for (bytes, kept) in [(100, LIFETIME), (101, Duration::ZERO), (100, LIFETIME)] {
            let start = Instant::now();
            poll_fn(|cx| spare.poll_expired(bytes, cx)).await;
            assert_eq!(start.elapsed(), kept);
        }
    }
}
