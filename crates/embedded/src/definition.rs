//! What a group is made of: its settings, the format of its values, and the application's function that loads them.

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

/// gRPC's codes for a source that fails, and for a key that is not UTF-8.
const UNKNOWN: i32 = 2;
const INVALID_ARGUMENT: i32 = 3;

/// Most keys in one call of a loader for several keys, as for the loaders of nodes.
const MAX_KEYS: usize = 256;

/// A value with its own ttl. `value.into()` makes one that has only the group's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring<T> {
    /// The value.
    pub value: T,
    /// How long it may be used, if that is shorter than the group's ttl; `None`: the group's ttl. With zero it is
    /// returned, but not kept.
    pub ttl: Option<Duration>,
}

impl<T> From<T> for Expiring<T> {
    fn from(value: T) -> Self {
        Expiring { value, ttl: None }
    }
}

/// What a loader is asked for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Load {
    /// The missing key.
    pub key: String,
    /// When the load is dropped: [`Settings::load_timeout`] after its start. It is not the deadline of any caller,
    /// because others may wait for the same load.
    pub deadline: Instant,
}

/// What a loader for several keys is asked for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LoadMany {
    /// The missing keys: at most 256, each once.
    pub keys: Vec<String>,
    /// As [`Load::deadline`].
    pub deadline: Instant,
}

/// A group for [`Cache::add_group`](crate::Cache::add_group) or [`Running::add_group`](crate::Running::add_group).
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
    /// A group without a source. It holds what is set and filled in, and has the atomic operations. With
    /// [`Mode::Replicated`](crate::Mode::Replicated) every instance holds all of it, otherwise each entry is at
    /// [`Settings::copies`] instances.
    pub fn without_loader(settings: Settings, _format: F) -> Self {
        Definition { settings, loader: Arc::new(NoLoader), values: PhantomData }
    }
}

impl<T, F: Format<T>> Definition<T, F> {
    /// A group whose missing keys `load` reads from the source. It returns `None` if the source has no such key.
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

    /// The same, but `load` gets the keys that a [`Group::get_many`](crate::Group::get_many) misses in one call. Its
    /// result leaves out the keys that the source does not have.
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

/// The results for several keys, in their order.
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

/// Converts the result of the application's function for the cache.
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
