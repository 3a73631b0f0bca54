//! Group definitions: the settings, value format and loader of a group.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::loader::{
    KeyResults, LoadError, LoadManyRequest, LoadRequest, LoadResult, Loaded, Loader, LoaderStatus,
    SourceAnswer, SourceError, all_at_once,
};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::format::{Format, Json};

/// The gRPC status codes for a loader error and for a key that is not UTF-8.
const UNKNOWN: i32 = 2;
const INVALID_ARGUMENT: i32 = 3;

/// The maximum number of keys per call of a batch loader, the same as on dedicated nodes.
const MAX_KEYS: usize = 256;

/// A value with its own TTL. Use `value.into()` for a value that uses the group's TTL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring<T> {
    /// The value.
    pub value: T,
    /// The TTL of the value, capped at the group's TTL. `None` uses the group's TTL. With a TTL of zero, the value is
    /// returned but not cached.
    pub ttl: Option<Duration>,
}

impl<T> From<T> for Expiring<T> {
    fn from(value: T) -> Self {
        Expiring { value, ttl: None }
    }
}

/// A loader's result with tags, by which [`Group::remove_tags`](crate::Group::remove_tags) invalidates it. See
/// [`Definition::with_tagged_loader`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tagged<T> {
    /// The value; `None` if the key does not exist in the data source.
    pub value: Option<Expiring<T>>,
    /// At most 1,024 tags of 1 to 255 bytes each, and 16 KiB in total. A result over these limits is returned but not
    /// cached.
    pub tags: Vec<String>,
}

impl<T> Tagged<T> {
    /// A value with these tags and the group's TTL.
    pub fn new(value: T, tags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Tagged::expiring(Some(value.into()), tags)
    }

    /// A value with its own TTL, or `None` for a key that does not exist, with these tags.
    pub fn expiring(value: Option<Expiring<T>>, tags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Tagged { value, tags: tags.into_iter().map(Into::into).collect() }
    }

    fn without_tags(value: Option<Expiring<T>>) -> Self {
        Tagged { value, tags: Vec::new() }
    }

    fn encode<F: Format<T>>(self, group: &str) -> LoadResult {
        let mut metadata = Metadata::NONE;
        metadata.set_source_tags(self.tags);
        Ok(SourceAnswer::new(to_loaded::<T, F>(group, Ok::<_, Infallible>(self.value))?, metadata))
    }
}

/// The argument of a loader. See [`Definition::with_loader`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Load {
    /// The key to load.
    pub key: String,
    /// When the load is canceled: [`Settings::load_timeout`] after it started. This is independent of any caller's
    /// deadline, because several callers can share one load.
    pub deadline: Instant,
}

/// The argument of a batch loader. See [`Definition::with_loader_of_many`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LoadMany {
    /// The keys to load: at most 256, without duplicates.
    pub keys: Vec<String>,
    /// When the load is canceled. See [`Load::deadline`].
    pub deadline: Instant,
}

/// The definition of a group with values of type `T`, stored in the [`Format`] `F`.
///
/// Pass it to [`Cache::add_group`](crate::Cache::add_group) or [`Running::add_group`](crate::Running::add_group).
pub struct Definition<T, F = Json> {
    pub(crate) settings: Settings,
    pub(crate) loading: Loading,
    values: PhantomData<fn() -> (T, F)>,
}

impl<T, F> fmt::Debug for Definition<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definition").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl<T, F> Definition<T, F> {
    /// Sets what a key-value group does when it is full. With [`Eviction::Forbidden`], a write that needs more memory
    /// fails with an error for which [`Error::is_full`](crate::Error::is_full) is true.
    #[must_use]
    pub fn eviction(self, eviction: Eviction) -> Self {
        Definition { settings: Settings { eviction, ..self.settings }, ..self }
    }

    /// Sets whether a Remove or Set goes only to the instances that may have its key, as it does by default while the
    /// membership is stable. It has no effect on a key-value group.
    #[must_use]
    pub fn direct_writes(self, is_enabled: bool) -> Self {
        Definition { settings: Settings { direct_writes: is_enabled, ..self.settings }, ..self }
    }

    /// Sets whether an Owned read-through group keeps a copy of each key in every zone that reads it.
    #[must_use]
    pub fn zone_copies(self, is_enabled: bool) -> Self {
        Definition { settings: Settings { zone_copies: is_enabled, ..self.settings }, ..self }
    }

    /// Defines a key-value group, which stores what the application writes and supports atomic operations.
    ///
    /// With [`Mode::Replicated`](crate::Mode::Replicated), every instance holds all entries. Otherwise, each entry is
    /// stored on [`Settings::copies`] instances.
    pub fn without_loader(settings: Settings, _format: F) -> Self {
        Definition { settings, loading: Loading::None, values: PhantomData }
    }
}

impl<T, F: Format<T>> Definition<T, F> {
    /// Defines a read-through group that calls `load` on a cache miss. `load` returns `None` if the key does not exist
    /// in the data source.
    pub fn with_loader<L, R, E>(settings: Settings, format: F, load: L) -> Self
    where
        L: Fn(Load) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<Expiring<T>>, E>> + Send + 'static,
        E: Display,
    {
        Self::with_tagged_loader(settings, format, move |request| {
            let loading = load(request);
            async move { loading.await.map(Tagged::without_tags) }
        })
    }

