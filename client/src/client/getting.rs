//! The methods that read, and their use of the near cache.

use bytes::Bytes;
use groupcache_proto::cache::{self, get_response};
use tokio::time::Instant;

use crate::answer::{Answer, Lookup, Value, invalid_answer};
use crate::client::read::Read;
use crate::client::retries::{Call, CallKind};
use crate::client::{Client, Service};
use crate::error::{Failure, GetError, LookupError};
use crate::getter::Getter;
use crate::nodes::Route;
use crate::read_throttle::ReadClass;

impl Client {
    /// Returns the value of a key, or `None` if the key does not exist.
    ///
    /// On a cache miss in a read-through group, the key's owner calls the loader. Concurrent Gets for the same key
    /// share one load across the cluster.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get(&self, group: &str, key: impl Into<Bytes>) -> Result<Option<Value>, GetError> {
        self.answer(group, key).await.map(Answer::into_value)
    }

    /// Like [`get`](Client::get), but returns an [`Answer`], which includes the source version and also has metadata
    /// for a key that does not exist.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn answer(&self, group: &str, key: impl Into<Bytes>) -> Result<Answer, GetError> {
        Ok(self.lookup(group, key).await?.answer)
    }

    /// Like [`answer`](Client::answer), but also returns the value's content type and, on an error, what the source
    /// said about the key.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub async fn lookup(&self, group: &str, key: impl Into<Bytes>) -> Result<Lookup, LookupError> {
        let key = key.into();
        match self.lookup_near(group, &key) {
            Some(copy) => Ok(copy),
            None => self.read_remote(group, &key, None).await,
        }
    }

    /// Returns the near cache's result for a key, if it has a valid one. It does not block, and needs no runtime. A
    /// miss is counted only by the read that follows it.
    #[must_use]
    pub fn lookup_near(&self, group: &str, key: &[u8]) -> Option<Lookup> {
        match &self.inner.leased {
            Some(leased) => leased.look_up(group, key),
            None => self.inner.near.as_ref()?.look_up(group, key).ok(),
        }
    }

    /// Reads a key that is not in the near cache.
    pub(super) async fn read_remote(
        &self,
        group: &str,
        key: &Bytes,
        getter: Option<&Getter>,
    ) -> Result<Lookup, LookupError> {
        if let Some(leased) = &self.inner.leased {
            leased.misses.add(1);
        }
        let near = self.inner.near.as_ref();
        let miss = near.map(|near| near.miss(group, key));
        let answer = self.inner.shared_gets.get(&Read::new(self, group, getter), key).await?;
        if let Some((near, miss)) = near.zip(miss) {
            near.store(group, &miss, &answer);
        }
        Ok(answer)
    }

    /// Like [`lookup`](Client::lookup), but never calls the loader. Returns `None` if the cluster has no fresh entry
    /// for the key. The near cache is not used.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn lookup_if_cached(
        &self,
        group: &str,
        key: impl Into<Bytes>,
    ) -> Result<Option<Lookup>, GetError> {
        let group = group.to_owned();
        let key = key.into();
        let request = cache::GetRequest { group, key, only_if_cached: true, ..Default::default() };
        let call = |mut client: Service, request| async move { client.get(request).await };
        let attempt = |node, deadline| self.inner.send(node, deadline, request.clone(), call);
        let route = Some(Route::Get { group: &request.group, key: &request.key });
        let class = ReadClass { group: &request.group, timeout: self.deadline };
        let read = Call::new(&self.inner, CallKind::Read(class), route, Instant::now() + self.deadline);
        let response = read.run(Failure::is_unavailable, attempt).await?;
        match response.outcome {
            Some(get_response::Outcome::NotCached(_)) => Ok(None),
            _ => Lookup::from_wire(response).map(Some),
        }
    }

    /// Returns the values of up to 1,024 keys of one group, with one result per key in the order of `keys`.
    ///
    /// The keys are grouped by owner, and the owners are called concurrently.
    ///
    /// # Errors
    /// The outer `Result` is an error if the entire call failed. Errors for individual keys are in the inner results.
    pub async fn get_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Option<Value>, GetError>>, GetError> {
        let lookups = self.lookup_many(group, keys).await?;
        Ok(lookups.into_iter().map(|lookup| Ok(lookup?.answer.into_value())).collect())
    }

    /// Like [`get_many`](Client::get_many), but returns an [`Answer`] for each key.
    ///
    /// # Errors
    /// Same as [`Client::get_many`].
    pub async fn answer_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Answer, GetError>>, GetError> {
        let lookups = self.lookup_many(group, keys).await?;
        Ok(lookups.into_iter().map(|lookup| Ok(lookup?.answer)).collect())
    }

    /// Like [`get_many`](Client::get_many), but returns the result of [`lookup`](Client::lookup) for each key.
    ///
    /// # Errors
    /// Same as [`Client::get_many`].
    pub async fn lookup_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        self.read_many(group, &keys, None).await
    }

    pub(super) async fn read_many(
        &self,
        group: &str,
        keys: &[Bytes],
        getter: Option<&Getter>,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        if let Some(leased) = &self.inner.leased {
            let lookups: Vec<_> = keys.iter().map(|key| leased.look_up(group, key).ok_or(())).collect();
            leased.misses.add(lookups.iter().filter(|lookup| lookup.is_err()).count());
            // Lent results are stored with their loans, by the call that receives them.
            self.ask_for_misses(group, keys, getter, lookups, |(), _| {}).await
        } else if let Some(near) = &self.inner.near {
            let lookups = keys.iter().map(|key| near.look_up(group, key)).collect();
            self.ask_for_misses(group, keys, getter, lookups, |miss, answer| near.store(group, &miss, answer))
                .await
        } else {
            Read::new(self, group, getter).get_many(keys).await
        }
    }

    /// Completes the lookups in a near cache with the answers of the owners.
    async fn ask_for_misses<M>(
        &self,
        group: &str,
        keys: &[Bytes],
        getter: Option<&Getter>,
        lookups: Vec<Result<Lookup, M>>,
        store: impl Fn(M, &Lookup),
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        let missing: Vec<Bytes> = keys
            .iter()
            .zip(&lookups)
            .filter(|(_, lookup)| lookup.is_err())
            .map(|(key, _)| key.clone())
            .collect();
        let mut fetched = match missing.is_empty() {
            true => Vec::new(),
            false => Read::new(self, group, getter).get_many(&missing).await?,
        }
        .into_iter();
        let answers = lookups.into_iter().map(|lookup| match lookup {
            Ok(answer) => Ok(answer),
            Err(miss) => {
                let answer =
                    fetched.next().unwrap_or_else(|| Err(invalid_answer("missing result").into()))?;
                store(miss, &answer);
                Ok(answer)
            }
        });
        Ok(answers.collect())
    }
}
