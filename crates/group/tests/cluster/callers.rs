//! Helpers that spawn Gets as tasks and check how all Gets ended.

use std::time::Duration;

use groupcache_cluster::answer::{Answer, GetError, Origin};
use groupcache_cluster::stats::Stats;
use groupcache_store::value::Key;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::Instant;

use crate::network::{Cluster, default_deadline, eventually};

type GetResult = Result<Answer, GetError>;

impl Cluster {
    pub(crate) fn spawn_get(&self, at: usize, key: &Key) -> JoinHandle<GetResult> {
        let group = self.group(at);
        let key = key.clone();
        tokio::spawn(async move {
            group.get(key, Origin::Client, default_deadline()).await.map_err(|failure| failure.error)
        })
    }

    pub(crate) fn spawn_get_many(
        &self,
        at: usize,
        keys: &[Key],
        deadline: Instant,
    ) -> JoinHandle<Vec<GetResult>> {
        let group = self.group(at);
        let keys = keys.to_vec();
        tokio::spawn(async move {
            let results = group.get_many(&keys, Origin::Client, deadline, usize::MAX).await;
            results.into_iter().map(|result| result.map_err(|failure| failure.error)).collect()
        })
    }

    /// Waits until no node has a load, fetch or refresh in flight.
    pub(crate) async fn wait_until_idle(&self) {
        eventually(|| (0..self.nodes.len()).all(|at| self.group(at).sizes().flights == 0)).await;
        // Gets that wait for a flight need a few more polls to finish.
        for _ in 0..10 {
            yield_now().await;
        }
    }
}

/// A deadline for Removes that wait until an unreachable node's lease has expired.
pub(crate) fn long_deadline() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

/// Asserts that the statistics count exactly one result for every Get.
pub(crate) fn assert_all_gets_ended(s: &Stats) {
    let answers = s.main_hits + s.hot_hits + s.stale_hits + s.missing + s.fetches + s.loaded + s.joined;
    let ends = answers + s.failed + s.not_ready + s.deadline_exceeded + s.abandoned;
    assert_eq!(s.gets + s.peer_gets, ends, "{s:?}");
}
