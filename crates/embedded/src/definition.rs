//! Group definitions: the settings, value format and loader of a group.

use std::collections::HashMap;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_group::group::Settings;
use groupcache_group::loader::{FnLoader, LoadError, LoadManyRequest, LoadRequest, Loaded, Loader, NoLoader};
use groupcache_group::value::Key;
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
    pub(crate) loader: Arc<dyn Loader>,
    values: PhantomData<fn() -> (T, F)>,
}

impl<T, F> fmt::Debug for Definition<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definition").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl<T, F> Definition<T, F> {
    /// Defines a key-value group, which stores what the application writes and supports atomic operations.
    ///
    /// With [`Mode::Replicated`](crate::Mode::Replicated), every instance holds all entries. Otherwise, each entry is
    /// stored on [`Settings::copies`] instances.
    pub fn without_loader(settings: Settings, _format: F) -> Self {
        Definition { settings, loader: Arc::new(NoLoader), values: PhantomData }
    }
}

impl<T, F: Format<T>> Definition<T, F> {
    /// Defines a read-through group that calls `load` on a cache miss. `load` returns `None` if the key does not exist
    /// in the data source.
    pub fn with_loader<L, R, E>(settings: Settings, _format: F, load: L) -> Self
    where
        L: Fn(Load) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<Expiring<T>>, E>> + Send + 'static,
        E: Display,
    {
        let load = move |LoadRequest { group, key, deadline }| {
            let loading = text(&group, &key).map(|key| load(Load { key, deadline }));
            async move { to_loaded::<T, F>(&group, loading?.await) }
        };
        let loader = Arc::new(FnLoader::new(&*settings.name, load));
        Definition { settings, loader, values: PhantomData }
    }

    /// Defines a read-through group with a batch loader.
    ///
    /// `load` receives the keys that a [`Group::get_many`](crate::Group::get_many) missed in a single call. It omits
    /// keys that do not exist from the returned map.
    pub fn with_loader_of_many<L, R, E>(settings: Settings, _format: F, load: L) -> Self
    where
        L: Fn(LoadMany) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HashMap<String, Expiring<T>>, E>> + Send + 'static,
        E: Display,
    {
        let load = move |LoadManyRequest { group, keys, deadline }| {
            let keys: Result<Vec<_>, _> = keys.iter().map(|key| text(&group, key)).collect();
            let loading = keys.map(|keys| (load(LoadMany { keys: keys.clone(), deadline }), keys));
            async move {
                let (loading, keys) = loading?;
                let mut found = loading.await.map_err(|error| load_error(&group, UNKNOWN, &error))?;
                Ok(keys.iter().map(|key| to_loaded::<T, F>(&group, Ok::<_, E>(found.remove(key)))).collect())
            }
        };
        let loader = Arc::new(LoaderOfMany { name: Arc::clone(&settings.name), load });
        Definition { settings, loader, values: PhantomData }
    }
}

/// One result per key, in request order.
type LoadedMany = Result<Vec<Result<Loaded, LoadError>>, LoadError>;

struct LoaderOfMany<L> {
    name: Arc<str>,
    load: L,
}

impl<L, R> Loader for LoaderOfMany<L>
where
    L: Fn(LoadManyRequest) -> R + Send + Sync + 'static,
    R: Future<Output = LoadedMany> + Send + 'static,
{
    fn name(&self) -> &str {
        &self.name
    }

    fn max_keys(&self) -> usize {
        MAX_KEYS
    }

    fn load(
        &self,
        LoadRequest { group, key, deadline }: LoadRequest,
    ) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        let loading = (self.load)(LoadManyRequest { group, keys: vec![key], deadline });
        Box::pin(async { loading.await?.remove(0) })
    }

    fn load_many(&self, request: LoadManyRequest) -> BoxFuture<'_, LoadedMany> {
        Box::pin((self.load)(request))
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
