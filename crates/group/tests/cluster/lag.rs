//! Sources that lag behind or version their values. Outdated values are not cached.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::Settings;

use crate::network::{Cluster, WINDOW, advance_in_steps, eventually, key, settings};
use crate::source::counter;

const LAG: Duration = Duration::from_secs(5);

async fn with_source_lag(nodes: usize) -> Cluster {
    let cluster =
        Cluster::with_settings(nodes, Settings { source_lag: LAG, load_timeout: LAG * 10, ..settings() })
            .await;
    // A new process behaves as if all keys had just been purged.
    advance_in_steps(LAG).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn values_loaded_during_the_source_lag_are_shared_but_not_kept() {
    let cluster = with_source_lag(3).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    cluster.remove(0, &key).await.unwrap();
    let answers = join_all((0..300).map(|n| cluster.get(n % 3, &key))).await;
    assert!(answers.iter().all(Result::is_ok));
    assert!(cluster.source.loads() - 1 <= 3, "{} loads", cluster.source.loads());
    advance_in_steps(LAG - Duration::from_millis(1)).await;
    for at in 0..3 {
        cluster.get(at, &key).await.unwrap();
        let sizes = cluster.group(at).sizes();
        assert_eq!(sizes.main_entries + sizes.hot_entries, 0, "node {at}");
    }
    assert!(cluster.group(1).stats().fenced > 0);
    cluster.source.bump(&key);
    advance_in_steps(Duration::from_millis(1)).await;
    assert_eq!(counter(&cluster.get(1, &key).await.unwrap()), 1);
    assert_eq!(cluster.get(1, &key).await.unwrap().source, Source::Main);
}

#[tokio::test(start_paused = true)]
async fn a_load_that_starts_during_the_source_lag_is_not_kept() {
    let cluster = with_source_lag(1).await;
    let key = key("k");
    cluster.remove(0, &key).await.unwrap();
    advance_in_steps(LAG - Duration::from_millis(1)).await;
    cluster.source.hold_answers(true);
    let group = cluster.group(0);
    let deadline = crate::network::default_deadline();
    let get = tokio::spawn({
        let key = key.clone();
        async move { group.get(key, groupcache_cluster::answer::Origin::Client, deadline).await }
    });
    cluster.source.wait_for_loads(1).await;
    advance_in_steps(LAG).await;
    cluster.source.hold_answers(false);
    assert!(!get.await.unwrap().unwrap().keep);
    assert_eq!(cluster.group(0).sizes().main_entries, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_process_keeps_nothing_during_the_source_lag() {
    let cluster =
        Cluster::just_started(1, &Settings { source_lag: LAG, load_timeout: LAG * 10, ..settings() });
    assert!(!cluster.get(0, &key("k")).await.unwrap().keep);
    advance_in_steps(LAG).await;
    cluster.remove(0, &key("k")).await.unwrap();
    cluster.wait_until_serving().await;
    assert!(cluster.get(0, &key("other")).await.unwrap().keep);
    assert!(!cluster.get(0, &key("k")).await.unwrap().keep);
}

#[tokio::test(start_paused = true)]
async fn a_value_with_an_older_version_than_a_remove_is_never_kept() {
    let cluster = Cluster::start(2).await;
    cluster.source.versioned.store(true, Ordering::Relaxed);
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    for at in 0..2 {
        cluster.read_through(at).purge(&PurgeTarget::Keys([key.clone()].into()), WINDOW, Some(1), false);
    }
    // The source answers from a replica that stays behind for a long time.
    advance_in_steps(WINDOW * 60).await;
    for _ in 0..3 {
        let answer = cluster.get(0, &key).await.unwrap();
        assert_eq!((counter(&answer), answer.keep, answer.source), (0, false, Source::Peer));
    }
    assert_eq!(cluster.group(1).stats().fenced, 3);
    assert_eq!(cluster.group(1).sizes().main_entries + cluster.group(0).sizes().hot_entries, 0);
    cluster.source.bump(&key);
    cluster.get(1, &key).await.unwrap();
    assert_eq!(cluster.get(1, &key).await.unwrap().source, Source::Main);
}

#[tokio::test(start_paused = true)]
async fn a_refresh_that_reads_an_older_version_does_not_replace_the_newer_one() {
    let minute = Duration::from_secs(60);
    let fresh = Settings { ttl: Some(minute), stale_while_revalidate: minute, ..settings() };
    let cluster = Cluster::with_settings(1, fresh).await;
    cluster.source.versioned.store(true, Ordering::Relaxed);
    let key = key("k");
    cluster.source.bump(&key);
    cluster.get(0, &key).await.unwrap();
    cluster.source.reset(&key);
    advance_in_steps(minute).await;
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 1);
    eventually(|| cluster.source.loads() == 2 && cluster.group(0).sizes().flights == 0).await;
    let answer = cluster.get(0, &key).await.unwrap();
    assert_eq!((answer.source, counter(&answer)), (Source::Stale, 1));
    assert_eq!(cluster.group(0).stats().fenced, 1);
}

#[tokio::test(start_paused = true)]
async fn after_a_remove_without_a_version_lower_versions_are_kept_again() {
    let cluster = Cluster::start(2).await;
    cluster.source.versioned.store(true, Ordering::Relaxed);
    let key = cluster.key_owned_by(&[1]);
    cluster.group(0).remove(vec![key.clone()], Some(7), crate::network::default_deadline()).await.unwrap();
    assert!(!cluster.get(1, &key).await.unwrap().keep);
    cluster.remove(0, &key).await.unwrap();
    assert!(cluster.get(1, &key).await.unwrap().keep);
    assert_eq!(cluster.get(1, &key).await.unwrap().source, Source::Main);
}
