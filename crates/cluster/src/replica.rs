//! The types of fill locks.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::time::Duration;

use bytes::Bytes;
use groupcache_store::value::{Key, Outcome};

/// The value for a fill lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filling {
    /// The key.
    pub key: Key,
    /// The lock's token.
    pub token: Bytes,
    /// The value, or "no such key"; `None` releases the fill or update lock.
    pub outcome: Option<Outcome>,
    /// How long the value may be used; the group's TTL applies if it is shorter.
    pub ttl: Option<Duration>,
}

/// A fill lock: one caller fills a missing key while all others wait for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FillLock {
    /// The token to send with the value.
    pub token: Bytes,
    /// The lock expires after this time, unless it is extended.
    pub expires_in: Duration,
}
