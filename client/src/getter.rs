//! Getters: the application's own functions that load missing keys, and their results.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use groupcache_proto::cache::LoadAttempt;
use parking_lot::Mutex;
use tonic::Code;
use tracing::{Instrument, Span};

use crate::answer::{Answer, Lookup, Source};
use crate::error::{GetError, LookupError};
use crate::source_view::SourceView;
use crate::stats::Counters;

/// Nodes do not distinguish deeper levels of getters that call the cache.
pub(crate) const MAX_DEPTH: u32 = 7;

tokio::task_local! {
    /// The depth of the calls that the running getter makes.
    static DEPTH: u32;
}

/// The number of getters that wait for the current task.
pub(crate) fn current_depth() -> u32 {
    DEPTH.try_with(|depth| *depth).unwrap_or(0)
}

/// What the getter of [`Client::get_or_load`](crate::client::Client::get_or_load) found for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Loaded {
    pub(crate) value: Option<Bytes>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) tags: Vec<String>,
    pub(crate) content_type: String,
    pub(crate) source_version: Option<u64>,
    is_declined: bool,
}

impl Loaded {
    /// The key has this value, which may be empty.
    pub fn value(value: impl Into<Bytes>) -> Self {
        Loaded { value: Some(value.into()), ..Loaded::not_found() }
    }

    /// The key does not exist. This is cached for the group's negative TTL.
    pub fn not_found() -> Self {
        Loaded {
            value: None,
            ttl: None,
            tags: Vec::new(),
            content_type: String::new(),
            source_version: None,
            is_declined: false,
        }
    }

    /// This getter will not load the key, for example because its process is shutting down. Unlike an error, this fails
    /// no other caller: one of them runs its own getter. If there is none, the call fails with the code `Cancelled`.
    pub fn declined() -> Self {
        Loaded { is_declined: true, ..Loaded::not_found() }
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
}

/// How a getter has ended for one key.
#[derive(Clone, Debug)]
pub(crate) enum KeyResult {
    Loaded(Loaded),
    /// Only the text of an error can reach the callers in other processes.
    Failed(String),
    Declined,
}

impl KeyResult {
    fn new(result: Result<Loaded, impl fmt::Display>) -> Self {
        match result {
            Ok(loaded) if loaded.is_declined => KeyResult::Declined,
            Ok(loaded) => KeyResult::Loaded(loaded),
            // The alternate form includes the causes of errors such as anyhow's.
            Err(error) => KeyResult::Failed(format!("{error:#}")),
        }
    }

    pub(crate) fn is_declined(&self) -> bool {
        matches!(self, KeyResult::Declined)
    }

    pub(crate) fn value_bytes(&self) -> usize {
        if let KeyResult::Loaded(Loaded { value: Some(value), .. }) = self { value.len() } else { 0 }
    }

    /// The result for a caller that does not get it from a node.
    pub(crate) fn into_lookup(self) -> Result<Lookup, LookupError> {
        match self {
            KeyResult::Loaded(Loaded { value, ttl, content_type, source_version, .. }) => {
                let answer =
                    Answer { bytes: value, source: Source::Loader, age: Duration::ZERO, ttl, source_version };
                Ok(Lookup {
                    content_type: Some(content_type).filter(|text| !text.is_empty()),
                    ..answer.into()
                })
            }
            KeyResult::Failed(message) => {
                let error = GetError::Failed { code: Code::Unknown, message };
                Err(LookupError { is_loader_failure: true, ..error.into() })
            }
            KeyResult::Declined => {
                let message = "the getter declined, and no other caller loaded the key".to_owned();
                Err(GetError::Failed { code: Code::Cancelled, message }.into())
            }
        }
    }
}

/// When the function of a getter is called. The future that it returns always runs in its own task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    AtOnce,
    InTask,
}

type Function = dyn Fn(Vec<Bytes>) -> BoxFuture<'static, Vec<KeyResult>> + Send + Sync;

/// The getter of one call. Clones share it.
#[derive(Clone)]
pub(crate) struct Getter(Arc<GetterState<Function>>);

struct GetterState<F: ?Sized> {
    /// The caller's span, because the getter runs in another task.
    span: Span,
    start: Start,
    /// The depth of its call.
    depth: u32,
    counters: Arc<Counters>,
    /// Set if its function returns what was read earlier, in this view.
    view: Option<SourceView>,
    is_abandoned: AtomicBool,
    /// What it has returned, in case that does not come back from the node.
    results: Mutex<BTreeMap<Bytes, KeyResult>>,
    function: F,
}

