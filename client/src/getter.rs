//! Getters: the application's own functions that load missing keys, and their results.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tracing::{Instrument, Span};

use crate::answer::{Source, Value};

/// What the getter of [`Client::get_or_load`](crate::client::Client::get_or_load) found for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Loaded {
    pub(crate) value: Option<Bytes>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) tags: Vec<String>,
    pub(crate) content_type: String,
    pub(crate) source_version: Option<u64>,
}

impl Loaded {
    /// The key has this value, which may be empty.
    pub fn value(value: impl Into<Bytes>) -> Self {
        Loaded { value: Some(value.into()), ..Loaded::not_found() }
    }

    /// The key does not exist. This is cached for the group's negative TTL.
    pub fn not_found() -> Self {
        Loaded { value: None, ttl: None, tags: Vec::new(), content_type: String::new(), source_version: None }
    }

    /// Sets a TTL, which is capped at the group's. With zero, the result is returned but not cached.
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sets the tags by which [`remove_tags`](crate::client::Client::remove_tags) invalidates the result. With more
    /// than 1,024 tags, 255 bytes in one or 16 KiB in total, the result is not cached.
    pub fn with_tags(mut self, tags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.tags = tags.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the value's media type: up to 255 printable ASCII characters.
    pub fn with_content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = content_type.into();
        self
    }

    /// Sets the value's version in the data source. It is not cached if the cache knows of a newer version.
    pub fn with_source_version(mut self, version: u64) -> Self {
        self.source_version = Some(version);
        self
    }

    pub(crate) fn into_value(self) -> Option<Value> {
        self.value.map(|bytes| Value { bytes, source: Source::Loader, age: Duration::ZERO, ttl: self.ttl })
    }
}

/// The error of a getter. Only its text can reach the callers in other processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GetterError(pub(crate) String);

impl GetterError {
    fn new(error: impl fmt::Display) -> Self {
        // The alternate form includes the causes of errors such as anyhow's.
        GetterError(format!("{error:#}"))
    }
}

pub(crate) type KeyResult = Result<Loaded, GetterError>;

type Function = dyn Fn(Vec<Bytes>) -> BoxFuture<'static, Result<Vec<KeyResult>, GetterError>> + Send + Sync;

/// The getter of one call.
#[derive(Clone)]
pub(crate) struct Getter {
    function: Arc<Function>,
    /// The caller's span, because the getter runs in another task.
    span: Span,
}

impl fmt::Debug for Getter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Getter").finish_non_exhaustive()
    }
}

impl Getter {
    pub(crate) fn new<F, R, E>(function: F) -> Self
    where
        F: Fn(Vec<Bytes>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Vec<Result<Loaded, E>>, E>> + Send + 'static,
        E: fmt::Display,
    {
        let function = move |keys| {
            let results = function(keys);
            async move {
                let results = results.await.map_err(GetterError::new)?;
                Ok(results.into_iter().map(|result| result.map_err(GetterError::new)).collect())
            }
            .boxed()
        };
        Getter { function: Arc::new(function), span: Span::current() }
    }

    /// Returns exactly one result per key. A missing result is an error, so that it is never cached as "not found".
    pub(crate) async fn run(&self, keys: Vec<Bytes>) -> Vec<KeyResult> {
        let count = keys.len();
        let running = async { (self.function)(keys).await }.instrument(self.span.clone());
        let error = match AssertUnwindSafe(running).catch_unwind().await {
            Ok(Ok(results)) if results.len() == count => return results,
            Ok(Ok(results)) => {
                GetterError(format!("the getter returned {} results for {count} keys", results.len()))
            }
            Ok(Err(error)) => error,
            Err(_) => GetterError::new("the getter panicked"),
        };
        vec![Err(error); count]
    }
}
