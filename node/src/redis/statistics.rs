//! The counters of the Redis port that INFO reports.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Counts the connections and commands of all clients.
#[derive(Debug)]
pub(super) struct Statistics {
    started: Instant,
    connected: AtomicU64,
    connections: AtomicU64,
    commands: AtomicU64,
}

/// The counters at one time.
pub(super) struct Totals {
    pub(super) uptime: Duration,
    pub(super) connected: u64,
    pub(super) connections: u64,
    pub(super) commands: u64,
}

/// Counts as a connected client until it is dropped.
pub(super) struct Connected(Arc<Statistics>);

impl Statistics {
    pub(super) fn new() -> Self {
        Statistics { started: Instant::now(), connected: 0.into(), connections: 0.into(), commands: 0.into() }
    }

    pub(super) fn connect(self: &Arc<Self>) -> Connected {
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.connected.fetch_add(1, Ordering::Relaxed);
        Connected(Arc::clone(self))
    }

    pub(super) fn count_commands(&self, commands: u64) {
        self.commands.fetch_add(commands, Ordering::Relaxed);
    }

    pub(super) fn totals(&self) -> Totals {
        Totals {
            uptime: self.started.elapsed(),
            connected: self.connected.load(Ordering::Relaxed),
            connections: self.connections.load(Ordering::Relaxed),
            commands: self.commands.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.0.connected.fetch_sub(1, Ordering::Relaxed);
    }
}