impl<F> GetterState<F> {
    fn new(function: F, start: Start, depth: u32, counters: Arc<Counters>) -> Self {
        GetterState {
            span: Span::current(),
            start,
            depth,
            counters,
            view: None,
            is_abandoned: AtomicBool::new(false),
            results: Mutex::default(),
            function,
        }
    }
}

impl GetterState<Function> {
    fn call(&self, keys: &[Bytes]) -> std::thread::Result<BoxFuture<'static, Vec<KeyResult>>> {
        std::panic::catch_unwind(AssertUnwindSafe(|| (self.function)(keys.to_vec())))
    }
}

impl fmt::Debug for Getter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Getter").finish_non_exhaustive()
    }
}

impl Getter {
    pub(crate) fn new<F, R, E>(function: F, start: Start, depth: u32, counters: Arc<Counters>) -> Self
    where
        F: Fn(Vec<Bytes>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Vec<Result<Loaded, E>>, E>> + Send + 'static,
        E: fmt::Display,
    {
        let function = move |keys: Vec<Bytes>| {
            let count = keys.len();
            let results = function(keys);
            async move {
                match results.await {
                    Ok(results) => results.into_iter().map(KeyResult::new).collect(),
                    Err(error) => vec![KeyResult::new(Err(error)); count],
                }
            }
            .boxed()
        };
        Getter(Arc::new(GetterState::new(function, start, depth, counters)))
    }

    /// The getter of one key, whose result was read in this view. It does not count as a call of a getter.
    pub(crate) fn offering(result: Loaded, view: SourceView, depth: u32) -> Self {
        let result = KeyResult::new(Ok::<_, Infallible>(result));
        let function = move |_: Vec<Bytes>| ready(vec![result.clone()]).boxed();
        let state = GetterState::new(function, Start::InTask, depth, Arc::default());
        Getter(Arc::new(GetterState { view: Some(view), ..state }))
    }

    /// True if it is [`Getter::offering`] a result, so that its call is no read of the application.
    pub(crate) fn is_offer(&self) -> bool {
        self.0.view.is_some()
    }

    /// Returns false, and records that the getter has declined, if its view is too old for one of these attempts (V4).
    pub(crate) fn accept(&self, attempts: &[LoadAttempt]) -> bool {
        let Some(age) = self.0.view.as_ref().map(SourceView::age) else { return true };
        let is_covered = |attempt: &LoadAttempt| {
            attempt.max_view_age_ms.is_some_and(|allowed| age < Duration::from_millis(allowed))
        };
        if attempts.iter().all(is_covered) {
            return true;
        }
        self.0
            .results
            .lock()
            .extend(attempts.iter().map(|attempt| (attempt.key.clone(), KeyResult::Declined)));
        false
    }

    /// The future returns exactly one result per key: a missing one is an error, so that it is never cached as "not
    /// found".
    pub(crate) fn run(&self, keys: Vec<Bytes>) -> impl Future<Output = Vec<KeyResult>> + use<> {
        let state = self.0.clone();
        state.counters.getter_calls.add(1);
        let called = (state.start == Start::AtOnce).then(|| state.call(&keys));
        async move {
            let running = async {
                let results = called.unwrap_or_else(|| state.call(&keys))?;
                AssertUnwindSafe(results).catch_unwind().await
            };
            let count = keys.len();
            let results = match DEPTH.scope(state.depth + 1, running).instrument(state.span.clone()).await {
                Ok(results) if results.len() == count => results,
                Ok(results) => {
                    let message = format!("the getter returned {} results for {count} keys", results.len());
                    vec![KeyResult::Failed(message); count]
                }
                Err(_) => vec![KeyResult::Failed("the getter panicked".to_owned()); count],
            };
            state.results.lock().extend(keys.into_iter().zip(results.iter().cloned()));
            results
        }
    }

    /// The last result for a key.
    pub(crate) fn result(&self, key: &[u8]) -> Option<KeyResult> {
        self.0.results.lock().get(key).cloned()
    }

    pub(crate) fn has_declined(&self, key: &[u8]) -> bool {
        self.0.results.lock().get(key).is_some_and(KeyResult::is_declined)
    }

    pub(crate) fn largest_value_bytes(&self) -> usize {
        self.0.results.lock().values().map(KeyResult::value_bytes).max().unwrap_or(0)
    }

    /// Notes that its caller has left without an answer.
    pub(crate) fn abandon(&self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.is_abandoned.load(Ordering::Relaxed)
    }
}
