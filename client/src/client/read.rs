//! A read that the near cache cannot answer: calls the owner or the zone replica of each key.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use groupcache_proto::cache::{self, batch_call::Wanted, key_result};
use groupcache_proto::reason::Reason;
use tokio::time::Instant;
use tonic::Status;

use crate::answer::{self, Lookup, invalid_answer};
use crate::batcher::{CallAnswer, CallError, CallOptions, Loans};
use crate::client::retries::{Call, CallKind};
use crate::client::{Client, Service};
use crate::error::{Failure, GetError, LookupError};
use crate::getter::{Getter, KeyResult};
use crate::nodes::{Connection, Route};
use crate::read_throttle::ReadClass;

/// The maximum number of keys in a GetMany.
const MAX_KEYS: usize = 1024;

type LookupResult = Result<Lookup, LookupError>;

pub(super) struct Read<'a> {
    pub(super) client: &'a Client,
    pub(super) group: &'a str,
    pub(super) getter: Option<&'a Getter>,
    pub(super) depth: u32,
    pub(super) deadline: Instant,
}

/// What one call has returned for several keys.
struct Round {
    results: Vec<LookupResult>,
    /// The indexes of the keys that failed only because of the others, and may succeed in a call without them.
    deferred: Vec<usize>,
}

impl<'a> Read<'a> {
    pub(super) fn new(client: &'a Client, group: &'a str, getter: Option<&'a Getter>) -> Self {
        Read { client, group, getter, depth: client.depth(), deadline: Instant::now() + client.deadline }
    }

    /// Sends a Get to the key's owner.
    pub(super) async fn get(&self, key: &Bytes) -> LookupResult {
        let is_repeatable = |failure: &Failure| failure.is_unavailable() && self.own_result(key).is_none();
        let route = Route::Get { group: self.group, key };
        let sent = self.call(Some(route)).run(is_repeatable, |node, _| self.send_get(node, key)).await;
        let (response, loans) = match sent {
            Ok(answer) => answer,
            Err(failure) => return self.recover(key, failure.into()),
        };
        let lookup = Lookup::from_wire(response)?;
        if let Some(loans) = loans {
            if !loans.is_empty() {
                self.client.inner.nodes.record_loan(key);
            }
            loans.store(self.group, |_| Some((&key[..], &lookup)));
        }
        Ok(lookup)
    }

