//! The trait for loaders inside a guard. Unlike the group's `Loader`, it gives each failure a verdict.

use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadManyRequest, LoadRequest, Loader, SourceAnswer};
use groupcache_proto::inspect::LastRequest;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;

use crate::loaders::balancer::Route;
use crate::loaders::failure::{Failure, UNIMPLEMENTED, failure};

/// One result per requested key, in order.
pub(crate) type KeyResults = Vec<Result<SourceAnswer, Failure>>;

/// A source of values for one key, and possibly for several in one call.
pub(crate) trait Source: Send + Sync + 'static {
    /// The loader's name, for errors and metrics.
    fn name(&self) -> &str;

    /// Loads one key. See [`Loader::load`] for `cached`. A source that balances its loads gets the
    /// address from `route`.
    fn load<'a>(
        &'a self,
        request: LoadRequest,
        cached: Metadata,
        route: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>>;

    /// Maximum number of keys in one call of [`Source::load_many`]; 1: the source has no such call.
    fn max_keys(&self) -> usize {
        1
    }

    /// Records that a batch of this many keys was too large or too slow.
    fn shrink_batches(&self, _keys: usize) {}

    /// Loads several keys.
    fn load_many<'a>(
        &'a self,
        _: LoadManyRequest,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<KeyResults, Failure>> {
        let failure = failure(self.name(), UNIMPLEMENTED, "it loads only one key per call");
        Box::pin(std::future::ready(Err(failure)))
    }

    /// What the responses so far have shown to be wrong with the settings.
    fn finding(&self) -> Option<String> {
        None
    }

    /// The last HTTP request for a key of the group, if there is a record of it.
    fn last_request(&self, _group: &str, _: &Key) -> Option<LastRequest> {
        None
    }
}

/// Adapts a `Loader`, without its batches. The verdict follows from the code of a failure.
pub(crate) struct PlainLoader(pub(crate) Box<dyn Loader>);

impl Source for PlainLoader {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        cached: Metadata,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        Box::pin(async move { Ok(self.0.load(request, cached).await?) })
    }
}
