//! Diagnostics: a group's hottest keys, its failed and missed Removes, and why a key is or is not cached.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Entry, Key};
use thiserror::Error;
use tokio::time::Instant;

use crate::activity::recent::{KeyRates, MAX_KEY_BYTES};

/// Estimated per-second rates for a key on this node, over the last 30 to 60 seconds.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct HotKey {
    /// The key.
    pub key: Bytes,
    /// True if `key` is truncated to 1,024 bytes. The rates then cover all keys with that prefix.
    pub is_cut: bool,
    /// Client Gets.
    pub gets: f64,
    /// Client Gets that had to wait for the loader, a peer or another caller's fill.
    pub waits: f64,
    /// Loader calls.
    pub loads: f64,
    /// The name of the owner, if it is known.
    pub owner: Option<String>,
    /// The length of the value, if it is known here.
    pub value_bytes: Option<usize>,
}

impl HotKey {
    /// Adds what `explain` knows of the key to its rates.
    pub fn of(
        KeyRates { key, gets, waits, loads }: KeyRates,
        explain: impl FnOnce(&Key) -> Explanation,
    ) -> Self {
        let mut key = Bytes::from(key);
        let is_cut = key.len() > MAX_KEY_BYTES;
        let known = Key::new(key.clone(), MAX_KEY_BYTES).ok().map(|key| explain(&key));
        let owner = known.as_ref().and_then(|known| known.owners.first().cloned());
        let value_bytes = known.and_then(|known| match known.copy {
            Some(entry) => entry.value().map(<[u8]>::len),
            None => known.last_load?.result.ok()?,
        });
        key.truncate(MAX_KEY_BYTES);
        HotKey { key, is_cut, gets, waits, loads, owner, value_bytes }
    }
}

/// What this node knows about one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    /// The names of the owner and the second owner, if they exist.
    pub owners: Vec<String>,
    /// In a read-through group, the names of the nodes that every write of the key reaches.
    pub replicas: Vec<String>,
    /// The entry on this node, fresh or stale.
    pub copy: Option<Entry>,
    /// The metadata of that entry in a read-through group, with its tags.
    pub metadata: Metadata,
    /// True if that entry is in the hot cache.
    pub is_hot: bool,
    /// The last load on this node, unless loads of other keys have displaced its record.
    pub last_load: Option<LastLoad>,
    /// The number of Gets currently waiting for a load or fetch of the key.
    pub waiting: usize,
    /// Why the key is not cached; `None` if this node serves a fresh entry for it.
    pub not_cached: Option<NotCached>,
    /// When the audit last found that the key had changed without a Remove, if that is still on record.
    pub missed_remove: Option<Instant>,
    /// From when a Get on this node makes the audit compare the entry with the source, if that is planned.
    pub next_audit: Option<Instant>,
}

/// A completed load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastLoad {
    /// When it ended.
    pub ended: Instant,
    /// How long the loader took; `None` if it was not called.
    pub duration: Option<Duration>,
    /// The length of the value, `None` for "no such key", or the message of the failure.
    pub result: Result<Option<usize>, Arc<str>>,
    /// When its entry expires, or why it was not cached.
    pub fate: Result<Option<Instant>, NotCached>,
}

/// A loaded value that was not cached because of its size.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OversizeValue {
    /// When its load ended.
    pub at: Instant,
    /// Its key, truncated to 1,024 bytes.
    pub key: Bytes,
    /// Its length.
    pub value_bytes: usize,
    /// The limit that it exceeds.
    pub reason: NotCached,
}

/// A Remove or Flush that this node coordinated, and that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedRemove {
    /// When it failed.
    pub at: Instant,
    /// Its first key; `None` for a Flush, and for a removal by tag or prefix.
    pub key: Option<Key>,
    /// The message of its error.
    pub reason: String,
}

impl FailedRemove {
    /// A failure at this time.
    #[must_use]
    pub fn new(at: Instant, key: Option<Key>, reason: String) -> Self {
        FailedRemove { at, key, reason }
    }
}

/// What the audit of a group has found on this node. Its counters are in [`Stats`](crate::stats::Stats).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditReport {
    /// The percentage of entries that it samples.
    pub percent: u32,
    /// The last keys whose Remove was missed, the newest first.
    pub missed: Vec<MissedRemove>,
}

/// A key whose value has changed at the source without a Remove.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissedRemove {
    /// When the audit found that.
    pub at: Instant,
    /// The key.
    pub key: Bytes,
    /// True if `key` is truncated to 1,024 bytes.
    pub is_cut: bool,
}

impl MissedRemove {
    /// A finding for a key that is not truncated.
    #[must_use]
    pub fn new(at: Instant, key: Bytes) -> Self {
        MissedRemove { at, key, is_cut: false }
    }
}

/// Generates the reasons with their codes and messages.
macro_rules! reasons {
    ($($reason:ident, $code:literal: $message:tt;)*) => {
        /// Why a node has no fresh entry for a key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
        #[non_exhaustive]
        pub enum NotCached {
            $(#[doc = $message] #[error($message)] $reason,)*
        }

        impl NotCached {
            /// A stable, machine-readable name.
            #[must_use]
            pub const fn code(self) -> &'static str {
                match self { $(NotCached::$reason => $code,)* }
            }
        }
    };
}

reasons! {
    NotServing, "not_serving": "the node caches nothing while it is joining or has no read lease";
    Loading, "loading": "it is being loaded or fetched now";
    LoadFailed, "load_failed": "its last load failed, and failures are not cached";
    NoSuchKey, "no_such_key": "the source has no such key; set the group's negativeTtlSeconds to cache that answer";
    TooLarge, "too_large": "its value is over the group's maxValueBytes; raise that";
    NoRoom, "no_room": "its value would take too much of the group's memory; raise maxBytes";
    ZeroTtl, "zero_ttl": "the loader disabled caching: a TTL of 0, or a header such as Cache-Control: no-cache";
    SourceLag, "source_lag": "it was loaded within the group's sourceLagSeconds after a Remove, or after the node's start";
    Overtaken, "overtaken": "its last load may be outdated: a Remove or Set arrived during the load, or a higher source version is known";
    Removed, "removed": "a Remove or Set dropped it after its last load";
    Emptied, "emptied": "the whole group was dropped after its last load: by a Flush, an edit of its loader or lease expiry";
    Expired, "expired": "its TTL has expired, and it has not been loaded again";
    Evicted, "evicted": "it was evicted to make room for other keys; raise the group's maxBytes or maxKeys, or the memory limit";
    NotOwner, "not_owner": "the node does not own it, and keeps hot copies only of keys that are requested repeatedly";
    NotLoaded, "not_loaded": "it was never requested, or its last load is no longer on record";
    NotSet, "not_set": "this is a key-value group, and the key was never Set, or has expired, or was removed or evicted";
    InvalidTags, "invalid_tags": "its tags are over the limits, so it could not be invalidated: at most 1,024 tags of 1 to 255 bytes of UTF-8, and 16 KiB in total";
    NoGetter, "no_getter": "the group has loader: Caller, and no getter has loaded the key recently; a Get without a getter, as over HTTP or Redis, does not load it";
    Private, "private": "the response was for one caller: it had Cache-Control: private or no-store, or Set-Cookie without a lifetime; if all callers may have it, change that header, or set the loader's http.sharing to Always";
}
