//! [`Group`], the typed handle for reading, writing and invalidating keys.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin};
use groupcache_cluster::named::GroupRef;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::ETag;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::stats::{Sizes, Stats};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use serde::de::Error as _;
use tokio::time::{Instant, timeout_at};

use crate::definition::{Definition, Expiring, to_loaded};
use crate::error::{Error, MatchingError};
use crate::format::{Format, FormatError, Json};
use crate::group_list::RunningGroups;
use crate::reloads::Reloads;

/// The default timeout for operations. It allows for a Remove that waits out the staleness bound (5 s) because an
/// instance is unreachable.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The underlying group, which stores encoded values.
type Untyped = Arc<groupcache_group::group::Group>;

/// A handle to a group: a named keyspace with values of type `T`, stored in the [`Format`] `F`.
///
/// Create one with [`Cache::group`](crate::Cache::group) or [`Cache::add_group`](crate::Cache::add_group). Cloning is
/// cheap, and clones share the same cached data. Operations time out after 10 seconds by default; see
/// [`Group::with_timeout`].
pub struct Group<T, F = Json> {
    name: Arc<str>,
    running_groups: RunningGroups,
    /// `None` in a key-value group.
    reloads: Option<Arc<Reloads>>,
    timeout: Duration,
    values: PhantomData<fn() -> (T, F)>,
}

impl<T, F> Clone for Group<T, F> {
    fn clone(&self) -> Self {
        let name = Arc::clone(&self.name);
        let running_groups = Arc::clone(&self.running_groups);
        Group {
            name,
            running_groups,
            reloads: self.reloads.clone(),
            timeout: self.timeout,
            values: PhantomData,
        }
    }
}

impl<T, F> fmt::Debug for Group<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<T, F> Group<T, F> {
    pub(crate) fn new(definition: &Definition<T, F>, running_groups: RunningGroups) -> Self {
        let Definition { settings, loading, .. } = definition;
        let reloads = loading.loader().map(|loader| Arc::new(Reloads::new(Arc::clone(loader))));
        let name = Arc::clone(&settings.name);
        Group { name, running_groups, reloads, timeout: DEFAULT_TIMEOUT, values: PhantomData }
    }

