//! The operations on a key, and what each does when it runs alone.

use std::fmt;
use std::time::Duration;

/// A stored value. It is positive, so that an increment shows whether the key was missing.
pub type Value = i64;

/// A request for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Replies with the value.
    Get,
    /// Stores a value, with an optional TTL.
    Set(Value, Option<Duration>),
    /// Stores a value if the key is missing; replies whether it did.
    SetIfAbsent(Value, Option<Duration>),
    /// Stores a value without a TTL if the key has one; replies whether it did.
    SetIfPresent(Value),
    /// Replaces the first value by the second, without a TTL; replies whether it did.
    CompareAndSet(Value, Value),
    /// Deletes the key if it has this value; replies whether it did.
    CompareAndDelete(Value),
    /// Adds to the value and keeps its TTL; replies with the sum. A missing key counts as 0.
    Increment(Value),
    /// Gives the value a new TTL; replies whether the key has one.
    Expire(Duration),
    /// Deletes the key.
    Delete,
    /// Deletes the key; replies whether it had a value.
    DeleteAndCount,
    /// Deletes the key; replies with its value.
    GetAndDelete,
    /// Deletes all keys of the group.
    Flush,
}

/// The result of a successful call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The call has no result.
    Done,
    /// Whether the condition held, or whether the deleted key had a value.
    Flag(bool),
    /// A value, or none.
    Value(Option<Value>),
}

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It succeeded.
    Replied(Reply),
    /// The group is full and forbids eviction, so it has no effect.
    Refused,
    /// It failed, or its node knows that the caller has given up. It may have taken effect, or still do so.
    Failed,
    /// There is no reply, and the node may still be working on it.
    Pending,
}

/// What a call does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Keep,
    Store(Value, Option<Duration>),
    /// Changes the value and keeps the TTL.
    Update(Value),
    Remove,
}

impl Call {
    /// False for reads and deletes, which a full group must not refuse.
    #[must_use]
    pub fn may_need_memory(self) -> bool {
        matches!(
            self,
            Call::Set(..)
                | Call::SetIfAbsent(..)
                | Call::SetIfPresent(_)
                | Call::CompareAndSet(..)
                | Call::Increment(_)
                | Call::Expire(_)
        )
    }

    /// True if it may remove the key.
    pub(crate) fn is_delete(self) -> bool {
        matches!(
            self,
            Call::Delete
                | Call::DeleteAndCount
                | Call::GetAndDelete
                | Call::CompareAndDelete(_)
                | Call::Flush
        )
    }

    /// The sequential specification: the reply and the change if the key has this value.
    pub(crate) fn apply(self, present: Option<Value>) -> (Reply, Change) {
        let store_if = |holds: bool, value, ttl| {
            (Reply::Flag(holds), if holds { Change::Store(value, ttl) } else { Change::Keep })
        };
        match self {
            Call::Get => (Reply::Value(present), Change::Keep),
            Call::Set(value, ttl) => (Reply::Done, Change::Store(value, ttl)),
            Call::SetIfAbsent(value, ttl) => store_if(present.is_none(), value, ttl),
            Call::CompareAndSet(expected, value) => store_if(present == Some(expected), value, None),
            Call::SetIfPresent(value) => store_if(present.is_some(), value, None),
            Call::CompareAndDelete(expected) if present == Some(expected) => {
                (Reply::Flag(true), Change::Remove)
            }
            Call::CompareAndDelete(_) => (Reply::Flag(false), Change::Keep),
            Call::Increment(amount) => {
                let sum = present.unwrap_or(0) + amount;
                (Reply::Value(Some(sum)), Change::Update(sum))
            }
            Call::Expire(ttl) => store_if(present.is_some(), present.unwrap_or(0), Some(ttl)),
            Call::Delete | Call::Flush => (Reply::Done, Change::Remove),
            Call::DeleteAndCount => (Reply::Flag(present.is_some()), Change::Remove),
            Call::GetAndDelete => (Reply::Value(present), Change::Remove),
        }
    }
}

