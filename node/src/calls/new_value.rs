//! The value of a Set, with what is stored next to it.

use std::time::Duration;

use bytes::Bytes;
use groupcache_group::metadata::Metadata;

use crate::calls::CallError;

/// What a Set stores.
#[derive(Clone, Debug, Default)]
pub struct NewValue {
    /// The value.
    pub value: Bytes,
    /// Its content type and tags.
    pub metadata: Metadata,
    /// Its TTL, which the group's TTL caps.
    pub ttl: Option<Duration>,
    /// Its version at the source.
    pub source_version: Option<u64>,
}

impl From<Bytes> for NewValue {
    fn from(value: Bytes) -> Self {
        NewValue { value, ..NewValue::default() }
    }
}

/// The metadata of a value with this content type. An empty one is none.
pub(crate) fn metadata_with(content_type: &[u8]) -> Result<Metadata, CallError> {
    let mut metadata = Metadata::NONE;
    if !content_type.is_empty() {
        metadata.set_content_type(content_type).map_err(|error| CallError::Invalid(error.to_string()))?;
    }
    Ok(metadata)
}
