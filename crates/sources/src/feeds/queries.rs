//! Checks the queries of the groups that a feed invalidates.

use std::sync::Arc;

use groupcache_postgres::error::Error;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::same_keys;
use groupcache_settings::change_feed::ChangeFeed;
use tokio::sync::OnceCell;

/// The queries of one configuration.
#[derive(Debug, Default)]
pub(super) struct Queries {
    /// Pairs of group name and query.
    of_groups: Vec<(Arc<str>, Arc<str>)>,
    advice: OnceCell<Vec<String>>,
}

impl Queries {
    pub(super) fn new(of_groups: Vec<(Arc<str>, Arc<str>)>) -> Self {
        Queries { of_groups, advice: OnceCell::new() }
    }

    /// Returns warnings about queries whose keys the feed does not invalidate. The result is cached, because Removes
    /// wait while the database is queried.
    pub(super) async fn advice(&self, observer: &Observer, feed: &ChangeFeed) -> Result<Vec<String>, Error> {
        let compare_all = || async {
            let mut advice = Vec::new();
            for (group, query) in &self.of_groups {
                advice.extend(same_keys::compare(observer, feed, group, query).await?);
            }
            Ok(advice)
        };
        self.advice.get_or_try_init(compare_all).await.cloned()
    }
}