/// A call and its outcome. Times are by one clock for all callers; calls that touch count as concurrent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The node that was called.
    pub node: usize,
    /// The call.
    pub call: Call,
    /// When it was called.
    pub called: Duration,
    /// When it ended; `Duration::MAX` while it is pending.
    pub ended: Duration,
    /// How it ended.
    pub outcome: Outcome,
}

impl Operation {
    /// Its reply; `None` unless it succeeded.
    #[must_use]
    pub fn reply(&self) -> Option<Reply> {
        if let Outcome::Replied(reply) = self.outcome { Some(reply) } else { None }
    }

    /// False if it certainly changed nothing.
    pub(crate) fn may_write(&self) -> bool {
        match self.call {
            Call::Get => false,
            _ if self.outcome == Outcome::Refused => false,
            Call::SetIfAbsent(..)
            | Call::SetIfPresent(_)
            | Call::CompareAndSet(..)
            | Call::CompareAndDelete(_)
            | Call::Expire(_) => self.reply() != Some(Reply::Flag(false)),
            _ => true,
        }
    }

    /// True for a successful Set or Delete. No write that failed before its call may take effect after it.
    pub(crate) fn is_barrier(&self) -> bool {
        self.reply().is_some() && matches!(self.call, Call::Set(..) | Call::Delete | Call::DeleteAndCount)
    }

    /// True if this is a failed write that a barrier called at this time cancels.
    pub(crate) fn is_cancelled_by(&self, barrier_called: Duration) -> bool {
        self.outcome == Outcome::Failed && self.call != Call::Flush && self.ended < barrier_called
    }

    /// The latest time at which it can take effect in this history.
    pub(crate) fn effective_by(&self, history: &[Operation]) -> Duration {
        if self.reply().is_some() {
            return self.ended;
        }
        let barriers =
            history.iter().filter(|other| other.is_barrier() && self.is_cancelled_by(other.called));
        barriers.map(|barrier| barrier.ended).min().unwrap_or(Duration::MAX)
    }

    /// The value that it read or may have stored, if that is known.
    pub(crate) fn value(&self) -> Option<Value> {
        match (self.call, self.reply()) {
            (_, Some(Reply::Value(value))) => value,
            (
                Call::Set(value, _)
                | Call::SetIfAbsent(value, _)
                | Call::SetIfPresent(value)
                | Call::CompareAndSet(_, value),
                _,
            ) => self.may_write().then_some(value),
            _ => None,
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ttl = |ttl: &Option<Duration>| ttl.map(|ttl| format!(" ttl {ttl:?}")).unwrap_or_default();
        match self {
            Call::Get => write!(f, "get"),
            Call::Set(value, time) => write!(f, "set {value}{}", ttl(time)),
            Call::SetIfAbsent(value, time) => write!(f, "set-if-absent {value}{}", ttl(time)),
            Call::CompareAndSet(expected, value) => write!(f, "compare-and-set {expected} to {value}"),
            Call::SetIfPresent(value) => write!(f, "set-if-present {value}"),
            Call::CompareAndDelete(expected) => write!(f, "compare-and-delete {expected}"),
            Call::Increment(amount) => write!(f, "increment by {amount}"),
            Call::Expire(time) => write!(f, "expire in {time:?}"),
            Call::Delete => write!(f, "delete"),
            Call::DeleteAndCount => write!(f, "delete-and-count"),
            Call::GetAndDelete => write!(f, "get-and-delete"),
            Call::Flush => write!(f, "flush"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { node, call, called, ended, outcome } = self;
        let result = match outcome {
            Outcome::Replied(Reply::Done) => "ok".to_owned(),
            Outcome::Replied(Reply::Flag(flag)) => flag.to_string(),
            Outcome::Replied(Reply::Value(Some(value))) => value.to_string(),
            Outcome::Replied(Reply::Value(None)) => "nil".to_owned(),
            Outcome::Refused => "refused, the group is full".to_owned(),
            Outcome::Failed => "failed, outcome unknown".to_owned(),
            Outcome::Pending => "no reply yet".to_owned(),
        };
        let ended =
            if *outcome == Outcome::Pending { String::new() } else { format!("{:.4}", ended.as_secs_f64()) };
        write!(f, "{:>9.4} ..{ended:>9} n{node} {call}: {result}", called.as_secs_f64())
    }
}
