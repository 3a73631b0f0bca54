//! Gets that compute and store missing values, for groups without a loader.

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

/// How often a turn is extended before it would expire.
const EXTENSIONS: u32 = 3;

/// How often a caller shows those that wait for it that it still runs, and how long they wait for a sign: as long as
/// for one in another process.
const SIGN_EVERY: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(5);

/// Why [`Client::get_or_fill`] returned neither a value nor "no such key".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FillError<E> {
    /// The cache failed.
    #[error(transparent)]
    Get(#[from] GetError),
    /// The closure failed, with this error. Another caller may try at once.
    #[error("the missing value could not be computed: {0}")]
    Source(E),
}

/// A computed value with its own ttl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring {
    /// The value.
    pub value: Bytes,
    /// How long it may be used, if that is shorter than the group's ttl; `None`: the group's ttl.
    pub ttl: Option<Duration>,
}

/// The missing values that callers of this client compute or wait for. For each, one caller asks the nodes and the
/// others wait for it here, because a connection carries a limited number of calls.
#[derive(Debug, Default)]
pub(super) struct MissingValues(Mutex<HashMap<(String, Bytes), watch::Receiver<bool>>>);

/// The caller that asks the nodes for a value. When this is dropped, the others go on.
struct Asking<'a> {
    all: &'a MissingValues,
    id: (String, Bytes),
    /// True if there is no such key. Also sent again and again, as a sign that this caller still runs.
    is_absent: watch::Sender<bool>,
}

impl MissingValues {
    /// Begins to ask for a value, or returns the result of the caller that does so already.
    fn begin(&self, group: &str, key: &Bytes) -> Result<Asking<'_>, watch::Receiver<bool>> {
        let (mut all, id) = (self.0.lock(), (group.to_owned(), key.clone()));
        if let Some(other) = all.get(&id) {
            return Err(other.clone());
        }
        let (is_absent, receiver) = watch::channel(false);
        all.insert(id.clone(), receiver);
        Ok(Asking { all: self, id, is_absent })
    }
}

impl Asking<'_> {
    async fn give_signs(&self) -> Infallible {
        loop {
            sleep(SIGN_EVERY).await;
            self.is_absent.send_replace(false);
        }
    }
}

/// Waits until another caller has ended. Returns false if it gives no sign any more.
async fn has_ended(other: &mut watch::Receiver<bool>) -> bool {
    loop {
        match timeout(PATIENCE, other.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return true,
            Err(_) => return false,
        }
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}

impl Client {
    /// The value of a key. If it is missing, and the group has no loader, `fill` computes it: one caller in the whole
    /// cluster does so, and all others wait for its value.
    ///
    /// `fill` returns `None` if there is no such key. The callers that wait get this answer, too, but it is not kept.
    /// `fill` may take long. It must not block its thread: then another caller computes the value, too. A Set or Remove
    /// of the key that is called meanwhile wins. A value that cannot be stored, because it is too large or a node
    /// cannot be reached, is still returned.
    ///
    /// In a group with a loader `fill` is not called. With tokens, the caller needs the right to Get and to Set.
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
    /// See [`FillError`].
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

    /// The same, but `fill` also says how long its value may be used.
    ///
    /// # Errors
    /// See [`FillError`].
    pub async fn get_or_fill_expiring<R, E>(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        fill: impl FnOnce() -> R,
    ) -> Result<Option<Value>, FillError<E>>
    where
        R: Future<Output = Result<Option<Expiring>, E>>,
    {
        let (key, deadline) = (key.into(), Instant::now() + self.inner.change_deadline);
        let asking = loop {
            let mut other = match self.inner.missing.begin(group, &key) {
                Ok(asking) => break asking,
                Err(other) => other,
            };
            let has_ended = timeout_at(deadline, has_ended(&mut other)).await;
            if !has_ended.map_err(|_| GetError::DeadlineExceeded)? {
                return self.ask_or_fill(group, key, fill).await;
            }
            // The other caller's value may be older than a Set that came before this call.
            let value = self.get(group, key.clone()).await?;
            if value.is_some() || *other.borrow() {
                return Ok(value);
            }
        };
        let value = tokio::select! {
            value = self.ask_or_fill(group, key, fill) => value?,
            never = asking.give_signs() => match never {},
        };
        asking.is_absent.send_replace(value.is_none());
        Ok(value)
    }

    /// Asks the nodes for the value, and computes it if this caller gets the turn.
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
        let request = cache::GetRequest { group: group.clone(), key: key.clone(), fill_token_wanted: true };
        let call = |mut client: Service, request| async move { client.get(request).await };
        let attempt = |node: Arc<Connection>, deadline| {
            self.inner.send(node.waiting.clone(), deadline, request.clone(), call)
        };
        let answer = self.try_nodes(self.inner.change_deadline, None, Failure::is_unavailable, attempt).await;
        let answer = answer.map_err(GetError::from)?;
        let Some(get_response::Outcome::FillToken(turn)) = answer.outcome else {
            return Ok(Answer::from_wire(answer)?.into_value());
        };
        let started = Instant::now();
        let mut request = cache::FillRequest { group, key, token: turn.token, ..Default::default() };
        let extension = cache::FillRequest { extend: true, ..request.clone() };
        let pause = turn.can_extend.then(|| Duration::from_millis(turn.lapses_in_ms) / EXTENSIONS);
        let result = tokio::select! {
            result = fill() => result,
            never = self.keep_turn(extension, pause) => match never {},
        };
        request.outcome = result.as_ref().ok().map(|value| match value {
            Some(filled) => fill_request::Outcome::Value(filled.value.clone()),
            None => fill_request::Outcome::NotFound(cache::NotFound {}),
        });
        request.ttl_ms = result.as_ref().ok().and_then(|filled| filled.as_ref()?.ttl).map(millis);
        // A request without an outcome gives the turn up, so that the next caller need not wait until it lapses.
        // Errors are ignored: the value is returned whether or not it could be stored.
        self.send_fill(request).await.ok();
        let value = |Expiring { value, ttl }| Value {
            bytes: value,
            source: Source::Loader,
            age: started.elapsed(),
            ttl,
        };
        Ok(result.map_err(FillError::Source)?.map(value))
    }

    /// Extends a turn after each pause until this is dropped; `None`: the node knows no extensions.
    async fn keep_turn(&self, extension: cache::FillRequest, pause: Option<Duration>) -> Infallible {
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
