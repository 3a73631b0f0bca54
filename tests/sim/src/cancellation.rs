//! Callers that leave before their calls have ended, by the time of the world: a frozen node notices it later.

use std::sync::Arc;

use tokio::sync::Notify;

use crate::shared::Shared;
use crate::workload::CallSpec;

/// A caller that leaves before its call has ended.
#[derive(Debug)]
pub struct Cancellation {
    /// When it leaves.
    pub at: u64,
    spec: CallSpec,
    /// The keys that the call changes, with their counters.
    writes: Vec<(usize, u64)>,
    notify: Arc<Notify>,
}

impl Cancellation {
    /// The caller of this call leaves at `at`. `notify` tells the call's future.
    #[must_use]
    pub fn new(at: u64, spec: CallSpec, writes: Vec<(usize, u64)>, notify: Arc<Notify>) -> Self {
        Cancellation { at, spec, writes, notify }
    }

    /// True if the call has ended already.
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        Arc::strong_count(&self.notify) == 1
    }

    /// Lets the caller leave, also if the node is frozen and does not notice. From now on its change must not replace a
    /// later one. Returns the change that the caller repeats at another node.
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
