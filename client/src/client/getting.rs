//! Reads: checks the near cache, then calls the owner of each key.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use groupcache_proto::cache::{self, batch_call::Wanted, get_response, key_result};
use tonic::Status;

use crate::answer::{self, Answer, Lookup, Value, invalid_answer};
use crate::batcher::{CallAnswer, CallError};
use crate::client::{Client, Service};
use crate::error::{Failure, GetError, LookupError};
use crate::getter::Getter;
use crate::nodes::{Connection, Route};

/// The maximum number of keys in a GetMany.
const MAX_KEYS: usize = 1024;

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
        self.read(group, key.into(), None).await
    }

    pub(super) async fn read(
        &self,
        group: &str,
        key: Bytes,
        getter: Option<&Getter>,
    ) -> Result<Lookup, LookupError> {
        if let Some(copy) = self.inner.leased.as_ref().and_then(|leased| leased.look_up(group, &key)) {
            return Ok(copy);
        }
        let near = self.inner.near.as_ref();
        let miss = match near.map(|near| near.look_up(group, &key)) {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err(miss)) => Some(miss),
            None => None,
        };
        let answer = self.ask_owner(group, key, getter).await?;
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
        let request = cache::GetRequest { group, key, fill_token_wanted: false, only_if_cached: true };
        let call = |mut client: Service, request| async move { client.get(request).await };
        let attempt = |node: Arc<Connection>, deadline| {
            self.inner.send(node.channel.clone(), deadline, request.clone(), call)
        };
        let response = self
            .try_nodes(
                self.inner.deadline,
                Some(Route::OwnerUnlessHot(&request.key)),
                Failure::is_unavailable,
                attempt,
            )
            .await?;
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
            let lookups = keys.iter().map(|key| leased.look_up(group, key).ok_or(())).collect();
            // Lent results are stored with their loans, by the call that receives them.
            self.ask_for_misses(group, keys, getter, lookups, |(), _| {}).await
        } else if let Some(near) = &self.inner.near {
            let lookups = keys.iter().map(|key| near.look_up(group, key)).collect();
            self.ask_for_misses(group, keys, getter, lookups, |miss, answer| near.store(group, &miss, answer))
                .await
        } else {
            self.ask_owners(group, keys, getter).await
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
            false => self.ask_owners(group, &missing, getter).await?,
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

    /// Keeps a call that can run its getter directly from waiting for a connection.
    fn fail_fast(&self, getter: Option<&Getter>) -> Result<(), GetError> {
        if getter.is_some() && self.inner.loads_when_unreachable && !self.inner.nodes.is_connected() {
            return Err(GetError::Unavailable(self.inner.nodes.last_error()));
        }
        Ok(())
    }

    /// Sends a Get to the key's owner.
    async fn ask_owner(
        &self,
        group: &str,
        key: Bytes,
        getter: Option<&Getter>,
    ) -> Result<Lookup, LookupError> {
        self.fail_fast(getter)?;
        let attempt = |node: Arc<Connection>, deadline| {
            let key = &key;
            async move {
                match node.batcher.call(group, Wanted::Key(key.clone()), getter, deadline).await {
                    Ok((CallAnswer::Get(response), loans)) => Ok((response, loans)),
                    Ok((CallAnswer::Failed(failure), _)) => Err(failure.into()),
                    Ok((CallAnswer::GetMany(_), _)) => Err(wrong_answer_type()),
                    Err(CallError::Failed(failure)) => Err(failure),
                    Err(CallError::NoStream) => {
                        let group = group.to_owned();
                        let key = key.clone();
                        let request = cache::GetRequest { group, key, ..Default::default() };
                        let call = |mut client: Service, request| async move { client.get(request).await };
                        let unary = Box::pin(self.inner.send(node.channel.clone(), deadline, request, call));
                        Ok((unary.await?, None))
                    }
                }
            }
        };
        let (response, loans) = self
            .try_nodes(self.inner.deadline, Some(route(&key, getter)), Failure::is_unavailable, attempt)
            .await?;
        let lookup = Lookup::from_wire(response)?;
        if let Some(loans) = loans {
            loans.store(group, |_| Some((&key[..], &lookup)));
        }
        Ok(lookup)
    }

    /// Sends one GetMany to each owner.
    async fn ask_owners(
        &self,
        group: &str,
        keys: &[Bytes],
        getter: Option<&Getter>,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        self.fail_fast(getter)?;
        let parts = self.inner.nodes.split_by_owner(keys);
        // An oversized request goes to a single node, which rejects it with an error that states the limit.
        if parts.len() < 2 || keys.len() > MAX_KEYS {
            return self.ask_node(group, keys.iter().collect(), getter).await;
        }
        let calls = parts.iter().map(|indexes| {
            let keys = indexes.iter().map(|index| &keys[*index]).collect();
            self.ask_node(group, keys, getter)
        });
        let results = join_all(calls).await;
        if let Some(Err(error)) = results.first()
            && results.iter().all(Result::is_err)
        {
            return Err(error.clone());
        }
        let mut answers: Vec<_> = keys.iter().map(|_| Err(GetError::DeadlineExceeded.into())).collect();
        for (indexes, result) in parts.iter().zip(results) {
            match result {
                Ok(found) => indexes.iter().zip(found).for_each(|(index, answer)| answers[*index] = answer),
                Err(error) => indexes.iter().for_each(|index| answers[*index] = Err(error.clone().into())),
            }
        }
        Ok(answers)
    }

    /// Sends a GetMany to the owner of the first key.
    async fn ask_node(
        &self,
        group: &str,
        keys: Vec<&Bytes>,
        getter: Option<&Getter>,
    ) -> Result<Vec<Result<Lookup, LookupError>>, GetError> {
        let attempt = |node: Arc<Connection>, deadline| {
            let keys = &keys;
            async move {
                let wanted = cache::Keys { keys: copy_keys(keys), packed: true };
                let (results, loans) =
                    match node.batcher.call(group, Wanted::Keys(wanted), getter, deadline).await {
                        Ok((CallAnswer::GetMany(results), loans)) => (results, loans),
                        Ok((CallAnswer::Failed(failure), _)) => return Err(failure.into()),
                        Ok((CallAnswer::Get(_), _)) => return Err(wrong_answer_type()),
                        Err(CallError::Failed(failure)) => return Err(failure),
                        Err(CallError::NoStream) => {
                            let request =
                                cache::GetManyRequest { group: group.to_owned(), keys: copy_keys(keys) };
                            let call =
                                |mut client: Service, request| async move { client.get_many(request).await };
                            let unary =
                                Box::pin(self.inner.send(node.channel.clone(), deadline, request, call));
                            (unary.await?.results, None)
                        }
                    };
                common_failure(&results).map_or(Ok((results, loans)), Err)
            }
        };
        let (results, loans) = self
            .try_nodes(
                self.inner.deadline,
                keys.first().map(|key| route(key, getter)),
                Failure::is_unavailable,
                attempt,
            )
            .await?;
        if results.len() != keys.len() {
            return Err(invalid_answer(&format!("expected {} results, got {}", keys.len(), results.len())));
        }
        let lookups: Vec<_> = results.into_iter().map(answer::key_result).collect();
        if let Some(loans) = loans {
            loans.store(group, |index| Some((&keys.get(index)?[..], lookups[index].as_ref().ok()?)));
        }
        Ok(lookups)
    }
}

