//! Abandoned loads, which no Get waits for: the group's settings decide whether they finish or are cancelled.

use std::time::Duration;

use groupcache_cluster::answer::{GetError, Source};
use groupcache_cluster::settings::{AbandonedLoads, Settings};
use tokio::time::Instant;

use crate::network::{Cluster, eventually, key, settings};

/// A cluster with one load whose only caller has reached its deadline.
async fn with_abandoned_load(abandoned_loads: AbandonedLoads) -> Cluster {
    let cluster = Cluster::with_settings(1, Settings { abandoned_loads, ..settings() }).await;
    cluster.source.hold_answers(true);
    let soon = Instant::now() + Duration::from_millis(10);
    assert_eq!(cluster.get_with_deadline(0, &key("k"), soon).await, Err(GetError::DeadlineExceeded));
    assert_eq!(cluster.source.loads(), 1);
    cluster
}

#[tokio::test(start_paused = true)]
async fn finish_keeps_the_value_of_an_abandoned_load() {
    let cluster = with_abandoned_load(AbandonedLoads::Finish).await;
    assert_eq!(cluster.group(0).sizes().flights, 1);
    cluster.source.hold_answers(false);
    eventually(|| cluster.group(0).sizes().flights == 0).await;
    assert_eq!(cluster.get(0, &key("k")).await.unwrap().source, Source::Main);
}

#[tokio::test(start_paused = true)]
async fn cancel_stops_a_load_when_its_last_caller_cancels() {
    let cluster = with_abandoned_load(AbandonedLoads::Cancel).await;
    eventually(|| cluster.group(0).sizes().flights == 0).await;
    cluster.source.hold_answers(false);
    assert_eq!(cluster.get(0, &key("k")).await.unwrap().source, Source::Loader);
    assert_eq!(cluster.source.loads(), 2);
}
