//! Refreshes that are due together wait in a queue, and are sent in batches.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;
use tokio::time::sleep;

use crate::many::numbered;
use crate::network::{Cluster, settings};
use crate::source::counter;
use crate::stale::{MINUTE, stale};

const SECOND: Duration = Duration::from_secs(1);

/// Reads the keys twice at `n0`, so that it has hot copies. Then they change at the source, and expire.
async fn start_with_expired(nodes: usize, count: usize) -> (Cluster, Vec<Key>) {
    let cluster = Cluster::with_settings(nodes, stale(10 * MINUTE, Duration::ZERO)).await;
    let keys = numbered(count);
    for _ in 0..2 {
        cluster.get_many(0, &keys).await;
    }
    for key in &keys {
        cluster.source.bump(key);
    }
    sleep(MINUTE).await;
    (cluster, keys)
}

/// Reads the keys in one batch, and lets the refreshes end. Returns the number of old values.
async fn count_old_values(cluster: &Cluster, keys: &[Key]) -> usize {
    let results = cluster.get_many(0, keys).await;
    sleep(SECOND).await;
    results.iter().filter(|result| counter(result.as_ref().unwrap()) == 0).count()
}

/// Catches: the first keys of a batch taking all capacity for refreshes, each time.
#[tokio::test(start_paused = true)]
async fn every_key_of_a_batch_is_refreshed_at_its_owner_and_then_as_a_copy() {
    let (cluster, keys) = start_with_expired(3, 300).await;
    assert_eq!(count_old_values(&cluster, &keys).await, 300);
    assert_eq!(cluster.source.loads(), 600);
    count_old_values(&cluster, &keys).await;
    assert_eq!(count_old_values(&cluster, &keys).await, 0);
    assert_eq!(cluster.source.loads(), 600);
}

#[tokio::test(start_paused = true)]
async fn a_source_with_batches_gets_few_calls_and_no_refresh_counts_as_failed() {
    let (cluster, keys) = start_with_expired(3, 1_000).await;
    cluster.source.set_max_keys(200);
    count_old_values(&cluster, &keys).await;
    assert_eq!(cluster.source.loads(), 2_000);
    let mut calls = 0;
    for at in 0..3 {
        let stats = cluster.group(at).stats();
        assert_eq!((stats.loads_shed, stats.refresh_failures), (0, 0));
        calls += stats.load_manys;
    }
    let batched: u64 = (0..3).map(|at| cluster.group(at).stats().load_many_keys).sum();
    assert!(calls + (1_000 - batched) <= 15, "{calls} calls for {batched} keys");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_refresh_is_sent_once_and_not_for_a_key_that_was_removed() {
    let (cluster, keys) = start_with_expired(1, 10).await;
    cluster.source.capacity.store(2, Ordering::Relaxed);
    cluster.source.hold_admission(true);
    // Each read finds the waiting entries due again.
    for _ in 0..2 {
        cluster.get_many(0, &keys).await;
        sleep(settings().load_timeout + SECOND).await;
    }
    cluster.remove(0, &keys[9]).await.unwrap();
    cluster.source.hold_admission(false);
    sleep(SECOND).await;
    let loads: Vec<usize> = keys[5..].iter().map(|key| cluster.source.loads_of(key)).collect();
    assert_eq!(loads, [2, 2, 2, 2, 1]);
}

/// Catches: a report that reads many expired keys once, and so keeps a popular key stale until all are refreshed.
#[tokio::test(start_paused = true)]
async fn a_key_that_is_read_often_is_refreshed_before_those_that_were_read_once() {
    let (cluster, keys) = start_with_expired(1, 100).await;
    let popular = &keys[99];
    // One refresh runs at a time, and takes a second.
    cluster.source.capacity.store(2, Ordering::Relaxed);
    *cluster.source.delay.lock() = SECOND;
    count_old_values(&cluster, &keys).await;
    assert_eq!(counter(&cluster.get(0, popular).await.unwrap()), 0);
    sleep(3 * SECOND).await;
    assert_eq!(counter(&cluster.get(0, popular).await.unwrap()), 1);
    sleep(100 * SECOND).await;
    assert!(keys.iter().all(|key| cluster.source.loads_of(key) == 2));
}

#[tokio::test(start_paused = true)]
async fn the_audit_compares_every_key_of_a_batch() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(10 * MINUTE), ..settings() }).await;
    cluster.change_settings(0, |settings| settings.audit_percent = 100);
    sleep(2 * SECOND).await;
    let keys = numbered(1_000);
    cluster.get_many(0, &keys).await;
    // Every audit is due after three quarters of the TTL.
    sleep(8 * MINUTE).await;
    count_old_values(&cluster, &keys).await;
    assert_eq!(cluster.group(0).stats().audit_comparisons, 1_000);
}

#[tokio::test(start_paused = true)]
async fn slow_calls_do_not_hold_back_the_refreshes_of_other_keys() {
    let (cluster, keys) = start_with_expired(1, 8).await;
    cluster.source.set_max_keys(200);
    cluster.source.hold_answers(true);
    for key in &keys {
        cluster.get(0, key).await.unwrap();
        sleep(SECOND / 5).await;
    }
    assert_eq!(cluster.source.loads(), 16);
}

/// Catches: single loads that are counted as if they shared a call.
#[tokio::test(start_paused = true)]
async fn refreshes_take_one_call_while_single_loads_fill_a_source_with_batches() {
    let (cluster, keys) = start_with_expired(1, 10).await;
    cluster.source.set_max_keys(200);
    cluster.source.capacity.store(8, Ordering::Relaxed);
    cluster.source.hold_answers(true);
    let _misses: Vec<_> = numbered(18)[10..].iter().map(|key| cluster.spawn_get(0, key)).collect();
    for key in &keys[..4] {
        sleep(SECOND / 5).await;
        cluster.get(0, key).await.unwrap();
    }
    assert_eq!(cluster.source.loads(), 10 + 8 + 1);
}

#[tokio::test(start_paused = true)]
async fn audits_that_wait_for_a_failing_source_do_not_keep_a_deleted_group() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(10 * MINUTE), ..settings() }).await;
    cluster.change_settings(0, |settings| settings.audit_percent = 100);
    sleep(2 * SECOND).await;
    let keys = numbered(10);
    cluster.get_many(0, &keys).await;
    sleep(8 * MINUTE).await;
    cluster.source.capacity.store(0, Ordering::Relaxed);
    count_old_values(&cluster, &keys).await;
    let users_of_source = Arc::strong_count(&cluster.source);
    cluster.nodes[0].configure(Vec::new());
    sleep(MINUTE).await;
    assert!(Arc::strong_count(&cluster.source) < users_of_source);
}
