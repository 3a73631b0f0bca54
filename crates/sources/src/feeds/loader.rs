//! The loader of a group with a change feed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use futures::future::BoxFuture;
use groupcache_group::loader::{
    Admission, KeyResults, LatestDeadline, LoadError, LoadManyRequest, LoadRequest, Loaded, Loader,
    SourceAnswer, SourceError, WaiterCount,
};
use groupcache_group::metadata::Metadata;
use groupcache_postgres::feed::SHORT_TTL;
use tokio::time::Instant;

use crate::feeds::Feed;
use crate::loaders::source::{load_many_without_metadata, load_without_metadata};

/// Caps the TTL of loaded values while any of these feeds is not caught up, because invalidations may be missed.
/// Likewise for a value from a standby that may have lagged too much, or from a table that no feed follows.
pub(super) struct TtlCappingLoader {
    pub(super) loader: Arc<dyn Loader>,
    pub(super) feeds: Vec<Arc<Feed>>,
    pub(super) reads_unfollowed_table: Arc<AtomicBool>,
}

impl TtlCappingLoader {
    fn limit(&self, mut answer: SourceAnswer, group: &str, start: Instant) -> SourceAnswer {
        let is_in_time = self
            .feeds
            .iter()
            .all(|feed| feed.state.is_caught_up() && feed.standbys.was_in_time(group, start));
        if !is_in_time || self.reads_unfollowed_table.load(Ordering::SeqCst) {
            answer.ttl = Some(answer.ttl.map_or(SHORT_TTL, |ttl| ttl.min(SHORT_TTL)));
        }
        answer
    }
}

impl Loader for TtlCappingLoader {
    fn name(&self) -> &str {
        self.loader.name()
    }

    fn knows_values(&self) -> bool {
        self.loader.knows_values()
    }

    fn as_any(&self) -> Option<&dyn std::any::Any> {
        self.loader.as_any()
    }

    fn capacity(&self) -> usize {
        self.loader.capacity()
    }

    fn has_late_feed(&self) -> bool {
        !self.feeds.iter().all(|feed| feed.state.is_caught_up())
    }

    fn admit<'a>(&'a self, request: &'a LoadRequest) -> BoxFuture<'a, Result<Admission, LoadError>> {
        self.loader.admit(request)
    }

    fn admit_by_deadline<'a>(
        &'a self,
        request: &'a LoadRequest,
        deadline: LatestDeadline<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        self.loader.admit_by_deadline(request, deadline)
    }

    fn admit_by_demand<'a>(
        &'a self,
        request: &'a LoadRequest,
        deadline: LatestDeadline<'a>,
        waiters: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        self.loader.admit_by_demand(request, deadline, waiters)
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        load_without_metadata(self, request)
    }

    fn load_with_metadata(
        &self,
        request: LoadRequest,
        cached: Metadata,
    ) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
        Box::pin(async move {
            let group = Arc::clone(&request.group);
            let start = Instant::now();
            Ok(self.limit(self.loader.load_with_metadata(request, cached).await?, &group, start))
        })
    }

    fn max_keys(&self) -> usize {
        self.loader.max_keys()
    }

    fn load_many(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<Loaded, LoadError>>, LoadError>> {
        load_many_without_metadata(self, request)
    }

    fn load_many_with_metadata(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<SourceAnswer, SourceError>>, SourceError>> {
        Box::pin(async move {
            let group = Arc::clone(&request.group);
            let start = Instant::now();
            let answers = self.loader.load_many_with_metadata(request).await?;
            Ok(answers
                .into_iter()
                .map(|answer| answer.map(|loaded| self.limit(loaded, &group, start)))
                .collect())
        })
    }

    fn load_each(&self, request: &LoadManyRequest) -> Option<KeyResults<'_>> {
        let group = Arc::clone(&request.group);
        let start = Instant::now();
        let results = self.loader.load_each(request)?;
        Some(Box::pin(
            results
                .map(move |(index, answer)| (index, answer.map(|loaded| self.limit(loaded, &group, start)))),
        ))
    }
}
