//! A new result from the source invalidates the older entry, even if the new one is not cached.
//!
//! Neither a refresh nor a failed load brings the older value back.

use std::time::Duration;

use groupcache_cluster::answer::Source;
use groupcache_cluster::settings::Settings;
use groupcache_ring::State;
use groupcache_store::value::{Key, Outcome};

use crate::network::{Cluster, advance_in_steps, key, member, settings};
use crate::source::{Response, counter};

const MINUTE: Duration = Duration::from_secs(60);

/// Values expire after a minute, and may be returned for an hour longer.
fn stale_for_an_hour() -> Settings {
    Settings {
        ttl: Some(MINUTE),
        stale_while_revalidate: MINUTE * 60,
        stale_if_error: MINUTE * 60,
        ..settings()
    }
}

/// Lets every node hold the first value of the returned key until it has expired, and then changes the source.
async fn with_expired_copies(nodes: usize, settings: Settings) -> (Cluster, Key) {
    let cluster = Cluster::with_settings(nodes, settings).await;
    let key = cluster.key_owned_by(&[nodes - 1]);
    for at in 0..nodes {
        for _ in 0..3 {
            assert_eq!(counter(&cluster.get(at, &key).await.unwrap()), 0);
        }
    }
    advance_in_steps(MINUTE).await;
    cluster.source.bump(&key);
    (cluster, key)
}

/// Lets the source give one of three answers that nodes do not keep.
fn respond_with_uncached_result(cluster: &Cluster, case: usize) {
    match case {
        0 => cluster.source.respond_with(Response::NotFound),
        1 => *cluster.source.ttl.lock() = Some(Duration::ZERO),
        _ => cluster.source.respond_with(Response::LargeValue(settings().max_value_bytes + 1)),
    }
}

/// Fails if a refresh leaves the old value in place because its own result is not kept.
#[tokio::test(start_paused = true)]
async fn a_refresh_ends_the_stale_value_even_if_its_result_is_not_kept() {
    for case in 0..3 {
        let (cluster, key) = with_expired_copies(3, stale_for_an_hour()).await;
        respond_with_uncached_result(&cluster, case);
        for round in 0..10 {
            for at in 0..3 {
                let answer = cluster.get(at, &key).await.unwrap();
                // The value may be stale while the owner asks the source, and then while the others ask the owner.
                assert!(
                    round < 2 || answer.source != Source::Stale,
                    "case {case}, round {round}: {answer:?}"
                );
                cluster.wait_until_idle().await;
            }
            advance_in_steps(Duration::from_secs(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_early_refresh_of_a_deleted_key_ends_its_value() {
    let settings = Settings { ttl: Some(MINUTE), early_refresh_percent: 50, ..settings() };
    let cluster = Cluster::with_settings(1, settings).await;
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    cluster.source.respond_with(Response::NotFound);
    advance_in_steps(MINUTE * 3 / 4).await;
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Main);
    cluster.wait_until_idle().await;
    assert_eq!(cluster.get(0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
}

/// Fails if a load whose result is not kept leaves the old value, which the next failed load then returns.
#[tokio::test(start_paused = true)]
async fn a_failed_load_does_not_bring_back_a_superseded_value() {
    for case in 0..3 {
        for get_many in [false, true] {
            let settings = Settings { stale_while_revalidate: Duration::ZERO, ..stale_for_an_hour() };
            let (cluster, key) = with_expired_copies(2, settings).await;
            respond_with_uncached_result(&cluster, case);
            let keys = [key.clone(), cluster.keys_owned_by(&[1], 2).remove(1)];
            for at in [0, 1] {
                let answers = if get_many {
                    cluster.get_many(at, &keys).await
                } else {
                    vec![cluster.get(at, &key).await]
                };
                assert_ne!(answers[0].as_ref().unwrap().source, Source::Stale);
            }
            cluster.source.respond_with(Response::Failure);
            for at in [0, 1] {
                let answer = cluster.get(at, &key).await;
                assert!(answer.is_err(), "case {case}, node {at}: {answer:?}");
            }
        }
    }
}

/// The key is not requested often enough for a new hot copy.
#[tokio::test(start_paused = true)]
async fn a_newer_answer_of_the_owner_ends_the_hot_copy() {
    let settings = Settings { stale_while_revalidate: Duration::ZERO, ..stale_for_an_hour() };
    let (cluster, key) = with_expired_copies(2, settings).await;
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 1);
    assert_eq!(cluster.group(0).sizes().hot_entries, 0);
    cluster.network.make_unreachable("n1");
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(0, &key).await.is_err());
}

/// Fails if a node without a lease drops every entry that it loads again.
#[tokio::test(start_paused = true)]
async fn a_node_without_a_lease_drops_only_entries_that_have_changed() {
    let mut cluster = Cluster::start(3).await;
    let keys = cluster.keys_owned_by(&[0], 2);
    for key in &keys {
        cluster.get(0, key).await.unwrap();
    }
    cluster.network.hold_heartbeats();
    let mut members = cluster.members.clone();
    members.push(member(3, State::Joining));
    cluster.adopt(2, members);
    // By then Gets no longer wait for a lease under the new membership.
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.source.bump(&keys[0]);
    for key in &keys {
        assert_eq!(cluster.get(0, key).await.unwrap().source, Source::Loader);
    }
    assert_eq!(cluster.group(0).sizes().main_entries, 1);
}

/// Fails if an older hot copy stays beside the new owner's main entry, and is returned after that has expired.
#[tokio::test(start_paused = true)]
async fn a_new_owner_drops_its_hot_copy_when_it_loads_the_key() {
    let mut cluster = Cluster::start(4).await;
    let key = cluster.key_owned_by(&[3, 1]);
    for _ in 0..3 {
        assert_eq!(counter(&cluster.get(1, &key).await.unwrap()), 0);
    }
    assert_eq!(cluster.group(1).sizes().hot_entries, 1);
    cluster.network.isolate("n3");
    let remaining = cluster.members[..3].to_vec();
    cluster.adopt(2, remaining);
    cluster.wait_until_serving().await;
    cluster.source.bump(&key);
    let ttl = Duration::from_secs(5);
    *cluster.source.ttl.lock() = Some(ttl);
    // A request of another node is never answered from a hot copy, so it loads the key.
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 1);
    assert_eq!(counter(&cluster.get(1, &key).await.unwrap()), 1);
    advance_in_steps(ttl).await;
    assert_eq!(counter(&cluster.get(1, &key).await.unwrap()), 1);
}