    /// Returns a handle to the same group whose operations use `timeout`.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Group { timeout, ..self.clone() }
    }

    /// Invalidates a key on every instance.
    ///
    /// Once this returns `Ok`, no instance serves the old value. Update the data source first, or a concurrent Get may
    /// load the old value again.
    ///
    /// # Errors
    /// Returns [`Error::Remove`] if some instances do not acknowledge in time. The error lists them.
    pub async fn remove(&self, key: impl AsRef<str>) -> Result<(), Error> {
        let (group, key) = self.group_and_key(key.as_ref())?;
        group.remove(vec![key], None, self.deadline()).await?;
        Ok(())
    }

    /// Invalidates several keys on every instance, in batches of 1,024.
    ///
    /// # Errors
    /// Same as [`Group::remove`]. If any key is invalid, no key is removed.
    pub async fn remove_many(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<(), Error> {
        let (group, keys) = self.group_and_keys(keys)?;
        let deadline = self.deadline();
        for keys in keys.chunks(MAX_KEYS) {
            group.remove(keys.to_vec(), None, deadline).await?;
        }
        Ok(())
    }

    /// Invalidates the entries that have any of up to 1,024 tags, with the guarantee of [`Group::remove`]. Tags come
    /// from a [tagged loader](crate::Definition::with_tagged_loader) or [`Group::set_tagged`].
    ///
    /// # Errors
    /// Returns [`MatchingError::Remove`] if some instances do not acknowledge in time, for an invalid tag, and in a
    /// key-value group.
    pub async fn remove_tags(
        &self,
        tags: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), MatchingError> {
        self.remove_matching(tags.into_iter().map(Into::into).collect(), Vec::new()).await
    }

    /// Invalidates the entries whose keys start with `prefix`, with the guarantee of [`Group::remove`].
    ///
    /// # Errors
    /// Same as [`Group::remove_tags`]. The prefix must not be empty.
    pub async fn remove_prefix(&self, prefix: impl Into<String>) -> Result<(), MatchingError> {
        self.remove_matching(Vec::new(), vec![prefix.into().into()]).await
    }

    async fn remove_matching(&self, tags: Vec<String>, prefixes: Vec<Bytes>) -> Result<(), MatchingError> {
        let selector = Selector::new(tags, prefixes).map_err(RemoveMatchingError::from)?;
        Ok(self.group()?.remove_matching(selector, self.deadline()).await?)
    }

    /// Invalidates every key of the group on every instance.
    ///
    /// # Errors
    /// Same as [`Group::remove`].
    pub async fn clear(&self) -> Result<(), Error> {
        Ok(self.group()?.flush(None, self.deadline()).await?)
    }

    /// Returns the group's counters on this instance, such as hits, loads, errors and evictions.
    ///
    /// # Errors
    /// Returns [`Error::NotStarted`] if the group is not running.
    pub fn stats(&self) -> Result<Stats, Error> {
        Ok(self.group()?.stats())
    }

    /// Returns the number of entries and bytes that the group holds on this instance.
    ///
    /// # Errors
    /// Returns [`Error::NotStarted`] if the group is not running.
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
    /// Returns the value of a key, or `None` if the key does not exist.
    ///
    /// On a cache miss in a read-through group, the key's owner calls the loader. Concurrent Gets for the same key
    /// share one load across all instances.
    ///
    /// # Errors
    /// Returns [`Error::Get`] if the loader fails or the call times out. Also fails if the group is not running, the
    /// key is invalid or the value cannot be decoded.
    pub async fn get(&self, key: impl AsRef<str>) -> Result<Option<T>, Error> {
        self.read(key.as_ref(), |value, _| value).await
    }

    /// Like [`Group::get`], but also returns the value's ETag, for use with [`Group::compare_and_set`].
    ///
    /// # Errors
    /// Same as [`Group::get`].
    pub async fn get_with_etag(&self, key: impl AsRef<str>) -> Result<Option<(T, ETag)>, Error> {
        self.read(key.as_ref(), |value, bytes| (value, ETag::of(bytes))).await
    }

    /// Returns the values of several keys, with one result per key in the order of `keys`. Requests are batched by
    /// owner.
    ///
    /// # Errors
    /// The outer `Result` is an error if the group is not running or a key is invalid. Other errors are in the inner
    /// results.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Vec<Result<Option<T>, Error>>, Error> {
        let (group, keys) = self.group_and_keys(keys)?;
        let deadline = self.deadline();
        let mut answers = Vec::with_capacity(keys.len());
        // A call may return results for only a prefix of its keys.
        while answers.len() < keys.len() {
            let rest = &keys[answers.len()..keys.len().min(answers.len() + MAX_KEYS)];
            answers.extend(group.get_many(rest, Origin::Client, deadline, usize::MAX).await);
        }
        // Decoded values are not kept while others load, because they need not be `Send`.
        let fitting = |answer: &Result<Answer, GetFailure>| match answer {
            Ok(answer) => self.value_if_fitting(answer),
            Err(error) => Some(Err(error.clone().into())),
        };
        if let Some(values) = answers.iter().map(fitting).collect() {
            return Ok(values);
        }
        let refitted = keys.into_iter().zip(answers).map(|(key, answer)| async move {
            let answer = answer?;
            if self.value_if_fitting(&answer).is_some() {
                return Ok(answer);
            }
            self.reload(key, answer, deadline).await
        });
        Ok(join_all(refitted).await.into_iter().map(|answer| self.value(&answer?)).collect())
    }

    async fn read<R>(&self, key: &str, finish: impl Fn(T, &[u8]) -> R) -> Result<Option<R>, Error> {
        let finish = move |value: Option<T>, answer: &Answer| Some(finish(value?, answer.entry.value()?));
        let answer = self.answer(key).await?;
        if let Some(value) = self.value_if_fitting(&answer) {
            return Ok(finish(value?, &answer));
        }
        let (_, key) = self.group_and_key(key)?;
        let answer = Box::pin(self.reload(key, answer, self.deadline())).await?;
        Ok(finish(self.value(&answer)?, &answer))
    }

    /// `None` if the value does not fit this build's type, and can be loaded again.
    fn value_if_fitting(&self, answer: &Answer) -> Option<Result<Option<T>, Error>> {
        match &answer.entry.outcome {
            Outcome::Value(bytes) if self.reloads.is_some() => {
                F::decode_complete(bytes.clone()).ok().map(|value| Ok(Some(value)))
            }
            _ => Some(self.value(answer)),
        }
    }

    async fn reload(&self, key: Key, mut answer: Answer, deadline: Instant) -> Result<Answer, Error> {
        if let Some(reloads) = &self.reloads {
            let loading = reloads.load(self.group()?, key, answer.entry.loaded.elapsed());
            answer.entry.outcome =
                timeout_at(deadline, loading).await.map_err(|_| GetError::DeadlineExceeded)??;
        }
        Ok(answer)
    }

    async fn answer(&self, key: &str) -> Result<Answer, Error> {
        if let Some(groups) = self.running_groups.get()
            && let Some(answer) = groups.cached(&self.name, key.as_bytes(), Origin::Client)
        {
            return Ok(answer);
        }
        let (group, key) = self.group_and_key(key)?;
        Ok(group.get_uncached(key, Origin::Client, self.deadline()).await?)
    }

    /// Returns the value of a key in a key-value group, computing it with `fill` and storing it if it is missing.
    ///
    /// This is the cache-aside pattern, with protection against cache stampedes: one caller across all instances
    /// acquires the key's fill lock and runs `fill`, while the others wait for its result.
    ///
    /// # Errors
    /// Same as [`Group::get`]. If `fill` fails, only this caller receives the error, and the next waiting caller runs
    /// its own `fill`.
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

    /// Like [`Group::get_or_fill`], but `fill` also returns a TTL for the value.
    ///
    /// # Errors
    /// Same as [`Group::get_or_fill`].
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
        let answer = match group.key_value() {
            Some(group) => group.get_or_fill(&key, fill, self.deadline()).await?,
            None => group.get(key, Origin::Client, self.deadline()).await?,
        };
        self.value(&answer)
    }

    /// Stores a value and invalidates the old one on every instance.
    ///
    /// The cache does not write through to the data source. In a read-through group, the key is loaded again once the
    /// value is evicted.
    ///
    /// # Errors
    /// Returns [`Error::Set`] if the value is too large or some instances do not acknowledge in time.
    pub async fn set(&self, key: impl AsRef<str>, value: &T) -> Result<(), Error> {
        let value = self.encode(value)?;
        self.store_bytes(key.as_ref(), value, None).await
    }

    /// Like [`Group::set`], but the value expires after `ttl` or the group's TTL, whichever is shorter.
    ///
    /// # Errors
    /// Same as [`Group::set`].
    pub async fn set_expiring(&self, key: impl AsRef<str>, value: &T, ttl: Duration) -> Result<(), Error> {
        let value = self.encode(value)?;
        self.store_bytes(key.as_ref(), value, Some(ttl)).await
    }

    /// Like [`Group::set`], but gives the value tags for [`Group::remove_tags`], and a TTL unless that is `None`.
    ///
    /// # Errors
    /// Same as [`Group::set`]. It also fails for tags over the limits, and in a key-value group.
    pub async fn set_tagged(
        &self,
        key: impl AsRef<str>,
        value: &T,
        tags: impl IntoIterator<Item = impl Into<String>>,
        ttl: Option<Duration>,
    ) -> Result<(), MatchingError> {
        let (group, key) = self.group_and_key(key.as_ref())?;
        let value = self.encode(value)?;
        if group.is_key_value() {
            return Err(RemoveMatchingError::KeyValueGroup(Arc::clone(&self.name)).into());
        }
        let mut metadata = Metadata::NONE;
        metadata.set_tags(tags.into_iter().map(Into::<String>::into))?;
        Ok(group
            .set(key, NewValue { value, metadata, ttl, source_version: None }, self.deadline())
            .await
            .map_err(Error::Set)?)
    }

    async fn store_bytes(&self, key: &str, value: Bytes, ttl: Option<Duration>) -> Result<(), Error> {
        let (group, key) = self.group_and_key(key)?;
        Ok(group.set(key, NewValue { ttl, ..value.into() }, self.deadline()).await?)
    }

    fn value(&self, answer: &Answer) -> Result<Option<T>, Error> {
        match &answer.entry.outcome {
            Outcome::NotFound => Ok(None),
            Outcome::Value(bytes) => self.decode(bytes.clone()).map(Some),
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
