//! What a caller asks of a key's primary, and what it gets back.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::expiry::after;
use groupcache_cluster::operation::{Action, AddError, Effect, Operation};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Outcome};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::layout::Instance;
use crate::wire::codec::{self, AddErrorFields, EffectFields, OperationFields};

/// Identifies one attempt at a command. Each instance numbers its attempts in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallId {
    pub(crate) origin: Instance,
    pub(crate) number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    Get,
    Exists,
    Set(Value),
    Remove,
    /// An atomic operation. Without metadata, a value keeps its own if its bytes stay the same.
    Apply(#[serde(with = "OperationFields")] Operation, #[serde(with = "codec")] Option<Metadata>),
    /// The same, but the primary asks the caller what to do.
    Update(#[serde(with = "codec")] Option<Metadata>),
    /// Replicates the primary's entry, or its absence, again (O6).
    Rewrite,
    /// Returns the value, or acquires the fill lock under this id.
    Lock(u64),
    Extend(u64),
    Unlock(u64),
    /// Ends a fill lock with a value, or with "no such key".
    Fill(u64, Option<Value>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    Found(Option<Value>),
    Existed(bool),
    Effect(#[serde(with = "EffectFields")] Effect),
    AddFailed(#[serde(with = "AddErrorFields")] AddError),
    /// The caller holds the fill lock for this long.
    Locked(Duration),
    /// Another caller holds the fill lock.
    Busy,
    /// The fill lock is unknown, or has passed to another caller.
    Lapsed,
    TooLarge {
        bytes: usize,
        limit: usize,
    },
    /// Nothing has happened, so the command may be sent again.
    NotApplied,
    /// The primary has lost its role, and the write may or may not have survived.
    Unknown,
}

/// How a command that arrives late could harm the writes that have overtaken it (O4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hazard {
    None,
    /// Additions commute with each other, so only other writes matter.
    Adds,
    Replaces,
}

impl Command {
    pub(crate) fn hazard(&self) -> Hazard {
        match self {
            Command::Apply(Operation { action: Action::Read, .. }, _) => Hazard::None,
            Command::Apply(Operation { action: Action::Add { .. }, conditions }, _)
                if conditions.is_empty() =>
            {
                Hazard::Adds
            }
            Command::Set(_) | Command::Remove | Command::Apply(..) | Command::Update(_) => Hazard::Replaces,
            // A later write cancels the fill lock.
            _ => Hazard::None,
        }
    }

    /// True if the command may be sent again although it may have been carried out.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.hazard() == Hazard::None && !matches!(self, Command::Fill(..))
    }
}

/// A value between nodes. Its times are relative, because their clocks are unrelated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Value {
    #[serde(with = "codec")]
    pub(crate) bytes: Bytes,
    #[serde(with = "codec")]
    pub(crate) metadata: Metadata,
    pub(crate) ttl: Option<Duration>,
    pub(crate) age: Duration,
}

impl Value {
    pub(crate) fn new(bytes: Bytes, metadata: Metadata, ttl: Option<Duration>) -> Self {
        Value { bytes, metadata, ttl, age: Duration::ZERO }
    }

    pub(crate) fn of(item: &Item, now: Instant) -> Self {
        let bytes = if let Outcome::Value(bytes) = &item.outcome { bytes.clone() } else { Bytes::new() };
        let age = now.saturating_duration_since(item.loaded);
        Value { bytes, metadata: item.metadata.clone(), ttl: item.remaining(now), age }
    }

    pub(crate) fn into_item(self, now: Instant) -> Item {
        let entry = Entry {
            outcome: Outcome::Value(self.bytes),
            loaded: now.checked_sub(self.age).unwrap_or(now),
            expires: self.ttl.map(|ttl| after(now, ttl)),
            source_version: None,
        };
        Item { entry, metadata: self.metadata }
    }
}
