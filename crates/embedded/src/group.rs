//! Groups of typed values: Gets, Sets and Removes.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::{Answer, Origin, Settings};
use groupcache_group::groups::Groups;
use groupcache_group::named::GroupRef;
use groupcache_group::operation::ETag;
use groupcache_group::stats::{Sizes, Stats};
use groupcache_group::value::{Key, Outcome};
use groupcache_member::cluster::MAX_KEYS;
use serde::de::Error as _;
use tokio::time::Instant;

use crate::definition::{Expiring, to_loaded};
use crate::error::Error;
use crate::format::{Format, FormatError, Json};
use crate::group_list::RunningGroups;

/// How long a call may take unless [`Group::with_timeout`] sets another time. A Remove that cannot reach an instance
/// may wait for the staleness bound of 5 s.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The group that holds the bytes.
type Untyped = Arc<groupcache_group::group::Group>;

/// Cached values of one type from one source, in the [`Format`] `F`. Clones are cheap and share the cache.
pub struct Group<T, F = Json> {
    name: Arc<str>,
    running_groups: RunningGroups,
    timeout: Duration,
    values: PhantomData<fn() -> (T, F)>,
}

impl<T, F> Clone for Group<T, F> {
    fn clone(&self) -> Self {
        let (name, running_groups) = (Arc::clone(&self.name), Arc::clone(&self.running_groups));
        Group { name, running_groups, timeout: self.timeout, values: PhantomData }
    }
}

impl<T, F> fmt::Debug for Group<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<T, F> Group<T, F> {
    pub(crate) fn new(settings: &Settings, running_groups: RunningGroups) -> Self {
        let name = Arc::clone(&settings.name);
        Group { name, running_groups, timeout: DEFAULT_TIMEOUT, values: PhantomData }
    }