    /// Sends a GetMany to each owner.
    pub(super) async fn get_many(&self, keys: &[Bytes]) -> Result<Vec<LookupResult>, GetError> {
        let parts = self.client.inner.nodes.split_by_node(self.group, keys);
        // An oversized request goes to a single node, which rejects it with an error that states the limit.
        if parts.len() < 2 || keys.len() > MAX_KEYS {
            return self.ask_owner(keys.iter().collect()).await;
        }
        let calls =
            parts.iter().map(|indexes| self.ask_owner(indexes.iter().map(|index| &keys[*index]).collect()));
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

    /// Asks the owner of the first key, and asks again for deferred keys as long as they become fewer.
    async fn ask_owner(&self, keys: Vec<&Bytes>) -> Result<Vec<LookupResult>, GetError> {
        let Round { mut results, mut deferred } = self.ask_once(&keys).await?;
        let mut asked = keys.len();
        while !deferred.is_empty() && deferred.len() < asked {
            asked = deferred.len();
            let rest: Vec<&Bytes> = deferred.iter().map(|index| keys[*index]).collect();
            let round = match self.ask_once(&rest).await {
                Ok(round) => round,
                Err(error) => Round { results: vec![Err(error.into()); asked], deferred: Vec::new() },
            };
            for (index, result) in deferred.iter().zip(round.results) {
                results[*index] = result;
            }
            deferred = round.deferred.iter().map(|index| deferred[*index]).collect();
        }
        // A value can be too large for any GetMany.
        for index in deferred {
            results[index] = Box::pin(self.get(keys[index])).await;
        }
        Ok(results)
    }

    async fn ask_once(&self, keys: &[&Bytes]) -> Result<Round, GetError> {
        let is_repeatable = |failure: &Failure| failure.is_unavailable() && !self.has_loaded_any(keys);
        let call = self.call(keys.first().map(|key| Route::GetMany { group: self.group, key }));
        let (answers, loans) = match call.run(is_repeatable, |node, _| self.send_get_many(node, keys)).await {
            Ok(answer) => answer,
            Err(failure) if failure.is_unavailable() && self.has_loaded_any(keys) => {
                let error = LookupError::from(failure);
                let deferred =
                    (0..keys.len()).filter(|index| self.own_result(keys[*index]).is_none()).collect();
                let results = keys.iter().map(|key| self.recover(key, error.clone())).collect();
                return Ok(Round { results, deferred });
            }
            Err(failure) => return Err(failure.into()),
        };
        if answers.len() != keys.len() {
            return Err(invalid_answer(&format!("expected {} results, got {}", keys.len(), answers.len())));
        }
        let mut deferred = Vec::new();
        let mut results = Vec::with_capacity(keys.len());
        for (index, answer) in answers.into_iter().enumerate() {
            if self.is_load() && lacked_room(&answer) {
                deferred.push(index);
            }
            results.push(answer::key_result(answer).or_else(|error| self.recover(keys[index], error)));
        }
        if let Some(loans) = loans {
            loans.store(self.group, |index| Some((&keys.get(index)?[..], results[index].as_ref().ok()?)));
        }
        Ok(Round { results, deferred })
    }

    fn is_load(&self) -> bool {
        self.getter.is_some() || self.depth > 0
    }

    fn call(&self, route: Option<Route<'a>>) -> Call<'a> {
        let class = ReadClass { group: self.group, timeout: self.client.deadline };
        let kind = if self.is_load() { CallKind::Load(class) } else { CallKind::Read(class) };
        let mut call = Call::new(&self.client.inner, kind, route, self.deadline);
        call.has_fallback = self.getter.is_some() && self.client.loads_when_unreachable;
        call
    }

    fn own_result(&self, key: &[u8]) -> Option<KeyResult> {
        self.getter?.result(key)
    }

    fn has_loaded_any(&self, keys: &[&Bytes]) -> bool {
        keys.iter().any(|key| self.own_result(key).is_some())
    }

    /// Returns what the call's own getter has loaded, if it did not come back from the node. It was read after the call
    /// began, so it is not stale.
    fn recover(&self, key: &[u8], error: LookupError) -> LookupResult {
        match (&error.error, self.own_result(key)) {
            (GetError::Unavailable(_), Some(result)) => result.into_lookup(),
            _ => Err(error),
        }
    }

    fn options(&self) -> CallOptions<'a> {
        CallOptions { group: self.group, getter: self.getter, depth: self.depth }
    }

    /// A near cache without leases has no heartbeats, so its hits go with the misses of their group.
    fn report_near_hits(&self, node: &Connection) {
        let hits = self.client.inner.near.as_ref().map_or(0, |near| near.take_hits(self.group));
        if hits > 0 {
            node.batcher.report_near_hits(self.group, hits);
        }
    }

    async fn send_get(
        &self,
        node: Arc<Connection>,
        key: &Bytes,
    ) -> Result<(cache::GetResponse, Option<Loans>), Failure> {
        self.report_near_hits(&node);
        match node.batcher.call(self.options(), Wanted::Key(key.clone()), self.deadline).await {
            Ok((CallAnswer::Get(response), loans)) => Ok((response, loans)),
            Ok((CallAnswer::Failed(failure), _)) => Err(failure.into()),
            Ok((CallAnswer::GetMany(_), _)) => Err(wrong_answer_type()),
            Err(CallError::Failed(failure)) => Err(failure),
            Err(CallError::NoStream) => {
                let group = self.group.to_owned();
                let request = cache::GetRequest { group, key: key.clone(), ..Default::default() };
                let call = |mut client: Service, request| async move { client.get(request).await };
                let unary = Box::pin(self.client.inner.send(node, self.deadline, request, call));
                Ok((unary.await?, None))
            }
        }
    }

    async fn send_get_many(
        &self,
        node: Arc<Connection>,
        keys: &[&Bytes],
    ) -> Result<(Vec<cache::KeyResult>, Option<Loans>), Failure> {
        let wanted = Wanted::Keys(cache::Keys { keys: copy_keys(keys), packed: true });
        self.report_near_hits(&node);
        let (results, loans) = match node.batcher.call(self.options(), wanted, self.deadline).await {
            Ok((CallAnswer::GetMany(results), loans)) => (results, loans),
            Ok((CallAnswer::Failed(failure), _)) => return Err(failure.into()),
            Ok((CallAnswer::Get(_), _)) => return Err(wrong_answer_type()),
            Err(CallError::Failed(failure)) => return Err(failure),
            Err(CallError::NoStream) => {
                let request = cache::GetManyRequest { group: self.group.to_owned(), keys: copy_keys(keys) };
                let call = |mut client: Service, request| async move { client.get_many(request).await };
                let unary = Box::pin(self.client.inner.send(node, self.deadline, request, call));
                (unary.await?.results, None)
            }
        };
        common_failure(&results).map_or(Ok((results, loans)), Err)
    }
}

/// True if a key did not fit into the response, or into the node's queue.
fn lacked_room(result: &cache::KeyResult) -> bool {
    let Some(key_result::Result::Failure(failure)) = &result.result else { return false };
    matches!(Reason::parse(&failure.reason), Some(Reason::TooLarge | Reason::NoRoom))
}

/// Fails the entire call if every key was unavailable, as on a partitioned node, or was shed.
fn common_failure(results: &[cache::KeyResult]) -> Option<Failure> {
    let mut failures = results.iter().map(|result| match &result.result {
        Some(key_result::Result::Failure(failure)) => Some(Failure::from(failure.clone()))
            .filter(|failure| failure.is_unavailable() || failure.is_busy()),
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
