//! The interface to the source of truth. Concurrent Gets of a missing key share one load, and loads can be batched.

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, KeyError, Outcome};
use thiserror::Error;
use tokio::time::Instant;

mod answer;

pub use answer::{ReservedMemory, SourceAnswer, SourceError, SourceStatus};

/// Loads keys that no node has cached. To use a closure, see [`FnLoader`].
pub trait Loader: Send + Sync + 'static {
    /// The loader's name, for errors and metrics.
    fn name(&self) -> &str;

    /// False if there is no source, which makes the group a key-value group: it holds only values that are Set or
    /// filled. See [`NoLoader`].
    fn knows_values(&self) -> bool {
        true
    }

    /// Lets this project's crates recognize their own loaders. A wrapper passes the call on.
    #[doc(hidden)]
    fn as_any(&self) -> Option<&dyn std::any::Any> {
        None
    }

    /// How many loads the source takes at once right now; 0 while it fails. A wrapper passes the call on.
    #[doc(hidden)]
    fn capacity(&self) -> usize {
        usize::MAX
    }

    /// True while a change feed of the source is not caught up, so that invalidations arrive late.
    #[doc(hidden)]
    fn has_late_feed(&self) -> bool {
        false
    }

    /// Admission control: waits until the load may be sent. Until then the load is cancelled with its last waiter,
    /// without reaching the source. Only loaders that limit their concurrency need to implement this. The future is
    /// dropped when no Get waits any more: by `request.deadline`, unless a Get with a later deadline joins.
    fn admit<'a>(&'a self, request: &'a LoadRequest) -> BoxFuture<'a, Result<Admission, LoadError>> {
        let _ = request;
        Box::pin(std::future::ready(Ok(Admission::free())))
    }

    /// Like [`Loader::admit`], for a queue that rejects loads that would end too late. The group calls this
    /// method instead, which calls `admit` by default.
    fn admit_by_deadline<'a>(
        &'a self,
        request: &'a LoadRequest,
        deadline: LatestDeadline<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        let _ = deadline;
        self.admit(request)
    }

    /// Like [`Loader::admit_by_deadline`], which it calls by default, for a queue that prefers popular keys. The future
    /// is polled again when a Get joins the load.
    #[doc(hidden)]
    fn admit_by_demand<'a>(
        &'a self,
        request: &'a LoadRequest,
        deadline: LatestDeadline<'a>,
        waiters: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        let _ = waiters;
        self.admit_by_deadline(request, deadline)
    }

    /// Loads a key from the source. The future is dropped at `request.deadline`.
    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>>;

    /// The maximum number of keys per call of [`Loader::load_many`]; 1 if the loader does not support batching.
    fn max_keys(&self) -> usize {
        1
    }

    /// Loads several keys in one call, and returns one result per key, in order. An error for the whole call applies to
    /// all keys. The future is dropped at `request.deadline`. [`Loader::admit`] is called once for the batch.
    fn load_many(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<Loaded, LoadError>>, LoadError>> {
        let message = format!(
            "loader {} loads one key per call, but was asked for {} in group {}; do not exceed max_keys",
            self.name(),
            request.keys.len(),
            request.group
        );
        Box::pin(std::future::ready(Err(LoadError::Failed { code: UNIMPLEMENTED, message: message.into() })))
    }

    /// Like [`Loader::load`], for a source that has metadata, validators or answers other than values. The group calls
    /// only this method, which calls `load` by default.
    ///
    /// If the group has a value with validators, `cached` is its metadata, and the loader may answer
    /// [`SourceAnswer::not_modified`]. Otherwise `cached` is empty.
    fn load_with_metadata(
        &self,
        request: LoadRequest,
        cached: Metadata,
    ) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
        let _ = cached;
        Box::pin(self.load(request).ok_into().err_into())
    }

    /// Relates to [`Loader::load_many`] as [`Loader::load_with_metadata`] does to `load`. Batches are unconditional.
    fn load_many_with_metadata(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<SourceAnswer, SourceError>>, SourceError>> {
        Box::pin(async move {
            let results = self.load_many(request).await?.into_iter();
            Ok(results.map(|result| Ok(result?.into())).collect())
        })
    }

    /// Replaces [`Loader::load_many_with_metadata`] for a loader whose results arrive one by one. A wrapper passes the
    /// call on.
    #[doc(hidden)]
    fn load_each(&self, request: &LoadManyRequest) -> Option<KeyResults<'_>> {
        let _ = request;
        None
    }
}

/// One result for each key of a batch, with the key's position, in any order.
#[doc(hidden)]
pub type KeyResults<'a> = BoxStream<'a, (usize, Result<SourceAnswer, SourceError>)>;

/// The gRPC status code UNIMPLEMENTED.
const UNIMPLEMENTED: i32 = 12;

/// Returns the latest deadline of the Gets that wait for a load. It moves later when other Gets join.
pub type LatestDeadline<'a> = &'a (dyn Fn() -> Instant + Sync);

/// Returns how many Gets wait for a load; for a batch, the most that wait for one of its keys.
#[doc(hidden)]
pub type WaiterCount<'a> = &'a (dyn Fn() -> usize + Sync);

