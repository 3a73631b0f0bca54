//! Counts the calls and connections that a node has refused, so that an operator learns of each and of its reason.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Why a call or a connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// No memory would have been free before its deadline, or waiting calls hold their share.
    Memory,
    /// There is no memory for another connection, or the port has its maximum number.
    Connections,
    /// Its load would not have ended in time, or the load queue is full.
    LoadQueue,
    /// The node is short of CPU.
    Cpu,
    /// The request or its response exceeds a size limit.
    TooLarge,
    /// The request did not arrive in time.
    SlowSender,
    /// The client did not read its responses.
    SlowReader,
    /// The client canceled too many calls before they could start.
    Resets,
}

impl Reason {
    /// The names in metrics and in a node's status, in the order of the variants.
    pub const LABELS: [&str; 8] =
        ["memory", "connections", "load_queue", "cpu", "too_large", "slow_sender", "slow_reader", "resets"];
}

/// The refusals for one reason.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// How many there were.
    pub count: u64,
    /// The time of the last one.
    pub last: Option<Instant>,
    /// Its client, if that was to blame.
    pub client: Option<SocketAddr>,
}

/// The refusals of a node. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct Refusals(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    by_reason: [Mutex<Tally>; Reason::LABELS.len()],
    waited: Mutex<Duration>,
}

/// Counts the time until it is dropped as a wait for memory.
#[derive(Debug)]
pub(crate) struct WaitTimer {
    refusals: Refusals,
    start: Instant,
}

impl Refusals {
    /// Counts one refusal.
    pub fn count(&self, reason: Reason) {
        self.count_client(reason, None);
    }

    /// Counts one for which this client is to blame.
    pub fn count_client(&self, reason: Reason, client: Option<SocketAddr>) {
        let mut tally = self.0.by_reason[reason as usize].lock();
        *tally = Tally { count: tally.count + 1, last: Some(Instant::now()), client };
    }

    /// The refusals so far, by the label of their reason.
    pub fn tallies(&self) -> impl Iterator<Item = (&'static str, Tally)> {
        Reason::LABELS.into_iter().zip(self.0.by_reason.iter().map(|tally| *tally.lock()))
    }

    /// The sum of all waits for memory that have ended.
    #[must_use]
    pub fn time_waited(&self) -> Duration {
        *self.0.waited.lock()
    }

    pub(crate) fn begin_wait(&self) -> WaitTimer {
        WaitTimer { refusals: self.clone(), start: Instant::now() }
    }
}

impl Drop for WaitTimer {
    fn drop(&mut self) {
        *self.refusals.0.waited.lock() += self.start.elapsed();
    }
}