/// A cold key with many waiters also looks hot. Other nodes would have to relay its load, and would start a second one
/// if the busy owner seemed unresponsive.
fn route<'a>(key: &'a [u8], getter: Option<&Getter>) -> Route<'a> {
    if getter.is_some() { Route::Owner(key) } else { Route::OwnerUnlessHot(key) }
}

/// Returns a retryable failure if every key was unavailable, as on a partitioned node. Another node may succeed.
fn common_failure(results: &[cache::KeyResult]) -> Option<Failure> {
    let mut failures = results.iter().map(|result| match &result.result {
        Some(key_result::Result::Failure(failure)) => {
            Some(Failure::from(failure.clone())).filter(Failure::is_unavailable)
        }
        _ => None,
    });
    let first = failures.next()??;
    failures.all(|failure| failure.is_some()).then_some(first)
}

/// Copies the keys into one allocation. Cloning each `Bytes` could take an allocation per key.
fn copy_keys(keys: &[&Bytes]) -> Vec<Bytes> {
    let mut all = BytesMut::with_capacity(keys.iter().map(|key| key.len()).sum());
    keys.iter().for_each(|key| all.extend_from_slice(key));
    let mut all = all.freeze();
    keys.iter().map(|key| all.split_to(key.len())).collect()
}

fn wrong_answer_type() -> Failure {
    Failure::Status(Status::internal("invalid response from node: type does not match the request"))
}
