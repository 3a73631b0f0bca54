//! The accept loop of a port: admits connections within the limits on their number and memory, and refuses the others.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use groupcache_process::log_limiter::LogLimiter;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::accepting::{Acceptor, Opening};
use crate::metrics::ConnectionMetrics;
use crate::poll_on_wake::poll_on_wake;
use crate::refusal::{self, RefuseConnection};
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// The memory of a connection without buffers.
const CONNECTION_BYTES: usize = 8 << 10;

/// How many clients are told at a time that they are refused. Further ones are only disconnected.
const MAX_REFUSALS: usize = 128;

/// Backoff after a failed accept, so that running out of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Interval between warnings about refused connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Signals that end a port.
#[derive(Clone, Debug, Default)]
pub struct PortShutdown {
    /// Stops accepting connections, and closes open ones once their calls have finished.
    pub close: CancellationToken,
    /// Aborts all connections.
    pub abort: CancellationToken,
}

/// Which connections a port admits.
pub struct Admission {
    /// The port's name in metrics and logs.
    pub port: &'static str,
    /// Maximum concurrent connections.
    pub max_connections: usize,
    /// The working memory of the node.
    pub budget: WorkingMemory,
    /// Whether clients or peers connect.
    pub purpose: Purpose,
    /// Ends a connection that is not admitted.
    pub refuse: RefuseConnection,
    /// Counts the connections.
    pub metrics: ConnectionMetrics,
}

impl Admission {
    /// Runs `connection` for each admitted connection, with the charge for its memory, until the port is closed and all
    /// have ended.
    pub async fn accept_all<F>(
        self,
        mut acceptor: Box<dyn Acceptor>,
        end: PortShutdown,
        connection: impl Fn(Opening, Charge) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let permits = Arc::new(Semaphore::new(self.max_connections));
        let refusals = Arc::new(Semaphore::new(MAX_REFUSALS));
        let warnings = LogLimiter::new(WARNING_INTERVAL);
        let connections = TaskTracker::new();
        let bytes = CONNECTION_BYTES + acceptor.transport_bytes();
        let refuse = |opening: Opening, reason: &str| {
            self.metrics.count_refused(self.port);
            self.budget.refusals().count(Reason::Connections);
            if warnings.is_due(reason) {
                tracing::warn!(port = self.port, "refusing connections: {reason}");
            }
            let Ok(permit) = Arc::clone(&refusals).try_acquire_owned() else { return };
            let refuse = self.refuse;
            tokio::spawn(timeout(refusal::TIMEOUT, async move {
                let _permit = permit;
                refuse(opening.await?.io).await
            }));
        };
        let start = async |opening: Opening| {
            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                return refuse(opening, "the port has its maximum number of them");
            };
            let mut charge = self.budget.charge(self.purpose);
            if !charge.grow_with_loan(bytes).await {
                return refuse(
                    opening,
                    "their memory budget is exhausted; raise the memory limit or shrink the groups",
                );
            }
            self.metrics.opened.with([self.port]).inc();
            // Boxed, because the task would otherwise store it twice: before and after it moves into the `select!`.
            let served = Box::pin(connection(opening, charge));
            let abort = end.abort.clone();
            connections.spawn(async move {
                tokio::select! {
                    biased;
                    () = served => {}
                    // The calls of the connection are lost, which is what an abort means.
                    () = poll_on_wake(abort.cancelled()) => {}
                }
                drop(permit);
            });
        };
        loop {
            // Cancellation-safe: connections that were not accepted stay in the kernel's backlog.
            let accepted = tokio::select! {
                biased;
                () = end.close.cancelled() => break,
                accepted = acceptor.accept(self.budget.clone()) => accepted,
            };
            match accepted {
                Ok(opening) => start(opening).await,
                Err(error) => {
                    tracing::warn!(port = self.port, %error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        // Serve the connections already in the backlog, which the kernel would reset when the port closes.
        while let Some(Ok(opening)) = acceptor.accept(self.budget.clone()).now_or_never() {
            start(opening).await;
        }
        drop(acceptor);
        connections.close();
        connections.wait().await;
    }
}
