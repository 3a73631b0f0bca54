//! The metadata of a Set.

use groupcache_store::metadata::Metadata;

use crate::calls::CallError;

/// The metadata of a value with this content type. An empty one is none.
pub(crate) fn metadata_with(content_type: &[u8]) -> Result<Metadata, CallError> {
    let mut metadata = Metadata::NONE;
    if !content_type.is_empty() {
        metadata.set_content_type(content_type).map_err(|error| CallError::Invalid(error.to_string()))?;
    }
    Ok(metadata)
}
