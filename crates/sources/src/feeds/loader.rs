//! The loader of a group with a change feed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_group::loader::{Admission, LoadError, LoadManyRequest, LoadRequest, Loaded, Loader};

use crate::feeds::Feed;

/// The maximum TTL while a feed is not caught up.
const SHORT_TTL: Duration = Duration::from_secs(5);

/// Caps the TTL of loaded values while any of these feeds is not caught up, because invalidations may be missed.
pub(super) struct TtlCappingLoader {
    pub(super) loader: Arc<dyn Loader>,
    pub(super) feeds: Vec<Arc<Feed>>,
}

impl TtlCappingLoader {
    fn limit(&self, loaded: Loaded) -> Loaded {
        if self.feeds.iter().all(|feed| feed.state.is_caught_up()) {
            return loaded;
        }
        Loaded { ttl: Some(loaded.ttl.map_or(SHORT_TTL, |ttl| ttl.min(SHORT_TTL))), ..loaded }
    }
}

impl Loader for TtlCappingLoader {
    fn name(&self) -> &str {
        self.loader.name()
    }

    fn knows_values(&self) -> bool {
        self.loader.knows_values()
    }

    fn admit<'a>(&'a self, request: &'a LoadRequest) -> BoxFuture<'a, Result<Admission, LoadError>> {
        self.loader.admit(request)
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        Box::pin(async move { Ok(self.limit(self.loader.load(request).await?)) })
    }

    fn max_keys(&self) -> usize {
        self.loader.max_keys()
    }

    fn load_many(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<Loaded, LoadError>>, LoadError>> {
        Box::pin(async move {
            let answers = self.loader.load_many(request).await?;
            Ok(answers.into_iter().map(|answer| answer.map(|loaded| self.limit(loaded))).collect())
        })
    }
}
