//! Atomic operations on typed values.

use std::time::Duration;

use groupcache_group::group::Expiry;
use groupcache_group::operation::{Action, Condition, ETag, Effect, Operation};
use groupcache_group::value::Entry;

use crate::error::{Error, UpdateError};
use crate::format::{Format, Json};
use crate::group::Group;

/// Atomic operations: no other change of the key, in any instance, comes between the look at its value and the change.
/// They need a group without a loader. A `ttl` can shorten that of the group. All fail with an [`UpdateError`].
impl<T, F: Format<T>> Group<T, F> {
    /// Stores a value if the key has none. Returns false if it has one.
    pub async fn set_if_missing(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let operation = self.store(value, ttl)?.only_if([Condition::Missing]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value if the key has one. Returns false if it has none.
    pub async fn set_if_present(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let operation = self.store(value, ttl)?.only_if([Condition::Present]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value if the present one has this tag, which [`Group::get_with_etag`] returns. Returns false if it has
    /// another one, or the key is missing.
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

    /// Removes a key if its value has this tag. Returns false if it has another one, or the key is missing.
    pub async fn compare_and_remove(&self, key: impl AsRef<str>, etag: ETag) -> Result<bool, UpdateError> {
        let operation = Action::Remove.only_if([Condition::OneOf(vec![etag])]);
        Ok(self.apply(key.as_ref(), operation).await?.conditions_hold)
    }

    /// Stores a value, and returns the former one.
    pub async fn swap(
        &self,
        key: impl AsRef<str>,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<Option<T>, UpdateError> {
        let action = self.store(value, ttl)?;
        self.replace(key.as_ref(), action).await
    }

    /// Removes a key, and returns its value. Of several callers only one gets it.
    pub async fn take(&self, key: impl AsRef<str>) -> Result<Option<T>, UpdateError> {
        self.replace(key.as_ref(), Action::Remove).await
    }

    /// Gives a value a new ttl; `None`: that of the group. Zero removes the key. Returns false if the key is missing.
    pub async fn expire(&self, key: impl AsRef<str>, ttl: Option<Duration>) -> Result<bool, UpdateError> {
        Ok(self.apply(key.as_ref(), Action::Expire(ttl).into()).await?.former.is_some())
    }

    fn store(&self, value: &T, ttl: Option<Duration>) -> Result<Action, Error> {
        Ok(Action::Store(self.encode(value)?, Expiry::After(ttl)))
    }

    async fn replace(&self, key: &str, action: Action) -> Result<Option<T>, UpdateError> {
        let former = self.apply(key, action.into()).await?.former;
        former
            .map(|bytes| self.decode(bytes))
            .transpose()
            .map_err(|error| UpdateError::Former(Box::new(error)))
    }

    async fn apply(&self, key: &str, operation: Operation) -> Result<Effect, UpdateError> {
        let (group, key) = self.group_and_key(key)?;
        let decide = |present: Option<&Entry>| operation.decide(present);
        Ok(group.update(key, decide, self.deadline()).await??)
    }
}

impl Group<i64, Json> {
    /// Adds to a number atomically, and returns the sum. A missing key counts as 0 and gets the `ttl`; a present one
    /// keeps its expiry.
    ///
    /// # Errors
    /// See [`UpdateError`].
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