/// A permit to send a load, held until the load ends.
pub struct Admission {
    _place: Option<Box<dyn Send>>,
    #[doc(hidden)]
    pub extra_time: Duration,
}

impl std::fmt::Debug for Admission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admission").finish_non_exhaustive()
    }
}

impl Admission {
    /// For loaders without a limit.
    #[must_use]
    pub fn free() -> Self {
        Admission { _place: None, extra_time: Duration::ZERO }
    }

    /// Holds `place`, such as a semaphore permit, until the load ends.
    #[must_use]
    pub fn holding(place: impl Send + 'static) -> Self {
        Admission { _place: Some(Box::new(place)), extra_time: Duration::ZERO }
    }

    /// Gives the load this much time beyond the group's load timeout. For a loader that enforces a timeout itself, and
    /// does not count the time that the load waits for local resources.
    #[must_use]
    pub fn with_extra_time(self, extra_time: Duration) -> Self {
        Admission { extra_time, ..self }
    }
}

/// A request for one key.
#[derive(Clone, Debug)]
pub struct LoadRequest {
    /// The group's name.
    pub group: Arc<str>,
    /// The key.
    pub key: Key,
    /// When the load times out.
    pub deadline: Instant,
}

/// A request for several keys.
#[derive(Clone, Debug)]
pub struct LoadManyRequest {
    /// The group's name.
    pub group: Arc<str>,
    /// The keys: at most [`Loader::max_keys`], without duplicates.
    pub keys: Vec<Key>,
    /// When the whole call times out.
    pub deadline: Instant,
}

/// The result of loading a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The value, or "no such key".
    pub outcome: Outcome,
    /// How long the entry may be cached; the group's TTL applies if it is shorter. `None`: the loader sets no limit.
    /// Zero: the value is served but not cached.
    pub ttl: Option<Duration>,
    /// The source's own version of the value.
    pub version: Option<u64>,
}

impl Loaded {
    /// A value without a TTL or version.
    #[must_use]
    pub fn value(bytes: impl Into<bytes::Bytes>) -> Self {
        Loaded { outcome: Outcome::Value(bytes.into()), ttl: None, version: None }
    }

    /// "No such key".
    #[must_use]
    pub fn not_found() -> Self {
        Loaded { outcome: Outcome::NotFound, ttl: None, version: None }
    }
}

/// Why a load failed. Callers react differently to each variant. Cheap to clone, because every waiter gets it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    /// The source failed. All waiting Gets fail, and nothing is cached.
    #[error("{message}")]
    Failed {
        /// The closest gRPC status code.
        code: i32,
        /// The loader's name, and what went wrong.
        message: Arc<str>,
    },
    /// The load was not started, because a limit was reached. The caller may retry later.
    #[error("{message}")]
    Overloaded {
        /// Which limit of which loader was reached.
        message: Arc<str>,
        /// When the caller should retry.
        retry_after: Duration,
    },
}

impl LoadError {
    /// A bug in this process or in the loader: the gRPC status INTERNAL.
    #[doc(hidden)]
    pub fn internal(message: String) -> Self {
        const INTERNAL: i32 = 13;
        LoadError::Failed { code: INTERNAL, message: message.into() }
    }

    /// An invalid key, which never reaches the loader: the gRPC status INVALID_ARGUMENT.
    #[doc(hidden)]
    pub fn invalid_key(error: KeyError) -> Self {
        const INVALID_ARGUMENT: i32 = 3;
        LoadError::Failed { code: INVALID_ARGUMENT, message: error.to_string().into() }
    }
}

/// The placeholder loader of key-value groups, which hold only values that are Set or filled.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoLoader;

impl Loader for NoLoader {
    fn name(&self) -> &str {
        "none"
    }

    fn knows_values(&self) -> bool {
        false
    }

    fn load(&self, _: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        Box::pin(std::future::ready(Ok(Loaded::not_found())))
    }
}

/// A loader made of a name and an async closure.
pub struct FnLoader<F> {
    name: String,
    load: F,
}

impl<F> std::fmt::Debug for FnLoader<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FnLoader").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<F, R> FnLoader<F>
where
    F: Fn(LoadRequest) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Loaded, LoadError>> + Send + 'static,
{
    /// A loader that calls `load`.
    pub fn new(name: impl Into<String>, load: F) -> Self {
        FnLoader { name: name.into(), load }
    }
}

impl<F, R> Loader for FnLoader<F>
where
    F: Fn(LoadRequest) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Loaded, LoadError>> + Send + 'static,
{
    fn name(&self) -> &str {
        &self.name
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        Box::pin((self.load)(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_loader_without_batching_rejects_several_keys() {
        let one = FnLoader::new("one", |_: LoadRequest| async { Ok(Loaded::not_found()) });
        assert_eq!(one.max_keys(), 1);
        let keys = vec![Key::new("a", 10).unwrap(), Key::new("b", 10).unwrap()];
        let request = LoadManyRequest { group: "users".into(), keys, deadline: Instant::now() };
        let Err(LoadError::Failed { code, message }) = one.load_many(request).await else {
            panic!("it answered");
        };
        assert_eq!(code, UNIMPLEMENTED);
        assert!(
            message.contains("loader one loads one key per call, but was asked for 2 in group users"),
            "{message}"
        );
    }
}
