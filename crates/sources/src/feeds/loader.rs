//! The loader of a group with a change feed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use futures::future::BoxFuture;
use groupcache_cluster::loader::{
    Admission, KeyResults, LatestDeadline, LoadError, LoadManyRequest, LoadRequest, LoadResult, Loader,
    LoaderStatus, SourceAnswer, WaiterCount,
};
use groupcache_postgres::feed::SHORT_TTL;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::feeds::Feed;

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

    fn status(&self) -> LoaderStatus {
        let has_late_feed = !self.feeds.iter().all(|feed| feed.state.is_caught_up());
        LoaderStatus { has_late_feed, ..self.loader.status() }
    }

    fn admit<'a>(
        &'a self,
        key: &'a Key,
        deadline: LatestDeadline<'a>,
        waiters: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        self.loader.admit(key, deadline, waiters)
    }

    fn load(&self, request: LoadRequest, cached: Metadata) -> BoxFuture<'_, LoadResult> {
        Box::pin(async move {
            let group = Arc::clone(&request.group);
            let start = Instant::now();
            Ok(self.limit(self.loader.load(request, cached).await?, &group, start))
        })
    }

    fn load_many(&self, request: LoadManyRequest) -> KeyResults<'_> {
        let group = Arc::clone(&request.group);
        let start = Instant::now();
        let results = self.loader.load_many(request);
        results.map(move |(at, result)| (at, result.map(|answer| self.limit(answer, &group, start)))).boxed()
    }
}
