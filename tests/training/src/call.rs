//! A call of an application, independent of its protocol.

use std::time::Duration;

use bytes::Bytes;
use rand::{random_bool, random_range};

use crate::groups::{self, Group};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Get,
    GetMany,
    /// A Get with a getter.
    Load,
    /// A Get with a fill lock, and a Set after a miss.
    Fill,
    Set,
    Remove,
    RemoveTag,
    RemovePrefix,
    /// Adds to a counter.
    Add,
    /// A Set if the key is missing.
    Lock,
    /// A Redis script that adds to a counter.
    Script,
}

pub(crate) struct Call {
    pub(crate) operation: Operation,
    pub(crate) group: &'static Group,
    pub(crate) key: String,
    /// Of a write.
    pub(crate) ttl: Option<Duration>,
    pub(crate) timeout: Duration,
}

impl Call {
    /// A call for a random key.
    pub(crate) fn new(operation: Operation, group: &'static Group, timeout: Duration) -> Self {
        let mut key = group.key();
        if matches!(operation, Operation::Add | Operation::Script) {
            key.insert_str(0, "count-");
        }
        let ttl = random_bool(0.5).then(|| Duration::from_secs(random_range(1..600)));
        Self { operation, group, key, ttl, timeout }
    }

    pub(crate) fn value(&self) -> Bytes {
        groups::value(&self.key)
    }

    pub(crate) fn tag(&self) -> String {
        groups::tag(&self.key).to_owned()
    }

    /// Random keys for a GetMany.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        (0..random_range(2..40)).map(|_| self.group.key().into()).collect()
    }
}
