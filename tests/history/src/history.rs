//! Records the operations on one key, within limits that keep the check fast.

use std::time::Duration;

use crate::operation::{Call, Operation, Outcome, Value};

/// The cost of a check grows exponentially with the number of concurrent calls and of failed writes.
const MAX_PENDING: usize = 5;
const MAX_FAILED_WRITES: usize = 4;

/// It grows quadratically with the length.
const MAX_OPERATIONS: usize = 120;

/// The operations on one key, in the order of their calls.
#[derive(Clone, Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    pending: usize,
    failed_writes: usize,
}

impl History {
    /// Records a call; returns its index.
    pub fn begin(&mut self, node: usize, call: Call, now: Duration) -> usize {
        self.operations.push(Operation {
            node,
            call,
            called: now,
            ended: Duration::MAX,
            outcome: Outcome::Pending,
        });
        self.pending += 1;
        self.operations.len() - 1
    }

    /// Records that the caller no longer waits for the call with this index.
    pub fn end(&mut self, index: usize, outcome: Outcome, now: Duration) -> Operation {
        let operation = &mut self.operations[index];
        if outcome != Outcome::Pending {
            operation.outcome = outcome;
            operation.ended = now;
        }
        self.pending -= 1;
        self.failed_writes += usize::from(operation.reply().is_none() && operation.may_write());
        *operation
    }

    /// The operations so far.
    #[must_use]
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// True if further calls should wait until one has ended.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.pending >= MAX_PENDING
    }

    /// True if the workload should move on to another key.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.operations.len() >= MAX_OPERATIONS || self.failed_writes >= MAX_FAILED_WRITES
    }

    /// A value that no earlier call has stored.
    #[must_use]
    pub fn new_value(&self) -> Value {
        (self.operations.len() as Value + 1) * 1000
    }

    /// The value that was last read or written.
    pub(crate) fn last_value(&self) -> Option<Value> {
        self.operations.iter().rev().find_map(Operation::value)
    }
}
