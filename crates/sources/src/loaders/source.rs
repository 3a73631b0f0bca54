//! The trait for loaders inside a guard. Unlike the group's `Loader`, it classifies failures for the circuit breaker.

use futures::future::BoxFuture;
use groupcache_group::loader::{LoadManyRequest, LoadRequest, Loaded, Loader};

use crate::loaders::failure::{Failure, UNIMPLEMENTED, failure};

/// One result per requested key, in order.
pub(crate) type KeyResults = Vec<Result<Loaded, Failure>>;

/// A source of values for one key, and possibly for several in one call.
pub(crate) trait Source: Send + Sync + 'static {
    /// The loader's name, for errors and metrics.
    fn name(&self) -> &str;

    /// Loads one key.
    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, Failure>>;

    /// Maximum number of keys in one call of [`Source::load_many`]; 1: the source has no such call.
    fn max_keys(&self) -> usize {
        1
    }

    /// Loads several keys.
    fn load_many(&self, _: LoadManyRequest) -> BoxFuture<'_, Result<KeyResults, Failure>> {
        let failure = failure(self.name(), UNIMPLEMENTED, "it loads only one key per call");
        Box::pin(std::future::ready(Err(failure)))
    }
}

/// Adapts a `Loader`. The verdict follows from the code of a failure.
pub(crate) struct PlainLoader(pub(crate) Box<dyn Loader>);

impl Source for PlainLoader {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, Failure>> {
        Box::pin(async move { Ok(self.0.load(request).await?) })
    }

    fn max_keys(&self) -> usize {
        self.0.max_keys()
    }

    fn load_many(&self, request: LoadManyRequest) -> BoxFuture<'_, Result<KeyResults, Failure>> {
        Box::pin(async move {
            let answers = self.0.load_many(request).await?;
            Ok(answers.into_iter().map(|answer| answer.map_err(Failure::from)).collect())
        })
    }
}
