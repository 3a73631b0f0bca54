//! Cancellation of calls by their clients. It runs on simulation time, so a frozen node only notices it later.

use std::sync::Arc;

use tokio::sync::Notify;

use crate::shared::Shared;
use crate::workload::CallSpec;

/// The scheduled cancellation of a call.
#[derive(Debug)]
pub struct Cancellation {
    /// When the caller cancels.
    pub at: u64,
    spec: CallSpec,
    /// The keys that the call writes, with their counters.
    writes: Vec<(usize, u64)>,
    notify: Arc<Notify>,
}

impl Cancellation {
    /// Schedules the call's cancellation for `at`. `notify` wakes the call's future.
    #[must_use]
    pub fn new(at: u64, spec: CallSpec, writes: Vec<(usize, u64)>, notify: Arc<Notify>) -> Self {
        Cancellation { at, spec, writes, notify }
    }

    /// True if the call has ended already.
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        Arc::strong_count(&self.notify) == 1
    }

    /// Cancels the call, even if the node is frozen and does not notice. From now on its write must not replace a later
    /// one. Returns the write to retry at another node, if any.
    #[must_use]
    pub fn cancel(self, shared: &Shared) -> Option<CallSpec> {
        let mut checker = shared.checker.lock();
        for (key, counter) in self.writes {
            checker.registers.end_write(key, counter, false, shared.now());
        }
        self.notify.notify_one();
        self.spec.retries.then_some(CallSpec { cancels_after: None, retries: false, ..self.spec })
    }
}
