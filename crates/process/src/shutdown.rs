//! Shutdown: the first signal drains, the second one aborts.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Signals the shutdown. Cheap to clone; clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    drain: CancellationToken,
    abort: CancellationToken,
}

/// The result of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownResult {
    /// All running requests have ended.
    Clean,
    /// The timeout or a second signal came first.
    Forced,
}

impl Shutdown {
    /// A shutdown that has not been requested.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets signals request the shutdown: the first SIGTERM or SIGINT drains, the next one aborts.
    ///
    /// # Errors
    /// If the system rejects a signal handler.
    pub fn listen_to_signals(&self) -> std::io::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let shutdown = self.clone();
        tokio::spawn(async move {
            loop {
                let name = tokio::select! {
                    _ = terminate.recv() => "SIGTERM",
                    _ = interrupt.recv() => "SIGINT",
                };
                if shutdown.is_draining() {
                    tracing::warn!(signal = name, "second signal: stopping immediately");
                    shutdown.abort();
                    return;
                }
                tracing::info!(signal = name, "draining; a second signal stops immediately");
                shutdown.drain();
            }
        });
        Ok(())
    }

    /// Requests a drain.
    pub fn drain(&self) {
        self.drain.cancel();
    }

    /// Requests an immediate stop.
    pub fn abort(&self) {
        self.drain.cancel();
        self.abort.cancel();
    }

    /// Whether a drain or an abort has been requested.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.drain.is_cancelled()
    }

    /// Waits until a drain or an abort is requested.
    pub async fn draining(&self) {
        self.drain.cancelled().await;
    }

    /// Waits until an abort is requested.
    pub async fn aborted(&self) {
        self.abort.cancelled().await;
    }
}
