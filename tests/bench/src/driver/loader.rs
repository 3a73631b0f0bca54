//! The loader of all systems under test. Each key is loaded once, while the caches are filled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use groupcache_cluster::loader::{FnLoader, LoadError, LoadRequest, Loaded, Loader};

use crate::keys;

/// A key with this prefix takes [`SLOW_LOAD`] to load and is never cached.
pub(crate) const SLOW_PREFIX: &str = "slow:";
pub(crate) const SLOW_LOAD: Duration = Duration::from_millis(50);

/// A loader that can be disabled.
#[derive(Clone, Debug, Default)]
pub(super) struct BenchLoader {
    ended: Arc<AtomicBool>,
}

impl BenchLoader {
    /// Makes every later load fail, so that a miss is detected.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }

    /// The value of a key.
    pub(super) fn value(&self, key: &[u8]) -> anyhow::Result<Vec<u8>> {
        let index = keys::index(key).context("a key has an unknown name")?;
        ensure!(!self.ended.load(Ordering::Relaxed), "key {index} is loaded a second time");
        Ok(keys::value(index))
    }

    /// This loader, for groups of this cache.
    pub(super) fn for_groups(&self) -> Arc<dyn Loader> {
        let loader = self.clone();
        Arc::new(FnLoader::new("bench", move |request: LoadRequest| {
            let loader = loader.clone();
            async move {
                if let Some(index) =
                    request.key.as_bytes().strip_prefix(SLOW_PREFIX.as_bytes()).and_then(keys::index)
                {
                    tokio::time::sleep(SLOW_LOAD).await;
                    return Ok(Loaded { ttl: Some(Duration::ZERO), ..Loaded::value(keys::value(index)) });
                }
                let value = loader.value(request.key.as_bytes());
                let failed =
                    |error: anyhow::Error| LoadError::Failed { code: 2, message: error.to_string().into() };
                value.map(Loaded::value).map_err(failed)
            }
        }))
    }
}
