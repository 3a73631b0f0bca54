//! Loader settings for tests, and direct calls of a loader.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use groupcache_cluster::loader::{LoadError, LoadManyRequest, LoadRequest, LoadResult, Loaded, Loader};
use groupcache_member::configuration::{BreakerSettings, LoaderKind, LoaderSettings};
use groupcache_settings::credentials::Credentials;
use groupcache_sources::loaders::{CacheLimits, Loaders};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::time::Instant;

/// Longer than a busy host needs for all loads of a test.
pub(crate) const LONG: Duration = Duration::from_secs(300);

/// The limits of the groups that load.
pub(crate) const CACHE_LIMITS: CacheLimits =
    CacheLimits { max_value_bytes: 1 << 20, ttl: None, negative_ttl: None };

pub(crate) fn settings(kind: LoaderKind) -> LoaderSettings {
    let breaker = BreakerSettings {
        failure_percent: 50,
        window: Duration::from_secs(10),
        open: Duration::from_secs(5),
    };
    LoaderSettings {
        name: "source".into(),
        kind,
        tls: None,
        tag_headers: None,
        sharing: None,
        credentials: Credentials::default(),
        timeout: Duration::from_secs(20),
        max_in_flight: 64,
        max_queued: 64,
        queue_timeout: None,
        max_attempts: 1,
        breaker,
    }
}

pub(crate) fn key(key: &impl ToString) -> Key {
    Key::new(key.to_string(), 100).unwrap()
}

pub(crate) fn deadline() -> Instant {
    Instant::now() + LONG
}

pub(crate) async fn load(loader: &Arc<dyn Loader>, group: &str, key: Key) -> Result<Loaded, LoadError> {
    let request = LoadRequest { group: group.into(), key, deadline: deadline() };
    let _admission = loader.admit(&request.key, &deadline, &|| 1).await?;
    loaded(loader.load(request, Metadata::NONE).await)
}

pub(crate) fn loaded(result: LoadResult) -> Result<Loaded, LoadError> {
    result.map_err(|failure| failure.error)?.into_loaded()
}

/// The results of a source, which answers in the order of the keys.
pub(crate) async fn load_many(loader: &Arc<dyn Loader>, group: &str, keys: Vec<Key>) -> Vec<LoadResult> {
    let request = LoadManyRequest { group: group.into(), keys, deadline: deadline() };
    loader.load_many(request).map(|(_, result)| result).collect().await
}

/// The loader of the group `users`.
pub(crate) fn make_loader(loaders: &Loaders, settings: LoaderSettings) -> Arc<dyn Loader> {
    Arc::clone(loaders.make(&[("users".into(), CACHE_LIMITS, settings)])[0].loader().unwrap())
}
