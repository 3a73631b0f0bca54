//! Cache-aside with a fill lock, for key-value groups.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::{self, fill_request, get_response};
use groupcache_proto::reason::Reason;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::answer::{Answer, Source, Value};
use crate::client::retries::{Call, CallKind};
use crate::client::{Client, Service, millis};
use crate::error::{Failure, GetError, reason};
use crate::nodes::Connection;
use crate::read_throttle::ReadClass;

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
#[derive(Clone, Debug, Default)]
pub(super) struct InFlightFills(Arc<Mutex<HashMap<FillId, watch::Receiver<bool>>>>);

/// A group and a key.
type FillId = (String, Bytes);

/// The caller that contacts the cluster for a key. Dropping it wakes the other callers.
struct Leader {
    all: InFlightFills,
    id: FillId,
    /// True if the key does not exist. Also sent periodically as a keepalive.
    is_absent: watch::Sender<bool>,
}

impl InFlightFills {
    /// Makes this caller the leader for a key, or returns a receiver for the current leader's result.
    fn begin(&self, group: &str, key: &Bytes) -> Result<Leader, watch::Receiver<bool>> {
        let mut all = self.0.lock();
        let id = (group.to_owned(), key.clone());
        if let Some(other) = all.get(&id) {
            return Err(other.clone());
        }
        let (is_absent, receiver) = watch::channel(false);
        all.insert(id.clone(), receiver);
        Ok(Leader { all: self.clone(), id, is_absent })
    }
}

