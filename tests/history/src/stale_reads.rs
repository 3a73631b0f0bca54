//! The rule for a read in a Replicated group that overlaps a write: it may see that write or not.

use std::time::Duration;

use crate::guarantee::Guarantee;
use crate::operation::{Call, Operation, Reply, Value};

/// The writes of a history, each with the latest time at which it can take effect.
pub(crate) struct Writes<'a>(Vec<(&'a Operation, Duration)>);

impl<'a> Writes<'a> {
    pub(crate) fn of(history: &'a [Operation]) -> Self {
        let writes = history.iter().filter(|operation| operation.may_write());
        Writes(writes.map(|write| (write, write.effective_by(history))).collect())
    }

    /// True if a write may be in progress during the read.
    pub(crate) fn overlap(&self, read: &Operation) -> bool {
        self.0.iter().any(|(write, effective_by)| write.called <= read.ended && read.called <= *effective_by)
    }

    /// True if the read returns the result of a write that no acknowledged write had replaced before the read began.
    pub(crate) fn explain(&self, read: &Operation, guarantee: &Guarantee) -> bool {
        let acknowledged =
            self.0.iter().filter(|(write, _)| write.reply().is_some() && write.ended < read.called);
        let last_called = acknowledged.map(|(write, _)| write.called).max();
        let is_replaced = |write: &Operation, effective_by: Duration| match write.reply() {
            Some(_) => last_called.is_some_and(|called| write.ended < called),
            None => effective_by < read.called,
        };
        let visible =
            self.0.iter().filter(|(write, by)| write.called <= read.ended && !is_replaced(write, *by));
        let visible: Vec<&Operation> = visible.map(|(write, _)| *write).collect();
        match read.reply() {
            Some(Reply::Value(Some(value))) => values(&visible).contains(&value),
            _ => {
                last_called.is_none()
                    || visible.iter().any(|write| self.missing_from(write, guarantee) <= read.ended)
            }
        }
    }

    /// The earliest time at which the key may be missing while this write is the latest.
    fn missing_from(&self, write: &Operation, guarantee: &Guarantee) -> Duration {
        let expiry = |write: &Operation| match write.call {
            Call::Set(_, ttl) | Call::SetIfAbsent(_, ttl) => {
                guarantee.expiry(write.called..write.ended, ttl).0
            }
            _ => Duration::MAX,
        };
        let expires = match write.call {
            Call::Delete
            | Call::DeleteAndCount
            | Call::GetAndDelete
            | Call::CompareAndDelete(_)
            | Call::Flush => write.called,
            // It keeps the TTL of some other write.
            Call::Increment(_) => {
                self.0.iter().map(|(other, _)| expiry(other)).min().unwrap_or(Duration::MAX)
            }
            _ => expiry(write),
        };
        expires.min(guarantee.earliest_loss(write.called)).min(guarantee.earliest_eviction(write.called))
    }
}

/// The values that these writes may have stored.
fn values(writes: &[&Operation]) -> Vec<Value> {
    let stores = writes.iter().filter(|write| write.call != Call::GetAndDelete);
    let mut values: Vec<Value> = stores.filter_map(|write| write.value()).collect();
    for write in writes {
        if let (Call::Increment(amount), None) = (write.call, write.reply()) {
            let sums: Vec<Value> = values.iter().chain(&[0]).map(|value| value + amount).collect();
            values.extend(sums);
        }
    }
    values
}