    /// Like [`Definition::with_loader`], but `load` also returns the tags of its result.
    pub fn with_tagged_loader<L, R, E>(settings: Settings, _format: F, load: L) -> Self
    where
        L: Fn(Load) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Tagged<T>, E>> + Send + 'static,
        E: Display,
    {
        let load = move |LoadManyRequest { group, keys, deadline }| {
            let loading = text(&group, &keys[0]).map(|key| load(Load { key, deadline }));
            async move {
                let found = loading?.await.map_err(|error| load_error(&group, UNKNOWN, &error))?;
                Ok(vec![found.encode::<F>(&group)])
            }
        };
        let loader = Arc::new(EncodingLoader { name: Arc::clone(&settings.name), max_keys: 1, load });
        Definition { settings, loading: Loading::ByLoader(loader), values: PhantomData }
    }

    /// Defines a read-through group with a batch loader.
    ///
    /// `load` receives the keys that a [`Group::get_many`](crate::Group::get_many) missed in a single call. It omits
    /// keys that do not exist from the returned map.
    pub fn with_loader_of_many<L, R, E>(settings: Settings, format: F, load: L) -> Self
    where
        L: Fn(LoadMany) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HashMap<String, Expiring<T>>, E>> + Send + 'static,
        E: Display,
    {
        Self::with_tagged_loader_of_many(settings, format, move |request| {
            let loading = load(request);
            async move {
                let found = loading.await?.into_iter();
                Ok::<_, E>(found.map(|(key, value)| (key, Tagged::without_tags(Some(value)))).collect())
            }
        })
    }

    /// Like [`Definition::with_loader_of_many`], but `load` also returns the tags of each result.
    pub fn with_tagged_loader_of_many<L, R, E>(settings: Settings, _format: F, load: L) -> Self
    where
        L: Fn(LoadMany) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HashMap<String, Tagged<T>>, E>> + Send + 'static,
        E: Display,
    {
        let load = move |LoadManyRequest { group, keys, deadline }| {
            let keys: Result<Vec<_>, _> = keys.iter().map(|key| text(&group, key)).collect();
            let loading = keys.map(|keys| (load(LoadMany { keys: keys.clone(), deadline }), keys));
            async move {
                let (loading, keys) = loading?;
                let mut found = loading.await.map_err(|error| load_error(&group, UNKNOWN, &error))?;
                let results = keys.iter().map(|key| found.remove(key).unwrap_or(Tagged::without_tags(None)));
                Ok(results.map(|result| result.encode::<F>(&group)).collect())
            }
        };
        let loader = Arc::new(EncodingLoader { name: Arc::clone(&settings.name), max_keys: MAX_KEYS, load });
        Definition { settings, loading: Loading::ByLoader(loader), values: PhantomData }
    }
}

/// One result per key, in request order.
type Answers = Result<Vec<LoadResult>, SourceError>;

/// Calls the application's loader with 1 to `max_keys` keys.
struct EncodingLoader<L> {
    name: Arc<str>,
    max_keys: usize,
    load: L,
}

impl<L, R> Loader for EncodingLoader<L>
where
    L: Fn(LoadManyRequest) -> R + Send + Sync + 'static,
    R: Future<Output = Answers> + Send + 'static,
{
    fn name(&self) -> &str {
        &self.name
    }

    fn status(&self) -> LoaderStatus {
        LoaderStatus { max_keys: self.max_keys, ..LoaderStatus::default() }
    }

    fn load(
        &self,
        LoadRequest { group, key, deadline }: LoadRequest,
        _: Metadata,
    ) -> BoxFuture<'_, LoadResult> {
        let loading = (self.load)(LoadManyRequest { group, keys: vec![key], deadline });
        Box::pin(async { loading.await?.remove(0) })
    }

    fn load_many(&self, request: LoadManyRequest) -> KeyResults<'_> {
        all_at_once(&self.name, request.keys.len(), (self.load)(request))
    }
}

fn text(group: &str, key: &Key) -> Result<String, LoadError> {
    let text = String::from_utf8(key.as_bytes().to_vec());
    text.map_err(|_| load_error(group, INVALID_ARGUMENT, &"the key is not UTF-8"))
}

/// Encodes the result of the application's loader for the cache.
pub(crate) fn to_loaded<T, F: Format<T>>(
    group: &str,
    result: Result<Option<Expiring<T>>, impl Display>,
) -> Result<Loaded, LoadError> {
    let Some(Expiring { value, ttl }) = result.map_err(|error| load_error(group, UNKNOWN, &error))? else {
        return Ok(Loaded::not_found());
    };
    let bytes = F::encode(&value).map_err(|error| load_error(group, UNKNOWN, &error))?;
    Ok(Loaded { ttl, ..Loaded::value(bytes) })
}

fn load_error(group: &str, code: i32, cause: &dyn Display) -> LoadError {
    LoadError::Failed { code, message: format!("{group}: {cause}").into() }
}
