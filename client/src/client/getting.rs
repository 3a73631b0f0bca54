//! Gets: from the near cache, else from the owner of each key.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use groupcache_proto::cache::{self, batch_call::Wanted, key_result};
use tonic::Status;

use crate::answer::{self, Answer, Value, invalid_answer};
use crate::batcher::{CallAnswer, CallError};
use crate::client::{Client, Service};
use crate::error::{Failure, GetError};
use crate::nodes::Connection;

/// The most keys of one GetMany.
const MAX_KEYS: usize = 1024;

impl Client {
    /// The value of one key, loaded if no node holds it; `None` if the key does not exist.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get(&self, group: &str, key: impl Into<Bytes>) -> Result<Option<Value>, GetError> {
        self.answer(group, key).await.map(Answer::into_value)
    }

    /// The same with the complete answer, also for a key that does not exist.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn answer(&self, group: &str, key: impl Into<Bytes>) -> Result<Answer, GetError> {
        let key = key.into();
        let near = self.inner.near.as_ref();
        let miss = match near.map(|near| near.look_up(group, &key)) {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err(miss)) => Some(miss),
            None => None,
        };
        let answer = Answer::from_wire(self.ask_owner(group, key).await?)?;
        if let Some((near, miss)) = near.zip(miss) {
            near.store(group, &miss, &answer);
        }
        Ok(answer)
    }

    /// The values of up to 1024 keys of one group, with one result per key in the same order.
    ///
    /// # Errors
    /// If the whole call failed. A failure of a single key is in its result.
    pub async fn get_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Option<Value>, GetError>>, GetError> {
        let answers = self.answer_many(group, keys).await?;
        Ok(answers.into_iter().map(|answer| answer.map(Answer::into_value)).collect())
    }

    /// The same with the complete answer for each key, also for keys that do not exist.
    ///
    /// # Errors
    /// As [`Client::get_many`].
    pub async fn answer_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Answer, GetError>>, GetError> {
        let Some(near) = &self.inner.near else { return self.ask_owners(group, keys).await };
        let lookups: Vec<_> = keys.iter().map(|key| near.look_up(group, key)).collect();
        let missing = keys.into_iter().zip(&lookups).filter(|(_, lookup)| lookup.is_err());
        let missing: Vec<Bytes> = missing.map(|(key, _)| key).collect();
        let mut fetched = match missing.is_empty() {
            true => Vec::new(),
            false => self.ask_owners(group, missing).await?,
        }
        .into_iter();
        let answers = lookups.into_iter().map(|lookup| match lookup {
            Ok(answer) => Ok(answer),
            Err(miss) => {
                let answer = fetched.next().unwrap_or_else(|| Err(invalid_answer("an answer is missing")))?;
                near.store(group, &miss, &answer);
                Ok(answer)
            }
        });
        Ok(answers.collect())
    }

    /// Asks the owner of a key.
    async fn ask_owner(&self, group: &str, key: Bytes) -> Result<cache::GetResponse, Failure> {
        let attempt = |node: Arc<Connection>, deadline| {
            let key = &key;
            async move {
                match node.batcher.call(group, Wanted::Key(key.clone()), deadline).await {
                    Ok(CallAnswer::Get(response)) => Ok(response),
                    Ok(CallAnswer::Failed(failure)) => Err(failure.into()),
                    Ok(CallAnswer::GetMany(_)) => Err(wrong_answer_type()),
                    Err(CallError::Failed(failure)) => Err(failure),
                    Err(CallError::NoStream) => {
                        let (group, key) = (group.to_owned(), key.clone());
                        let request = cache::GetRequest { group, key, fill_token_wanted: false };
                        let call = |mut client: Service, request| async move { client.get(request).await };
                        Box::pin(self.inner.send(node.channel.clone(), deadline, request, call)).await
                    }
                }
            }
        };
        self.try_nodes(self.inner.deadline, Some(&*key), Failure::is_unavailable, attempt).await
    }

    /// Asks each owner for all of its keys in one call.
    async fn ask_owners(
        &self,
        group: &str,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Result<Answer, GetError>>, GetError> {
        let parts = self.inner.nodes.split_by_owner(&keys);
        // Too many keys go to one node, which refuses them with an error that states the limit.
        if parts.len() < 2 || keys.len() > MAX_KEYS {
            return self.ask_node(group, keys.iter().collect()).await;
        }
        let calls = parts.iter().map(|places| {
            let keys = places.iter().map(|place| &keys[*place]).collect();
            self.ask_node(group, keys)
        });
        let results = join_all(calls).await;
        if let Some(Err(error)) = results.first()
            && results.iter().all(Result::is_err)
        {
            return Err(error.clone());
        }
        let mut answers: Vec<_> = keys.iter().map(|_| Err(GetError::DeadlineExceeded)).collect();
        for (places, result) in parts.iter().zip(results) {
            match result {
                Ok(found) => places.iter().zip(found).for_each(|(place, answer)| answers[*place] = answer),
                Err(error) => places.iter().for_each(|place| answers[*place] = Err(error.clone())),
            }
        }
        Ok(answers)
    }

    /// Asks one node for several keys: the owner of the first.
    async fn ask_node(
        &self,
        group: &str,
        keys: Vec<&Bytes>,
    ) -> Result<Vec<Result<Answer, GetError>>, GetError> {
        let attempt = |node: Arc<Connection>, deadline| {
            let keys = &keys;
            async move {
                let wanted = cache::Keys { keys: copy_keys(keys), packed: true };
                let results = match node.batcher.call(group, Wanted::Keys(wanted), deadline).await {
                    Ok(CallAnswer::GetMany(results)) => results,
                    Ok(CallAnswer::Failed(failure)) => return Err(failure.into()),
                    Ok(CallAnswer::Get(_)) => return Err(wrong_answer_type()),
                    Err(CallError::Failed(failure)) => return Err(failure),
                    Err(CallError::NoStream) => {
                        let request =
                            cache::GetManyRequest { group: group.to_owned(), keys: copy_keys(keys) };
                        let call =
                            |mut client: Service, request| async move { client.get_many(request).await };
                        Box::pin(self.inner.send(node.channel.clone(), deadline, request, call))
                            .await?
                            .results
                    }
                };
                common_failure(&results).map_or(Ok(results), Err)
            }
        };
        let results = self
            .try_nodes(self.inner.deadline, keys.first().map(|key| &***key), Failure::is_unavailable, attempt)
            .await?;
        if results.len() != keys.len() {
            return Err(invalid_answer(&format!(
                "{} keys were requested, {} answered",
                keys.len(),
                results.len()
            )));
        }
        Ok(results.into_iter().map(answer::key_result).collect())
    }
}

/// The failure of a node that is unavailable for all keys, such as one that is cut off from the others. Another node
/// may succeed.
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
    Failure::Status(Status::internal("the node's answer is invalid: its type does not match the call"))
}
