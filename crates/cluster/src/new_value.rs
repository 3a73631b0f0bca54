//! The argument of a Set.

use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Metadata;

/// What a Set stores.
#[derive(Clone, Debug, Default)]
pub struct NewValue {
    /// The value.
    pub value: Bytes,
    /// Its content type and tags.
    pub metadata: Metadata,
    /// Its TTL, which the group's TTL caps.
    pub ttl: Option<Duration>,
    /// Its version at the source. A key-value group ignores it.
    pub source_version: Option<u64>,
}

impl From<Bytes> for NewValue {
    fn from(value: Bytes) -> Self {
        NewValue { value, ..NewValue::default() }
    }
}
