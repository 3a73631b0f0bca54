//! The invalidations that wait to be sent to one client, merged into one message.

use bytes::Bytes;

use crate::redis::reply::Reply;

/// Maximum size of the names. Beyond that, the client is told to drop all keys.
const MAX_BYTES: usize = 128 << 10;

/// What a client must drop.
#[derive(Debug)]
pub(super) enum Invalidation {
    Keys { names: Vec<Bytes>, bytes: usize },
    All,
}

impl Default for Invalidation {
    fn default() -> Self {
        Invalidation::Keys { names: Vec::new(), bytes: 0 }
    }
}

impl Invalidation {
    pub(super) fn add(&mut self, name: Bytes) {
        let Invalidation::Keys { names, bytes } = self else { return };
        *bytes += size_of::<Bytes>() + name.len();
        names.push(name);
        if *bytes > MAX_BYTES {
            *self = Invalidation::All;
        }
    }

    /// Its memory.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Invalidation::Keys { bytes, .. } => *bytes,
            Invalidation::All => 0,
        }
    }

    pub(super) fn merge(&mut self, other: Invalidation) {
        match other {
            Invalidation::Keys { names, .. } => names.into_iter().for_each(|name| self.add(name)),
            Invalidation::All => *self = Invalidation::All,
        }
    }

    /// The push message; `None` if there is nothing to drop.
    pub(super) fn message(&self) -> Option<Reply> {
        let keys = match self {
            Invalidation::Keys { names, .. } if names.is_empty() => return None,
            Invalidation::Keys { names, .. } => {
                Reply::Array(names.iter().cloned().map(Reply::Bulk).collect())
            }
            Invalidation::All => Reply::Nil,
        };
        Some(Reply::Push(vec![Reply::text("invalidate"), keys]))
    }
}
