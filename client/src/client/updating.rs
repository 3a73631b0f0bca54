//! Atomic operations for key-value groups. They are never retried once a node may have processed them.

use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{Condition, NoArguments, UpdateRequest, UpdateResponse};
use groupcache_proto::reason::Reason;
use groupcache_ring::etag::ETag;
use thiserror::Error;
use tonic::Code;

use crate::answer::invalid_answer;
use crate::client::write_request::WriteRequest;
use crate::client::writing::{self, WriteError};
use crate::client::{Client, millis};
use crate::error::{Failure, GetError, reason};

/// An error from an atomic operation.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UpdateError {
    /// The outcome is unknown: the response was lost or a node did not acknowledge the write. The operation was applied
    /// at most once. Read the key before retrying.
    #[error("outcome unknown: the operation may have been applied: {0}")]
    Unclear(String),
    /// [`Client::add`] had no effect because the value is not a 64-bit integer or the sum would overflow.
    #[error("{0}")]
    NotANumber(String),
    /// The operation was rejected and had no effect. A read-through group rejects all atomic operations with
    /// [`GetError::InvalidArgument`].
    #[error(transparent)]
    Refused(#[from] GetError),
}

impl UpdateError {
    /// True if the operation changed nothing, because the group is full and has `eviction: Forbidden`.
    #[must_use]
    pub fn is_group_full(&self) -> bool {
        matches!(self, UpdateError::Refused(GetError::Failed { code: Code::ResourceExhausted, .. }))
    }
}

impl From<WriteError> for UpdateError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::OutcomeUnknown(Failure::Status(status))
                if reason(&status) == Some(Reason::Partial) =>
            {
                UpdateError::Unclear(status.message().to_owned())
            }
            WriteError::OutcomeUnknown(failure) => UpdateError::Unclear(GetError::from(failure).to_string()),
            WriteError::NotApplied(Failure::Status(status))
                if reason(&status) == Some(Reason::NotANumber) =>
            {
                UpdateError::NotANumber(status.message().to_owned())
            }
            WriteError::NotApplied(failure) => UpdateError::Refused(failure.into()),
        }
    }
}

fn request(action: Action, ttl: Option<Duration>) -> UpdateRequest {
    UpdateRequest { action: Some(action), ttl_ms: ttl.map(millis), ..UpdateRequest::default() }
}

fn only_if(condition: Condition, request: UpdateRequest) -> UpdateRequest {
    UpdateRequest { condition: condition.into(), ..request }
}

fn only_if_tag(etag: ETag, request: UpdateRequest) -> UpdateRequest {
    UpdateRequest { etag: etag.to_string(), ..only_if(Condition::Etag, request) }
}

/// # Atomic operations
///
/// These methods read and write a key atomically: no other write to the key can happen in between. They require a
/// key-value group and, if the cluster uses tokens, permission for both Get and Set.
///
/// A `ttl` argument is capped at the group's TTL, and `None` uses the group's TTL. All methods fail with an
/// [`UpdateError`].
impl Client {
    /// Stores a value only if the key does not exist. Returns whether it was stored.
    pub async fn set_if_missing(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if(Condition::Missing, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value only if the key exists. Returns whether it was stored.
    pub async fn set_if_present(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if(Condition::Present, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value only if the current value's ETag matches `etag` (compare-and-swap).
    ///
    /// Returns `false` if the ETag differs or the key does not exist. The key is dropped from the near cache either
    /// way, so the next Get reads it from a node.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: groupcache_client::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(cart) = client.get("carts", "ada").await? {
    ///     let longer = [&cart.bytes[..], b",tea"].concat();
    ///     if client.compare_and_set("carts", "ada", cart.etag(), longer, None).await? {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn compare_and_set(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        etag: ETag,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if_tag(etag, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Removes a key only if its value's ETag matches `etag`. Returns `false` if the ETag differs or the key does not
    /// exist.
    pub async fn compare_and_remove(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        etag: ETag,
    ) -> Result<bool, UpdateError> {
        let request = only_if_tag(etag, request(Action::Remove(NoArguments {}), None));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value and returns the previous one, if any.
    pub async fn swap(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<Option<Bytes>, UpdateError> {
        let request = UpdateRequest { former_value_wanted: true, ..request(Action::Set(value.into()), ttl) };
        Ok(self.update(group, key.into(), request).await?.former_value)
    }

    /// Removes a key and returns its value, if any. Among concurrent callers, only one receives the value.
    pub async fn take(&self, group: &str, key: impl Into<Bytes>) -> Result<Option<Bytes>, UpdateError> {
        let request =
            UpdateRequest { former_value_wanted: true, ..request(Action::Remove(NoArguments {}), None) };
        Ok(self.update(group, key.into(), request).await?.former_value)
    }

    /// Adds `amount` to a counter and returns the new value.
    ///
    /// The value is stored as a decimal 64-bit integer. A missing key starts at 0 and is given `ttl`; an existing key
    /// keeps its expiry.
    pub async fn add(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        amount: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, UpdateError> {
        let response = self.update(group, key.into(), request(Action::Add(amount), ttl)).await?;
        response.sum.ok_or_else(|| UpdateError::Unclear(invalid_answer("missing sum").to_string()))
    }

    /// Resets the TTL of a key. `None` uses the group's TTL, and zero removes the key. Returns `false` if the key does
    /// not exist.
    pub async fn expire(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let response = self.update(group, key.into(), request(Action::Expire(NoArguments {}), ttl)).await?;
        Ok(response.former_etag.is_some())
    }

    async fn update(
        &self,
        group: &str,
        key: Bytes,
        request: UpdateRequest,
    ) -> Result<UpdateResponse, UpdateError> {
        // Invalidate even if nothing is written: a failed condition suggests that the near cache is stale.
        let _write = self.inner.near.as_ref().map(|near| near.start_write(std::slice::from_ref(&key)));
        let request = UpdateRequest { group: group.to_owned(), key, ..request };
        let response = writing::write(self, WriteRequest::Update(request)).await?;
        Ok(response.update.unwrap_or_default())
    }
}
