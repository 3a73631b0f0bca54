//! Cache-aside with a fill lock, for key-value groups.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::{self, fill_request, get_response};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::answer::{Answer, Source, Value};
use crate::client::{Client, Service, millis};
use crate::error::{Failure, GetError};
use crate::nodes::Connection;

/// How many times a fill lock is extended per expiry period.
const EXTENSIONS: u32 = 3;

/// How often the leader sends a keepalive to the callers waiting for it, and their idle timeout. The timeout matches
/// the one for a caller in another process.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// An error from [`Client::get_or_fill`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FillError<E> {
    /// The cache request failed.
    #[error(transparent)]
    Get(#[from] GetError),
    /// The closure returned this error. The fill lock is released, so another caller can try immediately.
    #[error("failed to compute the value: {0}")]
    Source(E),
}

/// A value with its own TTL, returned by the closure of [`Client::get_or_fill_expiring`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring {
    /// The value.
    pub value: Bytes,
    /// The TTL of the value, capped at the group's TTL. `None` uses the group's TTL.
    pub ttl: Option<Duration>,
}

/// Coalesces this client's concurrent fills (singleflight). Only one caller per key, the leader, contacts the cluster,
/// because a connection carries a limited number of concurrent calls.
#[derive(Debug, Default)]
pub(super) struct InFlightFills(Mutex<HashMap<(String, Bytes), watch::Receiver<bool>>>);

/// The caller that contacts the cluster for a key. Dropping it wakes the other callers.
struct Leader<'a> {
    all: &'a InFlightFills,
    id: (String, Bytes),
    /// True if the key does not exist. Also sent periodically as a keepalive.
    is_absent: watch::Sender<bool>,
}

impl InFlightFills {
    /// Makes this caller the leader for a key, or returns a receiver for the current leader's result.
    fn begin(&self, group: &str, key: &Bytes) -> Result<Leader<'_>, watch::Receiver<bool>> {
        let mut all = self.0.lock();
        let id = (group.to_owned(), key.clone());
        if let Some(other) = all.get(&id) {
            return Err(other.clone());
        }
        let (is_absent, receiver) = watch::channel(false);
        all.insert(id.clone(), receiver);
        Ok(Leader { all: self, id, is_absent })
    }
}

impl Leader<'_> {
    async fn send_keepalives(&self) -> Infallible {
        loop {
            sleep(KEEPALIVE_INTERVAL).await;
            self.is_absent.send_replace(false);
        }
    }
}

/// Waits for the leader to finish. Returns false if its keepalives stop.
async fn has_ended(other: &mut watch::Receiver<bool>) -> bool {
    loop {
        match timeout(IDLE_TIMEOUT, other.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return true,
            Err(_) => return false,
        }
    }
}

impl Drop for Leader<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}

impl Client {
    /// Returns the value of a key, computing it with `fill` and storing it if it is missing.
    ///
    /// This is the cache-aside pattern for key-value groups, with protection against cache stampedes: one caller in the
    /// cluster acquires the key's fill lock and runs `fill`, while the others wait for its result.
    ///
    /// * `fill` returns `None` if the key does not exist. Waiting callers receive that result too, but it is not
    ///   cached.
    /// * `fill` can run for a long time, because the lock is extended in the background. It must not block its thread,
    ///   or the lock expires and another caller also computes the value.
    /// * A concurrent Set or Remove of the key takes precedence over the computed value.
    /// * The computed value is returned even if it cannot be stored, for example because it is too large or a node is
    ///   unreachable.
    ///
    /// In a read-through group, the loader is used and `fill` is never called. If the cluster requires tokens, the
    /// token must permit both Get and Set.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: groupcache_client::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let report = client.get_or_fill("reports", "2026-12", || async {
    ///     Ok::<_, std::io::Error>(Some(std::fs::read("report.html")?.into()))
    /// });
    /// if let Some(report) = report.await? {
    ///     println!("{} bytes", report.bytes.len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`FillError::Source`] if `fill` fails, and [`FillError::Get`] if the cache request fails.
    pub async fn get_or_fill<R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<Value>, FillError<E>>
    where
        R: Future<Output = Result<Option<Bytes>, E>>,
    {
        let fill = || async { Ok(fill().await?.map(|value| Expiring { value, ttl: None })) };
        self.get_or_fill_expiring(group, key, fill).await
    }

