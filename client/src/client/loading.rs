//! Reads that load missing keys with the application's own function.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::time::Instant;
use tonic::Code;

use crate::answer::{Lookup, Value};
use crate::client::{Client, undecodable};
use crate::error::{GetError, LookupError};
use crate::getter::{Getter, Loaded, Start};

impl Client {
    /// Returns the value of a key, or `None` if it does not exist. On a miss in a group with `loader: Caller`, one
    /// caller in the whole cluster runs its `getter`, and all callers share the result or the error.
    ///
    /// * **The getter must read its source when it is called.** If it returns something that it captured earlier, it
    ///   can bring back a removed value.
    /// * It runs in its own task, and is dropped at the group's load timeout. If this call is dropped or times out,
    ///   the getter continues and its value is cached, but another waiting caller also runs its own.
    /// * It may read the cache itself. To do that from another task, see [`with_depth`](Client::with_depth).
    /// * It may outlive this call, to refresh a stale value that the call has returned. It may run again if a node
    ///   fails.
    ///
    /// A group with another loader uses that one, and ignores the getter.
    ///
    /// ```no_run
    /// # use groupcache_client::{client::{Client, Loaded}, error::GetError};
    /// # async fn render(_: &[u8]) -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn example(client: Client) -> Result<(), GetError> {
    /// let page = client.get_or_load("pages", "/about", |path| async move { render(&path).await.map(Loaded::value) });
    /// println!("{:?}", page.await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`GetError`]. A getter's error or panic is [`GetError::Failed`] for all callers, and is not cached. The
    /// token must allow Set.
    pub async fn get_or_load<F, R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        getter: F,
    ) -> Result<Option<Value>, GetError>
    where
        F: Fn(Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Loaded, E>> + Send + 'static,
        E: Display + 'static,
    {
        let key = key.into();
        let lookup = match self.lookup_near(group, &key) {
            Some(copy) => copy,
            None => self.read_or_load(group, &key, &self.single_getter(getter, Start::InTask)).await?,
        };
        Ok(lookup.answer.into_value())
    }

    /// Like [`get_or_load`](Client::get_or_load), with the result of [`lookup`](Client::lookup).
    ///
    /// Only the getter's future runs in its own task. The function is called as soon as a node asks for the load, so
    /// that it can pass the work to the caller's thread, and it must not block.
    ///
    /// # Errors
    /// See [`LookupError`] and [`Client::get_or_load`].
    pub async fn lookup_or_load<F, R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        getter: F,
    ) -> Result<Lookup, LookupError>
    where
        F: Fn(Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Loaded, E>> + Send + 'static,
        E: Display + 'static,
    {
        let key = key.into();
        match self.lookup_near(group, &key) {
            Some(copy) => Ok(copy),
            None => self.read_or_load(group, &key, &self.single_getter(getter, Start::AtOnce)).await,
        }
    }

    /// Like [`get_or_load`](Client::get_or_load), but decodes the value. One that `decode` rejects, for example because
    /// another build of the application has cached it, is [reloaded](Client::reload).
    ///
    /// # Errors
    /// Same as [`Client::get_or_load`]. If the getter's own value cannot be decoded, the code is `DataLoss`.
    pub async fn get_or_load_decoded<F, R, E, T, D>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        getter: F,
        decode: impl Fn(&[u8]) -> Result<T, D>,
    ) -> Result<Option<T>, GetError>
    where
        F: Fn(Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Loaded, E>> + Send + 'static,
        E: Display + 'static,
        D: Display,
    {
        let key = key.into();
        let copy = self.lookup_near(group, &key);
        if let Some(copy) = &copy
            && let Ok(value) = copy.bytes.as_deref().map(&decode).transpose()
        {
            return Ok(value);
        }
        let getter = self.single_getter(getter, Start::InTask);
        let cached = match copy {
            Some(copy) => copy,
            None => self.read_or_load(group, &key, &getter).await?,
        };
        if let Ok(value) = cached.bytes.as_deref().map(&decode).transpose() {
            return Ok(value);
        }
        let loaded = self.load_directly(group, key.clone(), &getter).await?;
        let value = loaded.bytes.as_deref().map(&decode).transpose().map_err(|error| GetError::Failed {
            code: Code::DataLoss,
            message: format!("cannot decode the getter's value: {error:#}"),
        })?;
        undecodable::remove(self, group, key, cached.age);
        Ok(value)
    }

    /// Loads a key directly, because its cached value, of the given `age`, cannot be decoded. Concurrent calls share
    /// loads as with [`load_when_unreachable`](crate::config::Builder::load_when_unreachable).
    ///
    /// If the cached value is at least 10 s old, it is then removed in the background. So two builds that cannot read
    /// each other's values replace a key only that often.
    ///
    /// # Errors
    /// Fails if the getter fails or exceeds the deadline.
    pub async fn reload<F, R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        age: Duration,
        getter: F,
    ) -> Result<Lookup, LookupError>
    where
        F: Fn(Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Loaded, E>> + Send + 'static,
        E: Display + 'static,
    {
        let key = key.into();
        let loaded =
            self.load_directly(group, key.clone(), &self.single_getter(getter, Start::AtOnce)).await?;
        undecodable::remove(self, group, key, age);
        Ok(loaded)
    }

    /// Like [`get_or_load`](Client::get_or_load) for up to 1,024 keys, with one result per key in the order of `keys`.
    ///
    /// The getter receives the keys that this caller is to load, usually in one call per owner. It returns one result
    /// for each, in the same order, or an error for all of them.
    ///
    /// # Errors
    /// The outer `Result` is an error if the entire call failed. Errors for individual keys are in the inner results.
    pub async fn get_or_load_many<F, R, E>(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        getter: F,
    ) -> Result<Vec<Result<Option<Value>, GetError>>, GetError>
    where
        F: Fn(Vec<Bytes>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Vec<Result<Loaded, E>>, E>> + Send + 'static,
        E: Display + 'static,
    {
        let getter = Getter::new(getter, Start::InTask, self.depth(), self.inner.counters.clone());
        let lookups = self.read_or_load_many(group, keys, getter).await?;
        Ok(lookups.into_iter().map(|lookup| Ok(lookup?.answer.into_value())).collect())
    }

    /// Like [`get_or_load_many`](Client::get_or_load_many), with the results of
    /// [`lookup_or_load`](Client::lookup_or_load). The function must not block either.
    ///
    /// # Errors
    /// Same as [`Client::get_or_load_many`].
    pub async fn lookup_or_load_many<F, R, E>(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        getter: F,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError>
    where
        F: Fn(Vec<Bytes>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Vec<Result<Loaded, E>>, E>> + Send + 'static,
        E: Display + 'static,
    {
        let getter = Getter::new(getter, Start::AtOnce, self.depth(), self.inner.counters.clone());
        self.read_or_load_many(group, keys, getter).await
    }

    async fn read_or_load_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        getter: Getter,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        let mut results = match self.read_many(group, &keys, Some(&getter)).await {
            Err(error) if self.falls_back_after(&error) => vec![Err(error.into()); keys.len()],
            results => results?,
        };
        let mut failed_keys = Vec::new();
        let mut failed_results = Vec::new();
        for (key, result) in keys.into_iter().zip(&mut results) {
            if result.as_ref().is_err_and(|failed| self.falls_back_after(&failed.error)) {
                failed_keys.push(key);
                failed_results.push(result);
            }
        }
        if !failed_keys.is_empty() {
            self.inner.counters.fallbacks.add(failed_keys.len());
            let deadline = Instant::now() + self.deadline;
            let loaded = self.inner.direct_loads.load(group, &failed_keys, &getter, deadline).await;
            for (result, loaded) in failed_results.into_iter().zip(loaded) {
                *result = loaded;
            }
        }
        Ok(results)
    }

    fn single_getter<F, R, E>(&self, getter: F, start: Start) -> Getter
    where
        F: Fn(Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Loaded, E>> + Send + 'static,
        E: Display + 'static,
    {
        let function =
            move |mut keys: Vec<Bytes>| getter(keys.pop().unwrap_or_default()).map(|result| Ok(vec![result]));
        Getter::new(function, start, self.depth(), self.inner.counters.clone())
    }

    async fn read_or_load(&self, group: &str, key: &Bytes, getter: &Getter) -> Result<Lookup, LookupError> {
        match self.read_remote(group, key, Some(getter)).await {
            Err(failed) if self.falls_back_after(&failed.error) => {
                self.inner.counters.fallbacks.add(1);
                self.load_directly(group, key.clone(), getter).await
            }
            result => result,
        }
    }

    /// A timeout or overload must not bypass the cache: the source may be the cause.
    fn falls_back_after(&self, error: &GetError) -> bool {
        self.loads_when_unreachable && matches!(error, GetError::Unavailable(_))
    }

    async fn load_directly(&self, group: &str, key: Bytes, getter: &Getter) -> Result<Lookup, LookupError> {
        let deadline = Instant::now() + self.deadline;
        Box::pin(self.inner.direct_loads.load(group, &[key], getter, deadline)).await.remove(0)
    }
}
