//! The rule for a read in a Replicated group that overlaps a write: it may see that write or not.

use std::time::Duration;

use crate::guarantee::Guarantee;
use crate::operation::{Call, Operation, Reply, Value};

/// The writes of a history.
pub(crate) struct Writes<'a> {
    /// Each with the latest time at which it can take effect.
    all: Vec<(&'a Operation, Duration)>,
    /// The reads that prove the end of all earlier values, as an acknowledged delete does.
    final_misses: Vec<&'a Operation>,
    guarantee: &'a Guarantee,
}

impl<'a> Writes<'a> {
    pub(crate) fn of(history: &'a [Operation], guarantee: &'a Guarantee) -> Self {
        let all = history.iter().filter(|operation| operation.may_write());
        let all = all.map(|write| (write, write.effective_by(history))).collect();
        let mut writes = Writes { all, final_misses: Vec::new(), guarantee };
        let first_loss = guarantee.earliest_loss(Duration::ZERO);
        let misses = history.iter().filter(|read| read.ended < first_loss && writes.is_committed_miss(read));
        writes.final_misses = misses.collect();
        writes
    }

    /// True if the read cannot have seen a write that has not committed, so that it must be linearizable.
    pub(crate) fn must_order(&self, read: &Operation) -> bool {
        self.overlapping(read).next().is_none() || self.is_committed_miss(read)
    }

    /// True if the read has found nothing, and no delete or eviction in progress explains that.
    fn is_committed_miss(&self, read: &Operation) -> bool {
        read.call == Call::Get
            && read.reply() == Some(Reply::Value(None))
            && self.guarantee.eviction.is_none()
            && !self.overlapping(read).any(|write| write.call.is_delete())
    }

    /// The writes that may be in progress during the read.
    fn overlapping(&self, read: &Operation) -> impl Iterator<Item = &Operation> {
        let writes = self.all.iter().filter(|(write, by)| write.called <= read.ended && read.called <= *by);
        writes.map(|(write, _)| *write)
    }

    /// True if the read returns the result of a write that nothing had replaced for good before the read began.
    pub(crate) fn explain(&self, read: &Operation) -> bool {
        // A new TTL leaves the value of an earlier write in place.
        let writes = self.all.iter().map(|(write, _)| *write);
        let acknowledged =
            writes.filter(|write| write.reply().is_some() && !matches!(write.call, Call::Expire(_)));
        let last_write = last_called_before(acknowledged, read);
        if let Some(Reply::Value(Some(value))) = read.reply() {
            let last_miss = last_called_before(self.final_misses.iter().copied(), read);
            return values(&self.visible(read, last_write.max(last_miss))).contains(&value);
        }
        last_write.is_none()
            || self.visible(read, last_write).iter().any(|write| self.missing_from(write) <= read.ended)
    }

    /// The writes that the read may see, if those that have ended before `replaced_at` are replaced.
    fn visible(&self, read: &Operation, replaced_at: Option<Duration>) -> Vec<&Operation> {
        let is_replaced = |write: &Operation, effective_by: Duration| match write.reply() {
            Some(_) => replaced_at.is_some_and(|at| write.ended < at),
            None => effective_by < read.called,
        };
        let visible =
            self.all.iter().filter(|(write, by)| write.called <= read.ended && !is_replaced(write, *by));
        visible.map(|(write, _)| *write).collect()
    }

    /// The earliest time at which the key may be missing while this write is the latest.
    fn missing_from(&self, write: &Operation) -> Duration {
        let expires = match write.call {
            call if call.is_delete() => write.called,
            // It keeps the TTL of some other write.
            Call::Increment(_) => {
                self.all.iter().map(|(other, _)| self.expiry(other)).min().unwrap_or(Duration::MAX)
            }
            _ => self.expiry(write),
        };
        let loss = self.guarantee.earliest_loss(write.called);
        expires.min(loss).min(self.guarantee.earliest_eviction(write.called))
    }

    /// The earliest end of the TTL that this write sets.
    fn expiry(&self, write: &Operation) -> Duration {
        let ttl = match write.call {
            Call::Set(_, ttl) | Call::SetIfAbsent(_, ttl) => ttl,
            Call::Expire(ttl) => Some(ttl),
            _ => None,
        };
        self.guarantee.expiry(write.called..write.ended, ttl).0
    }
}

/// The latest call of those operations that have ended before the read began.
fn last_called_before<'a>(
    operations: impl Iterator<Item = &'a Operation>,
    read: &Operation,
) -> Option<Duration> {
    operations.filter(|operation| operation.ended < read.called).map(|operation| operation.called).max()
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
