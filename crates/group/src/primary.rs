//! Calls that leave a large value at its key's primary, in a key-value group.
//!
//! Internal: shared between this project's crates, with no stable API.

use groupcache_cluster::operation::{AddError, Operation};
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::group::{GetError, Group, Update, UpdateError};

pub use groupcache_key_value::program::{Decided, Interpreter, Program};
pub use groupcache_key_value::results::{Applied, Former, Returning, Summary};

/// Like [`Group::get`], but returns only the length and the TTL of the value; `None` for a missing key.
///
/// # Errors
/// See [`GetError`]. A group with a loader is never ready for this.
pub async fn summarize(group: &Group, key: &Key, deadline: Instant) -> Result<Option<Summary>, GetError> {
    group.kind.engine().ok_or(GetError::NotReady)?.summarize(key, deadline).await
}

/// Like [`Group::apply`], for a caller that may not need the former value.
///
/// # Errors
/// See [`UpdateError`].
pub async fn apply(
    group: &Group,
    key: Key,
    operation: Operation,
    metadata: Option<Metadata>,
    returning: Returning,
    deadlines: impl Into<WriteDeadlines>,
) -> Result<Result<Applied, AddError>, UpdateError> {
    Ok(group.for_updates()?.apply(&key, operation, metadata, returning, deadlines.into()).await?)
}

/// Like [`Group::update`]. If the primary is another node and can run `program`, it does that instead of `decide`.
///
/// # Errors
/// See [`UpdateError`].
pub async fn update<T>(
    group: &Group,
    key: Key,
    program: Option<Program>,
    decide: impl FnMut(Option<&Entry>) -> (Update, T),
    deadline: Instant,
) -> Result<Decided<T>, UpdateError> {
    Ok(group.for_updates()?.run(&key, None, program, decide, deadline).await?)
}
