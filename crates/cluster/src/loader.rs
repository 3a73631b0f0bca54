//! The interface to the source of truth. Concurrent Gets of a missing key share one load, and loads can be batched.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt};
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

    /// What the source can take right now.
    fn status(&self) -> LoaderStatus {
        LoaderStatus::default()
    }

    /// Admission control: waits until the load of `key`, or of a batch that begins with it, may be sent. Only loaders
    /// that limit their concurrency implement this.
    ///
    /// The future is polled again when a Get joins the load, and dropped when the last one leaves.
    fn admit<'a>(
        &'a self,
        _key: &'a Key,
        _deadline: LatestDeadline<'a>,
        _waiters: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        Box::pin(std::future::ready(Ok(Admission::free())))
    }

    /// Loads a key from the source. The future is dropped at `request.deadline`.
    ///
    /// If the group has a value with validators, `cached` is its metadata, and the loader may answer
    /// [`SourceAnswer::not_modified`]. Otherwise `cached` is empty.
    fn load(&self, request: LoadRequest, cached: Metadata) -> BoxFuture<'_, LoadResult>;

    /// Loads several keys unconditionally; by default, one after the other. The stream is dropped at
    /// `request.deadline`. For a source that answers all keys at once, see [`all_at_once`].
    fn load_many(&self, LoadManyRequest { group, keys, deadline }: LoadManyRequest) -> KeyResults<'_> {
        let load = move |key| self.load(LoadRequest { group: group.clone(), key, deadline }, Metadata::NONE);
        stream::iter(keys).then(load).enumerate().boxed()
    }
}

/// What a source can take right now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoaderStatus {
    /// The maximum number of keys per call of [`Loader::load_many`]; 1 if the source has no such call.
    pub max_keys: usize,
    /// How many loads it takes at once; 0 while it fails.
    pub capacity: usize,
    /// True while one of its change feeds is not caught up, so that invalidations arrive late.
    pub has_late_feed: bool,
}

impl Default for LoaderStatus {
    fn default() -> Self {
        LoaderStatus { max_keys: 1, capacity: usize::MAX, has_late_feed: false }
    }
}

/// The result of loading one key.
pub type LoadResult = Result<SourceAnswer, SourceError>;

/// One result for each key of a batch, with the key's position, in any order.
pub type KeyResults<'a> = BoxStream<'a, (usize, LoadResult)>;

/// The results of a call that answers all of its `keys` together and in order. If it fails, each key does.
pub fn all_at_once<'a>(
    loader: &'a str,
    keys: usize,
    call: impl Future<Output = Result<Vec<LoadResult>, SourceError>> + Send + 'a,
) -> KeyResults<'a> {
    let checked = call.map(move |results| match results {
        Ok(results) if results.len() == keys => results,
        Ok(results) => {
            let count = results.len();
            let message = format!(
                "{loader}: {count} results for {keys} keys in one call; the loader must return one result per key"
            );
            vec![Err(LoadError::internal(message).into()); keys]
        }
        Err(error) => vec![Err(error); keys],
    });
    checked.map(stream::iter).flatten_stream().enumerate().boxed()
}

/// Returns the latest deadline of the Gets that wait for a load. It moves later when other Gets join.
pub type LatestDeadline<'a> = &'a (dyn Fn() -> Instant + Sync);

/// Returns how many Gets wait for a load; for a batch, the most that wait for one of its keys.
pub type WaiterCount<'a> = &'a (dyn Fn() -> usize + Sync);

/// A permit to send a load, held until the load ends.
pub struct Admission {
    _place: Option<Box<dyn Send>>,
    /// See [`Admission::with_extra_time`].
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
    /// The keys: at most [`LoaderStatus::max_keys`], without duplicates.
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
    pub fn internal(message: String) -> Self {
        const INTERNAL: i32 = 13;
        LoadError::Failed { code: INTERNAL, message: message.into() }
    }

    /// An invalid key, which never reaches the loader: the gRPC status INVALID_ARGUMENT.
    pub fn invalid_key(error: KeyError) -> Self {
        const INVALID_ARGUMENT: i32 = 3;
        LoadError::Failed { code: INVALID_ARGUMENT, message: error.to_string().into() }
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

    fn load(&self, request: LoadRequest, _: Metadata) -> BoxFuture<'_, LoadResult> {
        Box::pin((self.load)(request).ok_into().err_into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_loader_without_batching_answers_several_keys_singly() {
        let echo =
            FnLoader::new(
                "echo",
                |request: LoadRequest| async move { Ok(Loaded::value(request.key.to_bytes())) },
            );
        let keys = vec![Key::new("a", 10).unwrap(), Key::new("b", 10).unwrap()];
        let request = LoadManyRequest { group: "users".into(), keys, deadline: Instant::now() };
        let results: Vec<_> = echo.load_many(request).collect().await;
        assert_eq!(results, [(0, Ok(Loaded::value("a").into())), (1, Ok(Loaded::value("b").into()))]);
    }
}