    /// Like [`get_or_fill`](Client::get_or_fill), but `fill` also returns a TTL for the value.
    ///
    /// # Errors
    /// Same as [`Client::get_or_fill`].
    pub async fn get_or_fill_expiring<R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<Value>, FillError<E>>
    where
        R: Future<Output = Result<Option<Expiring>, E>>,
    {
        let key = key.into();
        let deadline = Instant::now() + self.inner.change_deadline;
        let leader = loop {
            let mut other = match self.inner.missing.begin(group, &key) {
                Ok(leader) => break leader,
                Err(other) => other,
            };
            let has_ended = timeout_at(deadline, has_ended(&mut other)).await;
            if !has_ended.map_err(|_| GetError::DeadlineExceeded)? {
                return self.ask_or_fill(group, key, fill).await;
            }
            // Read the key again: the leader's value may predate a Set that completed before this call.
            let value = self.get(group, key.clone()).await?;
            if value.is_some() || *other.borrow() {
                return Ok(value);
            }
        };
        let value = tokio::select! {
            value = self.ask_or_fill(group, key, fill) => value?,
            never = leader.send_keepalives() => match never {},
        };
        leader.is_absent.send_replace(value.is_none());
        Ok(value)
    }

    /// Requests the value, and computes it if this caller acquires the fill lock.
    async fn ask_or_fill<R, E>(
        &self,
        group: &str,
        key: Bytes,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<Value>, FillError<E>>
    where
        R: Future<Output = Result<Option<Expiring>, E>>,
    {
        let group = group.to_owned();
        let request = cache::GetRequest {
            group: group.clone(),
            key: key.clone(),
            fill_token_wanted: true,
            only_if_cached: false,
        };
        let call = |mut client: Service, request| async move { client.get(request).await };
        let attempt = |node: Arc<Connection>, deadline| {
            self.inner.send(node.waiting.clone(), deadline, request.clone(), call)
        };
        let answer = self.try_nodes(self.inner.change_deadline, None, Failure::is_unavailable, attempt).await;
        let answer = answer.map_err(GetError::from)?;
        let Some(get_response::Outcome::FillToken(fill_lock)) = answer.outcome else {
            return Ok(Answer::from_wire(answer)?.into_value());
        };
        let started = Instant::now();
        let mut request = cache::FillRequest { group, key, token: fill_lock.token, ..Default::default() };
        let extension = cache::FillRequest { extend: true, ..request.clone() };
        let pause = fill_lock.can_extend.then(|| Duration::from_millis(fill_lock.lapses_in_ms) / EXTENSIONS);
        let result = tokio::select! {
            result = fill() => result,
            never = self.extend_fill_lock(extension, pause) => match never {},
        };
        request.outcome = result.as_ref().ok().map(|value| match value {
            Some(filled) => fill_request::Outcome::Value(filled.value.clone()),
            None => fill_request::Outcome::NotFound(cache::NotFound {}),
        });
        request.ttl_ms = result.as_ref().ok().and_then(|filled| filled.as_ref()?.ttl).map(millis);
        // A request without an outcome releases the lock, so the next caller need not wait for it to expire. Errors are
        // ignored because the value is returned even if it could not be stored.
        self.send_fill(request).await.ok();
        let value = |Expiring { value, ttl }| Value {
            bytes: value,
            source: Source::Loader,
            age: started.elapsed(),
            ttl,
        };
        Ok(result.map_err(FillError::Source)?.map(value))
    }

    /// Extends the fill lock after every `pause` until dropped. `None` means that the node does not support extensions.
    async fn extend_fill_lock(&self, extension: cache::FillRequest, pause: Option<Duration>) -> Infallible {
        let Some(pause) = pause else { return pending().await };
        loop {
            sleep(pause).await;
            // If this fails, another caller may compute the value, too. The first value that arrives is stored.
            self.send_fill(extension.clone()).await.ok();
        }
    }

    async fn send_fill(&self, request: cache::FillRequest) -> Result<cache::FillResponse, Failure> {
        let call = |mut client: Service, request| async move { client.fill(request).await };
        self.call(self.inner.change_deadline, request, call).await
    }
}
