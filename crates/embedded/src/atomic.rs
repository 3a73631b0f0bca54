//! Atomic operations on typed values.

use std::time::Duration;

use groupcache_cluster::operation::{Action, Condition, ETag, Expiry, Operation};
use groupcache_key_value::results::{Applied, Former, Returning};

use crate::error::{Error, UpdateError};
use crate::format::{Format, Json};
use crate::group::Group;

/// # Atomic operations
///
/// These methods read and write a key atomically: no other write to the key, from any instance, can happen in between.
/// They require a key-value group.
///
/// A `ttl` argument is capped at the group's TTL, and `None` uses the group's TTL. All methods fail with an
/// [`UpdateError`].
impl<T, F: Format<T>> Group<T, F> {
    /// Stores a value only if the key does not exist. Returns whether it was stored.
    pub async fn set_if_missing(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let operation = self.store(value, ttl)?.only_if([Condition::Missing]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value only if the key exists. Returns whether it was stored.
    pub async fn set_if_present(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let operation = self.store(value, ttl)?.only_if([Condition::Present]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value only if the current value's ETag matches `etag` (compare-and-swap).
    ///
    /// Read the ETag with [`Group::get_with_etag`]. Returns `false` if it differs or the key does not exist.
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<str>,
        etag: ETag,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let operation = self.store(value, ttl)?.only_if([Condition::OneOf(vec![etag])]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Removes a key only if its value's ETag matches `etag`. Returns `false` if the ETag differs or the key does not
    /// exist.
    pub async fn compare_and_remove(&self, key: impl AsRef<str>, etag: ETag) -> Result<bool, UpdateError> {
        let operation = Action::Remove.only_if([Condition::OneOf(vec![etag])]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value and returns the previous one, if any.
    pub async fn swap(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<Option<T>, UpdateError> {
        let action = self.store(value, ttl)?;
        self.replace(key.as_ref(), action).await
    }

    /// Removes a key and returns its value, if any. Among concurrent callers, only one receives the value.
    pub async fn take(&self, key: impl AsRef<str>) -> Result<Option<T>, UpdateError> {
        self.replace(key.as_ref(), Action::Remove).await
    }

    /// Resets the TTL of a key. `None` uses the group's TTL, and zero removes the key. Returns `false` if the key does
    /// not exist.
    pub async fn expire(&self, key: impl AsRef<str>, ttl: Option<Duration>) -> Result<bool, UpdateError> {
        Ok(self.apply(key.as_ref(), Action::Expire(ttl).into()).await?.former.is_some())
    }

    fn store(&self, value: &T, ttl: Option<Duration>) -> Result<Action, Error> {
        Ok(Action::Store(self.encode(value)?, Expiry::After(ttl)))
    }

    async fn replace(&self, key: &str, action: Action) -> Result<Option<T>, UpdateError> {
        let former =
            self.run(key, action.into(), Returning::Value).await?.former.and_then(Former::into_value);
        former
            .map(|bytes| self.decode(bytes))
            .transpose()
            .map_err(|error| UpdateError::Former(Box::new(error)))
    }

    async fn apply(&self, key: &str, operation: Operation) -> Result<Applied, UpdateError> {
        self.run(key, operation, Returning::ETag).await
    }

    async fn run(
        &self,
        key: &str,
        operation: Operation,
        returning: Returning,
    ) -> Result<Applied, UpdateError> {
        let (group, key) = self.group_and_key(key)?;
        Ok(group.for_updates()?.apply(&key, operation, None, returning, self.deadline().into()).await??)
    }
}

impl Group<i64, Json> {
    /// Atomically adds `amount` to a counter and returns the new value.
    ///
    /// A missing key starts at 0 and is given `ttl`; an existing key keeps its expiry.
    ///
    /// # Errors
    /// Returns [`UpdateError::Add`] if the value is not a 64-bit integer or the sum would overflow. See [`UpdateError`]
    /// for other failures.
    pub async fn add(
        &self,
        key: impl AsRef<str>,
        amount: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, UpdateError> {
        let effect = self.apply(key.as_ref(), Action::Add { amount, ttl }.into()).await?;
        Ok(effect.sum.unwrap_or_default())
    }
}