/// Runs a step of a caller. If it is the leader, the others get keepalives meanwhile.
async fn with_keepalives<T>(leader: Option<&Leader>, step: impl Future<Output = T>) -> T {
    let Some(leader) = leader else { return step.await };
    let mut step = pin!(step);
    loop {
        leader.is_absent.send_replace(false);
        if let Ok(result) = timeout(KEEPALIVE_INTERVAL, &mut step).await {
            return result;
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

impl Drop for Leader {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}

/// The result of a Get that asks for the fill lock.
enum ValueOrLock {
    Value(Option<Value>),
    Lock(HeldLock),
}

/// A fill lock of this client. Dropping it releases the lock, so that the next caller need not wait until it expires.
struct HeldLock {
    client: Client,
    /// Names the lock. It has no outcome, so sending it releases the lock.
    request: cache::FillRequest,
    extension_interval: Duration,
    has_ended: bool,
}

impl HeldLock {
    /// Extends the lock until it has passed to another caller, or a write has ended it.
    async fn keep(&self) {
        loop {
            sleep(self.extension_interval).await;
            // After any other failure the lock may still be held.
            let extension = cache::FillRequest { extend: true, ..self.request.clone() };
            if let Err(Failure::Status(status)) = self.client.send_fill(extension).await
                && reason(&status) == Some(Reason::TokenLapsed)
            {
                return;
            }
        }
    }

    /// Ends the lock with an outcome, or releases it. The caller gets its value even if this fails.
    async fn end(mut self, outcome: Option<fill_request::Outcome>, ttl: Option<Duration>) {
        let request = cache::FillRequest { outcome, ttl_ms: ttl.map(millis), ..self.request.clone() };
        self.has_ended = self.client.send_fill(request).await.is_ok();
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if !self.has_ended
            && let Ok(runtime) = Handle::try_current()
        {
            let client = self.client.clone();
            let release = std::mem::take(&mut self.request);
            runtime.spawn(async move { client.send_fill(release).await.ok() });
        }
    }
}

/// Computes the value under a lock, and stores it. A leader that loses the lock steps down.
async fn fill_under<E>(
    lock: HeldLock,
    leader: &mut Option<Leader>,
    fill: impl Future<Output = Result<Option<Expiring>, E>>,
) -> Result<Option<Value>, E> {
    let started = Instant::now();
    let mut fill = pin!(fill);
    let result = tokio::select! {
        result = &mut fill => result,
        () = with_keepalives(leader.as_ref(), lock.keep()) => {
            *leader = None;
            fill.await
        }
    };
    let ending = match &result {
        Ok(Some(filled)) => lock.end(Some(fill_request::Outcome::Value(filled.value.clone())), filled.ttl),
        Ok(None) => lock.end(Some(fill_request::Outcome::NotFound(cache::NotFound {})), None),
        Err(_) => lock.end(None, None),
    };
    with_keepalives(leader.as_ref(), ending).await;
    let age = started.elapsed();
    Ok(result?.map(|Expiring { value, ttl }| Value { bytes: value, source: Source::Loader, age, ttl }))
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
    /// * A concurrent Set, Remove or Flush takes precedence over the computed value, and ends the wait for it.
    /// * Dropping the returned future releases the lock.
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
        let deadline = Instant::now() + self.change_deadline;
        let leader = loop {
            let mut other = match self.inner.missing.begin(group, &key) {
                Ok(leader) => break Some(leader),
                Err(other) => other,
            };
            let has_ended = timeout_at(deadline, has_ended(&mut other)).await;
            if !has_ended.map_err(|_| GetError::DeadlineExceeded)? {
                break None;
            }
            // Read the key again: the leader's value may predate a Set that completed before this call.
            let value = self.get(group, key.clone()).await?;
            if value.is_some() || *other.borrow() {
                return Ok(value);
            }
        };
        // A canceled request could lose a token that is already on its way, so the request outlives this call. It keeps
        // the leadership meanwhile, so that canceled calls leave at most one request per key.
        let client = self.clone();
        let group = group.to_owned();
        let request = tokio::spawn(async move {
            let answer = with_keepalives(leader.as_ref(), client.get_or_lock(group, key)).await;
            (answer, leader)
        });
        let (answer, mut leader) = request.await.map_err(|error| GetError::Unavailable(error.to_string()))?;
        let value = match answer? {
            ValueOrLock::Value(value) => value,
            ValueOrLock::Lock(lock) => {
                fill_under(lock, &mut leader, fill()).await.map_err(FillError::Source)?
            }
        };
        if let Some(leader) = leader {
            leader.is_absent.send_replace(value.is_none());
        }
        Ok(value)
    }

    async fn get_or_lock(&self, group: String, key: Bytes) -> Result<ValueOrLock, GetError> {
        let request = cache::GetRequest {
            group: group.clone(),
            key: key.clone(),
            fill_token_wanted: true,
            ..Default::default()
        };
        let call = |mut client: Service, request| async move { client.get(request).await };
        let request = &request;
        let attempt = |node: Arc<Connection>, deadline| async move {
            let _slot =
                timeout_at(deadline, node.waiting_slots.acquire()).await.map_err(|_| Failure::Deadline)?;
            self.inner.send_on(&node, node.waiting.clone(), deadline, request.clone(), call).await
        };
        let class = ReadClass { group: &group, timeout: self.change_deadline };
        let read = Call::new(&self.inner, CallKind::Read(class), None, Instant::now() + self.change_deadline);
        let answer = read.run(Failure::is_unavailable, attempt).await?;
        let Some(get_response::Outcome::FillToken(lock)) = answer.outcome else {
            return Ok(ValueOrLock::Value(Answer::from_wire(answer)?.into_value()));
        };
        Ok(ValueOrLock::Lock(HeldLock {
            client: self.clone(),
            request: cache::FillRequest { group, key, token: lock.token, ..Default::default() },
            extension_interval: Duration::from_millis(lock.lapses_in_ms) / EXTENSIONS,
            has_ended: false,
        }))
    }

    async fn send_fill(&self, request: cache::FillRequest) -> Result<cache::FillResponse, Failure> {
        let call = |mut client: Service, request| async move { client.fill(request).await };
        self.call(self.change_deadline, request, call).await
    }
}
