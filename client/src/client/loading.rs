//! Reads that load missing keys with the application's own function.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use tokio::time::timeout;
use tonic::Code;

use crate::answer::Value;
use crate::client::Client;
use crate::error::GetError;
use crate::getter::{Getter, GetterError, Loaded};

type ValueResult = Result<Option<Value>, GetError>;

impl Client {
    /// Returns the value of a key, or `None` if it does not exist. On a miss in a group with `loader: Caller`, one
    /// caller in the whole cluster runs its `getter`, and all callers share the result or the error.
    ///
    /// * **The getter must read its source when it is called.** If it returns something that it captured earlier, it
    ///   can bring back a removed value.
    /// * It runs in its own task, and is dropped at the group's load timeout. If this call is dropped or times out, so
    ///   is the getter, and another waiting caller runs its own.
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
    /// token must allow Set. Nodes of release 0.2 and earlier count as [unavailable](GetError::Unavailable).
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
        let getter = Getter::new(move |mut keys: Vec<Bytes>| {
            let result = getter(keys.pop().unwrap_or_default());
            async move {
                let result = result.await;
                Ok(vec![result])
            }
        });
        let key = key.into();
        let mut results = match self.read(group, key.clone(), Some(&getter)).await {
            Ok(lookup) => return Ok(lookup.answer.into_value()),
            Err(error) => [Err(error.into())],
        };
        self.load_unreachable(&getter, &[key], &mut results).await;
        let [result] = results;
        result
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
        let getter = Getter::new(getter);
        let mut results: Vec<ValueResult> = match self.read_many(group, &keys, Some(&getter)).await {
            Ok(lookups) => lookups.into_iter().map(|lookup| Ok(lookup?.answer.into_value())).collect(),
            Err(error) if self.loads_directly_after(&error) => vec![Err(error); keys.len()],
            Err(error) => return Err(error),
        };
        self.load_unreachable(&getter, &keys, &mut results).await;
        Ok(results)
    }

    /// A timeout or overload must not bypass the cache: the source may be the cause.
    fn loads_directly_after(&self, error: &GetError) -> bool {
        self.inner.loads_when_unreachable && matches!(error, GetError::Unavailable(_))
    }

    /// Runs the getter for the keys for which the cluster was unreachable, and replaces their results.
    async fn load_unreachable(&self, getter: &Getter, keys: &[Bytes], results: &mut [ValueResult]) {
        let is_unreachable =
            |result: &ValueResult| result.as_ref().is_err_and(|error| self.loads_directly_after(error));
        let failed: Vec<_> = keys.iter().zip(results).filter(|(_, result)| is_unreachable(result)).collect();
        let distinct: BTreeSet<Bytes> = failed.iter().map(|(key, _)| Bytes::clone(key)).collect();
        if distinct.is_empty() {
            return;
        }
        let running = getter.run(distinct.iter().cloned().collect());
        let loaded = timeout(self.inner.deadline, running).await.unwrap_or_default();
        let loaded: BTreeMap<_, _> = distinct.into_iter().zip(loaded).collect();
        for (key, result) in failed {
            *result = match loaded.get(key).cloned() {
                Some(Ok(loaded)) => Ok(loaded.into_value()),
                Some(Err(GetterError(message))) => Err(GetError::Failed { code: Code::Unknown, message }),
                None => Err(GetError::DeadlineExceeded),
            };
        }
    }
}
