//! Early refreshes: keys in use are loaded again before they expire, so that no Get waits for the loader.

use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::settings::Settings;
use tokio::time::Instant;

use crate::network::{Cluster, advance_in_steps, key, settings};
use crate::peeks::{four_active_members, keys_that_move, three_active_and_one_joining};
use crate::source::{Response, counter};

const MINUTE: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);

/// Values live for a minute, less up to a tenth for jitter, and are refreshed in the last quarter of that.
fn early_refresh() -> Settings {
    Settings { ttl: Some(MINUTE), early_refresh_percent: 25, ..settings() }
}

#[tokio::test(start_paused = true)]
async fn a_hit_late_in_the_ttl_starts_one_refresh_and_does_not_wait_for_it() {
    let cluster = Cluster::with_settings(2, early_refresh()).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    advance_in_steps(MINUTE * 6 / 10).await;
    cluster.get(1, &key).await.unwrap();
    assert_eq!(cluster.source.loads(), 1, "no refresh before the last quarter");
    advance_in_steps(MINUTE * 2 / 10).await;
    cluster.source.bump(&key);
    cluster.source.hold_answers(true);
    let started = Instant::now();
    let answers = join_all((0..100).map(|_| cluster.get(1, &key))).await;
    assert!(answers.iter().all(|a| a.as_ref().unwrap().source == Source::Main));
    assert_eq!((started.elapsed(), cluster.group(1).stats().main_hits), (Duration::ZERO, 101));
    cluster.source.wait_for_loads(2).await;
    assert_eq!((cluster.source.loads(), cluster.group(1).stats().refreshes), (2, 1));
    cluster.source.hold_answers(false);
    cluster.wait_until_idle().await;
    let renewed = cluster.get(1, &key).await.unwrap();
    assert_eq!((renewed.source, counter(&renewed)), (Source::Main, 1));
    assert!(renewed.entry.remaining(Instant::now()).unwrap() > MINUTE / 2, "its TTL is reset");
}

#[tokio::test(start_paused = true)]
async fn unused_keys_and_hot_copies_are_not_refreshed() {
    let cluster = Cluster::with_settings(2, early_refresh()).await;
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..3 {
        cluster.get(0, &key).await.unwrap();
    }
    advance_in_steps(MINUTE * 85 / 100).await;
    for _ in 0..5 {
        assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Hot);
    }
    cluster.wait_until_idle().await;
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().refreshes), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_failed_refresh_keeps_the_entry_and_is_retried_after_a_second() {
    let cluster = Cluster::with_settings(1, early_refresh()).await;
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    advance_in_steps(MINUTE * 8 / 10).await;
    cluster.source.respond_with(Response::Failure);
    for _ in 0..10 {
        assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Main);
        cluster.wait_until_idle().await;
    }
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().refresh_failures), (2, 1));
    advance_in_steps(SECOND).await;
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Main);
    cluster.wait_until_idle().await;
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().refresh_failures), (3, 2));
    assert_eq!(cluster.group(0).stats().stale_on_error, 0, "nothing was stale");
}

#[tokio::test(start_paused = true)]
async fn refreshes_use_only_a_part_of_the_loaders_concurrency() {
    let cluster = Cluster::with_settings(1, early_refresh()).await;
    let keys: Vec<_> = (0..100).map(|n| key(&format!("{n}"))).collect();
    join_all(keys.iter().map(|key| cluster.get(0, key))).await;
    advance_in_steps(MINUTE * 85 / 100).await;
    cluster.source.hold_answers(true);
    for key in &keys {
        assert_eq!(cluster.get(0, key).await.unwrap().source, Source::Main);
    }
    cluster.source.wait_for_loads(132).await;
    let stats = cluster.group(0).stats();
    assert_eq!((cluster.source.loads(), stats.refreshes, stats.loads_shed), (132, 32, 0));
    cluster.source.hold_answers(false);
    cluster.source.wait_for_loads(200).await;
    assert_eq!(cluster.group(0).stats().refreshes, 100, "the other keys have waited");
}

#[tokio::test(start_paused = true)]
async fn a_thousand_keys_written_together_do_not_expire_together() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(MINUTE), ..settings() }).await;
    let keys: Vec<_> = (0..1_000).map(|n| key(&format!("{n}"))).collect();
    join_all(keys.iter().map(|key| cluster.get(0, key))).await;
    advance_in_steps(MINUTE * 9 / 10).await;
    let slice = MINUTE / 120;
    let mut most = 0;
    for _ in 0..12 {
        let before = cluster.source.loads();
        advance_in_steps(slice).await;
        join_all(keys.iter().map(|key| cluster.get(0, key))).await;
        most = most.max(cluster.source.loads() - before);
    }
    assert_eq!(cluster.source.loads(), 2_000, "each key is loaded once more");
    assert!(most < 2 * 1_000 / 12, "{most} loads in one of twelve slices");
}

/// Fails if a refresh peeks at the previous owner as other loads do.
#[tokio::test(start_paused = true)]
async fn a_refresh_asks_the_source_and_not_the_previous_owner() {
    let settings = Settings { ttl: Some(MINUTE), early_refresh_percent: 50, ..settings() };
    let mut cluster = three_active_and_one_joining(settings).await;
    let key = &keys_that_move(1)[0];
    cluster.get(0, key).await.unwrap();
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    // The value comes from the previous owner, which keeps it.
    assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Peer);
    assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Main);
    cluster.source.bump(key);
    advance_in_steps(MINUTE * 3 / 4).await;
    assert_eq!(counter(&cluster.get(3, key).await.unwrap()), 0);
    cluster.wait_until_idle().await;
    assert_eq!(counter(&cluster.get(3, key).await.unwrap()), 1);
    assert_eq!((cluster.group(3).stats().refreshes, cluster.source.loads()), (1, 2));
}