    /// The same group with another timeout for its calls.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Group { timeout, ..self.clone() }
    }

    /// The name of [`Group::with_timeout`] in earlier releases.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        self.with_timeout(timeout)
    }

    /// Removes a key from the cache of every instance. A Get that starts afterwards reads the source again.
    ///
    /// # Errors
    /// If some instances do not confirm it in time. The error names them.
    pub async fn remove(&self, key: impl AsRef<str>) -> Result<(), Error> {
        let (group, key) = self.group_and_key(key.as_ref())?;
        Ok(group.remove(vec![key], None, self.deadline()).await?)
    }

    /// Removes several keys, with one message to each instance for every 1,024 of them.
    ///
    /// # Errors
    /// As [`Group::remove`]. If one of the keys is invalid, none is removed.
    pub async fn remove_many(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<(), Error> {
        let ((group, keys), deadline) = (self.group_and_keys(keys)?, self.deadline());
        for keys in keys.chunks(MAX_KEYS) {
            group.remove(keys.to_vec(), None, deadline).await?;
        }
        Ok(())
    }

    /// Removes every key of the group from the cache of every instance.
    ///
    /// # Errors
    /// As [`Group::remove`].
    pub async fn clear(&self) -> Result<(), Error> {
        Ok(self.group()?.flush(self.deadline()).await?)
    }

    /// What the group has done in this instance: hits, loads, failures, evictions and more.
    ///
    /// # Errors
    /// If it is not running.
    pub fn stats(&self) -> Result<Stats, Error> {
        Ok(self.group()?.stats())
    }

    /// The entries and bytes that the group holds in this instance.
    ///
    /// # Errors
    /// If it is not running.
    pub fn sizes(&self) -> Result<Sizes, Error> {
        Ok(self.group()?.sizes())
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    pub(crate) fn group_and_key(&self, key: &str) -> Result<(Untyped, Key), Error> {
        let (group, mut keys) = self.group_and_keys([key])?;
        Ok((group, keys.remove(0)))
    }

    fn group_and_keys(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(Untyped, Vec<Key>), Error> {
        let group = self.group()?;
        let limit = group.settings().max_key_bytes;
        let keys = keys.into_iter().map(|key| Key::new(key.as_ref().to_owned(), limit));
        Ok((group, keys.collect::<Result<_, _>>()?))
    }

    fn group(&self) -> Result<Untyped, Error> {
        let wanted = GroupRef { name: &self.name, known_as: 0 };
        let group = self.running_groups.get().and_then(|groups| groups.get(wanted));
        group.ok_or_else(|| Error::NotStarted(self.name.to_string()))
    }
}

impl<T, F: Format<T>> Group<T, F> {
    /// The value of a key; `None` if the source has no such key. If no instance has the value, one of them loads it for
    /// all.
    ///
    /// # Errors
    /// If the source fails, or the timeout is over.
    pub async fn get(&self, key: impl AsRef<str>) -> Result<Option<T>, Error> {
        self.value(self.answer(key.as_ref()).await?)
    }

    /// The same, with the tag by which [`Group::compare_and_set`] names the value.
    ///
    /// # Errors
    /// As [`Group::get`].
    pub async fn get_with_etag(&self, key: impl AsRef<str>) -> Result<Option<(T, ETag)>, Error> {
        let answer = self.answer(key.as_ref()).await?;
        let etag = answer.entry.value().map(ETag::of);
        Ok(self.value(answer)?.zip(etag))
    }

    /// The values of several keys, in their order. Each owner is asked once for all of its keys, and each key has a
    /// result of its own.
    ///
    /// # Errors
    /// If the group is not running, or a key is invalid.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Vec<Result<Option<T>, Error>>, Error> {
        let ((group, keys), deadline) = (self.group_and_keys(keys)?, self.deadline());
        let mut answers = Vec::with_capacity(keys.len());
        // A call may answer only its first keys.
        while answers.len() < keys.len() {
            let rest = &keys[answers.len()..keys.len().min(answers.len() + MAX_KEYS)];
            answers.extend(group.get_many(rest, Origin::Client, deadline, usize::MAX).await);
        }
        Ok(answers.into_iter().map(|answer| self.value(answer?)).collect())
    }

    async fn answer(&self, key: &str) -> Result<Answer, Error> {
        let cached = |groups: &Arc<Groups>| groups.cached(&self.name, key.as_bytes(), Origin::Client);
        if let Some(answer) = self.running_groups.get().and_then(cached) {
            return Ok(answer);
        }
        let (group, key) = self.group_and_key(key)?;
        Ok(group.get_uncached(key, Origin::Client, self.deadline()).await?)
    }

    /// The value of a key of a group without a loader. If it is missing, `fill` computes it. Of all instances that ask
    /// for it at the same time one calls `fill`, and the others wait for the result.
    ///
    /// # Errors
    /// As [`Group::get`]. An error of `fill` is returned to this caller only; the next caller that waits calls its own
    /// `fill`.
    pub async fn get_or_fill<R, E>(
        &self,
        key: impl AsRef<str>,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<T>, Error>
    where
        R: Future<Output = Result<Option<T>, E>>,
        E: fmt::Display,
    {
        self.get_or_fill_expiring(key, || async { Ok::<_, E>(fill().await?.map(Expiring::from)) }).await
    }

    /// The same, but `fill` also says how long its value may be used.
    ///
    /// # Errors
    /// As [`Group::get_or_fill`].
    pub async fn get_or_fill_expiring<R, E>(
        &self,
        key: impl AsRef<str>,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<T>, Error>
    where
        R: Future<Output = Result<Option<Expiring<T>>, E>>,
        E: fmt::Display,
    {
        let (group, key) = self.group_and_key(key.as_ref())?;
        let fill = || async { to_loaded::<T, F>(&self.name, fill().await) };
        self.value(group.get_or_fill(key, fill, self.deadline()).await?)
    }

    /// Stores a value, and removes the former one from every instance. It does not change the source: once the value is
    /// evicted, a Get reads the source again.
    ///
    /// # Errors
    /// As [`Group::remove`], or if the value is too large.
    pub async fn set(&self, key: impl AsRef<str>, value: &T) -> Result<(), Error> {
        let value = self.encode(value)?;
        self.store_bytes(key.as_ref(), value, None).await
    }

    /// The same for a value that may be used for `ttl`, or for the group's ttl if that is shorter.
    ///
    /// # Errors
    /// As [`Group::set`].
    pub async fn set_expiring(&self, key: impl AsRef<str>, value: &T, ttl: Duration) -> Result<(), Error> {
        let value = self.encode(value)?;
        self.store_bytes(key.as_ref(), value, Some(ttl)).await
    }

    async fn store_bytes(&self, key: &str, value: Bytes, ttl: Option<Duration>) -> Result<(), Error> {
        let (group, key) = self.group_and_key(key)?;
        Ok(group.set(key, value, ttl, None, self.deadline()).await?)
    }

    fn value(&self, answer: Answer) -> Result<Option<T>, Error> {
        match answer.entry.outcome {
            Outcome::NotFound => Ok(None),
            Outcome::Value(bytes) => self.decode(bytes).map(Some),
        }
    }

    pub(crate) fn encode(&self, value: &T) -> Result<Bytes, Error> {
        F::encode(value).map_err(|cause| self.value_error(cause))
    }

    pub(crate) fn decode(&self, bytes: Bytes) -> Result<T, Error> {
        F::decode(bytes).map_err(|cause| self.value_error(cause))
    }

    fn value_error(&self, cause: FormatError) -> Error {
        let cause = cause.downcast().map_or_else(serde_json::Error::custom, |json| *json);
        Error::Value { group: self.name.to_string(), cause }
    }
}
