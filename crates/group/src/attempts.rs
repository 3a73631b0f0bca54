//! Writes from a remote client, whose attempts may expire.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::time::Duration;

use bytes::Bytes;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;

use crate::group::{Group, RemoveError, SetError};

pub use groupcache_cluster::rules::version_of_late_purge;
pub use groupcache_cluster::write_deadlines::WriteDeadlines;
pub use groupcache_key_value::results::Removed;

/// Like [`Group::set_with_metadata`].
///
/// # Errors
/// See [`SetError`].
pub fn set(
    group: &Group,
    key: Key,
    value: Bytes,
    metadata: Metadata,
    ttl: Option<Duration>,
    source_version: Option<u64>,
    deadlines: WriteDeadlines,
) -> impl Future<Output = Result<(), SetError>> {
    group.kind.set(key, value, metadata, ttl, source_version, deadlines)
}

/// Like [`Group::remove`].
///
/// # Errors
/// See [`RemoveError`].
pub fn remove(
    group: &Group,
    keys: Vec<Key>,
    source_version: Option<u64>,
    deadlines: WriteDeadlines,
) -> impl Future<Output = Result<Removed, RemoveError>> {
    group.kind.remove(keys, source_version, deadlines)
}

/// Like [`Group::flush`]. With a `source_version`, the keys keep the versions that earlier Removes have stated.
///
/// # Errors
/// See [`RemoveError`].
pub async fn flush(
    group: &Group,
    source_version: Option<u64>,
    deadlines: WriteDeadlines,
) -> Result<(), RemoveError> {
    group.kind.flush(source_version, deadlines).await
}
