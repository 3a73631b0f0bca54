//! Stale values: nodes return them while the owner refreshes them or while the loader fails, but never after a purge.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::loader::FnLoader;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::{Key, Outcome};
use tokio::time::Instant;

use crate::callers::assert_all_gets_ended;
use crate::handoff::wait_for_handoff;
use crate::network::{Cluster, Message, advance_in_steps, eventually, key, settings};
use crate::source::{Response, counter};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// Values expire after a minute, and may then be returned for these times.
pub(crate) fn stale(while_revalidate: Duration, if_error: Duration) -> Settings {
    Settings {
        ttl: Some(MINUTE),
        stale_while_revalidate: while_revalidate,
        stale_if_error: if_error,
        ..settings()
    }
}

/// Gets a key; returns where the answer came from, and its counter.
pub(crate) async fn get(cluster: &Cluster, at: usize, key: &Key) -> (Source, u64) {
    let answer = cluster.get(at, key).await.unwrap();
    (answer.source, counter(&answer))
}

/// Loads the key into the owner's main cache, and as a hot copy into all other nodes.
pub(crate) async fn fill_all_nodes(cluster: &Cluster, key: &Key) {
    for at in 0..cluster.nodes.len() {
        for _ in 0..3 {
            cluster.get(at, key).await.unwrap();
        }
    }
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stale_value_from_the_owner_is_told_apart_from_a_local_one() {
    let cluster = Cluster::with_settings(3, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1]);
    get(&cluster, 1, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
    let stale_counts = |at| {
        let stats = cluster.group(at).stats();
        (stats.stale_hits, stats.stale_fetches)
    };
    assert_eq!([0, 1].map(stale_counts), [(1, 1), (1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn all_nodes_return_a_stale_value_immediately_and_only_the_owner_refreshes_it() {
    let cluster = Cluster::with_settings(3, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.bump(&key);
    cluster.source.hold_answers(true);
    let started = Instant::now();
    let answers = join_all((0..300).map(|n| get(&cluster, n % 3, &key))).await;
    assert!(answers.iter().all(|answer| *answer == (Source::Stale, 0)), "{answers:?}");
    assert_eq!(started.elapsed(), Duration::ZERO, "no Get waits");
    cluster.source.wait_for_loads(2).await;
    assert_eq!(cluster.source.loads(), 2, "one refresh");
    let stats = |at| cluster.group(at).stats();
    assert_eq!((stats(0).stale_hits, stats(2).stale_hits), (100, 100));
    assert_eq!(
        [0, 1, 2].map(|at| stats(at).refreshes),
        [1, 1, 1],
        "the owner asks the source, the others ask the owner"
    );
    assert_eq!(
        (stats(0).loads + stats(2).loads, stats(1).peer_gets),
        (0, 6),
        "four fetches to fill the hot copies, and two refreshes"
    );

    cluster.source.hold_answers(false);
    cluster.wait_until_idle().await;
    assert_eq!(get(&cluster, 1, &key).await, (Source::Main, 1));
    // The other nodes refresh their copies when these are requested again.
    advance_in_steps(Duration::from_millis(100)).await;
    assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
    cluster.wait_until_idle().await;
    assert_eq!(get(&cluster, 0, &key).await, (Source::Hot, 1));
    assert_eq!(cluster.source.loads(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_key_has_one_refresh_at_a_time_and_a_failed_one_is_retried_after_a_second() {
    let cluster = Cluster::with_settings(1, stale(MINUTE, Duration::ZERO)).await;
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Stale);
    cluster.source.wait_for_loads(2).await;
    for _ in 0..4 {
        advance_in_steps(Duration::from_secs(1)).await;
        assert_eq!(get(&cluster, 0, &key).await.0, Source::Stale);
    }
    assert_eq!(cluster.source.loads(), 2);
    cluster.source.respond_with(Response::Failure);
    cluster.source.hold_answers(false);
    cluster.wait_until_idle().await;
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Stale);
    cluster.wait_until_idle().await;
    assert_eq!(
        (cluster.source.loads(), cluster.group(0).stats().refresh_failures),
        (2, 1),
        "not retried immediately"
    );
    advance_in_steps(Duration::from_secs(1)).await;
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Stale);
    cluster.wait_until_idle().await;
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().refresh_failures), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_is_stale_for_too_long_is_a_miss() {
    let cluster = Cluster::with_settings(2, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    cluster.source.bump(&key);
    advance_in_steps(MINUTE * 2).await;
    assert_eq!(get(&cluster, 0, &key).await, (Source::Peer, 1));
    assert_eq!(get(&cluster, 1, &key).await, (Source::Main, 1));
    assert_eq!(cluster.group(0).stats().stale_hits + cluster.group(1).stats().stale_hits, 0);
}

#[tokio::test(start_paused = true)]
async fn only_the_owner_calls_the_loader_for_a_refresh() {
    let cluster = Cluster::with_settings(3, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.network.make_unreachable("n1");
    for _ in 0..5 {
        assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
        cluster.wait_until_idle().await;
        advance_in_steps(Duration::from_millis(100)).await;
    }
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(cluster.group(0).stats().refresh_failures, 5);
    advance_in_steps(MINUTE).await;
    assert_eq!(
        get(&cluster, 0, &key).await.0,
        Source::Peer,
        "the second owner loads it once the copy is too old"
    );
    assert_eq!(cluster.source.loads(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stale_answer_of_the_owner_is_returned_but_not_kept() {
    let cluster = Cluster::with_settings(2, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    for _ in 0..4 {
        let answer = cluster.get(0, &key).await.unwrap();
        assert_eq!((answer.source, answer.keep), (Source::Stale, false));
        assert_eq!(answer.entry.remaining(Instant::now()), Some(Duration::ZERO));
    }
    assert_eq!(cluster.group(0).sizes().hot_entries, 0);
    assert_eq!(cluster.group(0).stats().stale_hits, 4);
}

#[tokio::test(start_paused = true)]
async fn a_cached_missing_key_is_never_served_stale() {
    let settings = Settings { negative_ttl: Some(MINUTE), ..stale(MINUTE, MINUTE) };
    let cluster = Cluster::with_settings(1, settings).await;
    cluster.source.respond_with(Response::NotFound);
    cluster.get(0, &key("k")).await.unwrap();
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Value);
    let answer = cluster.get(0, &key("k")).await.unwrap();
    assert!(matches!(answer.entry.outcome, Outcome::Value(_)), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn while_the_loader_fails_the_stale_value_is_returned_and_counted() {
    for response in [Response::Failure, Response::Overloaded, Response::Panic] {
        let cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE)).await;
        let key = cluster.key_owned_by(&[1]);
        cluster.get(1, &key).await.unwrap();
        advance_in_steps(MINUTE).await;
        cluster.source.respond_with(response.clone());
        assert_eq!(get(&cluster, 1, &key).await, (Source::Stale, 0), "{response:?}");
        assert_eq!(
            get(&cluster, 0, &key).await,
            (Source::Stale, 0),
            "the owner returns it to other nodes, too"
        );
        assert_eq!(cluster.source.loads(), 3, "each Get tries to load");
        let stats = cluster.group(1).stats();
        assert_eq!((stats.stale_hits, stats.stale_on_error), (2, 2));
        cluster.source.bump(&key);
        cluster.source.respond_with(Response::Value);
        assert_eq!(get(&cluster, 1, &key).await, (Source::Loader, 1), "a load that succeeds replaces it");
        advance_in_steps(MINUTE * 2).await;
        cluster.source.respond_with(response);
        assert!(cluster.get(1, &key).await.is_err(), "it is not returned after its time is over");
    }
}

#[tokio::test(start_paused = true)]
async fn a_load_that_exceeds_its_timeout_counts_as_a_failure() {
    let cluster = Cluster::with_settings(1, stale(Duration::ZERO, MINUTE)).await;
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    let started = Instant::now();
    let answers = join_all((0..10).map(|_| get(&cluster, 0, &key))).await;
    assert!(answers.iter().all(|answer| *answer == (Source::Stale, 0)), "{answers:?}");
    assert_eq!((started.elapsed().as_secs(), cluster.source.loads()), (5, 2));
    let stats = cluster.group(0).stats();
    assert_eq!((stats.stale_hits, stats.joined, stats.stale_on_error), (1, 9, 1));
}

#[tokio::test(start_paused = true)]
async fn a_hot_copy_is_returned_if_the_owner_has_lost_the_value_and_cannot_load_it() {
    let cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    let smaller = Settings { max_bytes: 1, ..stale(Duration::ZERO, MINUTE) };
    cluster.nodes[1].configure(vec![(smaller, cluster.loading())]);
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(1, &key).await.is_err());
    assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
    assert_eq!(cluster.group(0).stats().stale_on_error, 1);
}

#[tokio::test(start_paused = true)]
async fn p1_a_purge_drops_stale_values_too() {
    let cluster = Cluster::with_settings(3, stale(MINUTE, MINUTE * 9)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Stale);
    cluster.wait_until_idle().await;
    advance_in_steps(MINUTE).await;
    cluster.remove(2, &key).await.unwrap();
    cluster.source.respond_with(Response::Failure);
    for at in 0..3 {
        assert!(cluster.get(at, &key).await.is_err(), "node {at} has nothing to answer");
    }
}

#[tokio::test(start_paused = true)]
async fn p1_a_refresh_that_a_purge_overtakes_is_neither_kept_nor_shared() {
    let cluster = Cluster::with_settings(2, stale(MINUTE, MINUTE)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    assert_eq!(get(&cluster, 1, &key).await, (Source::Stale, 0));
    // The refresh has read the old value.
    cluster.source.wait_for_loads(2).await;
    cluster.source.bump(&key);
    cluster.remove(0, &key).await.unwrap();
    let after = [cluster.spawn_get(0, &key), cluster.spawn_get(1, &key)];
    cluster.source.wait_for_loads(3).await;
    cluster.source.hold_answers(false);
    for get in after {
        assert_eq!(counter(&get.await.unwrap().unwrap()), 1);
    }
    cluster.wait_until_idle().await;
    assert_eq!(get(&cluster, 1, &key).await, (Source::Main, 1));
}

#[tokio::test(start_paused = true)]
async fn p1_a_failed_load_does_not_bring_back_a_value_that_was_purged_meanwhile() {
    let cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE * 9)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    let before = [cluster.spawn_get(0, &key), cluster.spawn_get(1, &key)];
    cluster.source.wait_for_loads(2).await;
    wait_until_fetched(&cluster).await;
    cluster.remove(0, &key).await.unwrap();
    let after = [cluster.spawn_get(0, &key), cluster.spawn_get(1, &key)];
    cluster.source.wait_for_loads(3).await;
    cluster.source.respond_with(Response::Failure);
    cluster.source.hold_answers(false);
    for get in before.into_iter().chain(after) {
        assert!(get.await.unwrap().is_err());
    }
    assert_eq!(cluster.group(0).stats().stale_on_error + cluster.group(1).stats().stale_on_error, 0);
}

/// Waits until the first node's Get has reached the owner.
async fn wait_until_fetched(cluster: &Cluster) {
    eventually(|| cluster.group(1).stats().peer_gets == 3).await;
}

#[tokio::test(start_paused = true)]
async fn p1_a_failed_load_does_not_bring_back_a_value_from_before_a_lost_membership() {
    let mut cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE * 9)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.hold_answers(true);
    let before = cluster.spawn_get(1, &key);
    cluster.source.wait_for_loads(2).await;
    let members = cluster.members.clone();
    cluster.adopt(2, members[..1].to_vec());
    cluster.adopt(3, members);
    cluster.source.respond_with(Response::Failure);
    cluster.source.hold_answers(false);
    assert!(before.await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_stale_value_is_refreshed_by_the_new_owner() {
    let mut cluster = Cluster::with_settings(2, stale(MINUTE, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1, 0]);
    cluster.get(1, &key).await.unwrap();
    let members = cluster.members.clone();
    let draining = groupcache_ring::Member { state: groupcache_ring::State::Draining, ..members[1].clone() };
    cluster.adopt(2, vec![members[0].clone(), draining]);
    // A thread lists the entries to take over. It does not follow the test's clock.
    wait_for_handoff(&cluster, 0, 1).await;
    advance_in_steps(MINUTE).await;
    // The new owner answers it stale, and refreshes it.
    assert_eq!(get(&cluster, 1, &key).await.0, Source::Stale);
    eventually(|| cluster.group(0).stats().loads == 1).await;
    assert_eq!(cluster.group(1).stats().loads, 1);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_was_loaded_in_place_of_its_owners_is_never_served_stale() {
    let cluster = Cluster::with_settings(3, stale(MINUTE, MINUTE)).await;
    let key = cluster.key_owned_by(&[1, 2, 0]);
    cluster.network.make_unreachable("n1");
    cluster.network.make_unreachable("n2");
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Loader);
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Main);
    advance_in_steps(Duration::from_secs(3)).await;
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(0, &key).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn new_limits_for_stale_values_apply_immediately() {
    let cluster = Cluster::with_settings(1, stale(MINUTE, Duration::ZERO)).await;
    cluster.get(0, &key("k")).await.unwrap();
    advance_in_steps(MINUTE).await;
    let failing = Arc::new(FnLoader::new("down", |_| async {
        Err(groupcache_cluster::loader::LoadError::Failed { code: 14, message: "down".into() })
    }));
    cluster.nodes[0].configure(vec![(stale(Duration::ZERO, Duration::ZERO), Loading::ByLoader(failing))]);
    assert!(cluster.get(0, &key("k")).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn every_get_of_a_stale_value_is_counted_with_one_result() {
    let settings = Settings { early_refresh_percent: 20, ..stale(MINUTE / 4, MINUTE) };
    let cluster = Cluster::with_settings(3, settings).await;
    let keys: Vec<_> = (0..30).map(|n| key(&format!("key-{n}"))).collect();
    let mut expected_gets = 0;
    for round in 0..60 {
        cluster.source.respond_with(if round % 5 < 3 { Response::Flaky } else { Response::Failure });
        cluster.source.hold_answers(round % 7 == 6);
        let soon = Instant::now() + Duration::from_millis(50);
        join_all((0..120).map(|n| cluster.get_with_deadline(n % 3, &keys[n % 30], soon))).await;
        expected_gets += 120;
        cluster.source.hold_answers(false);
        advance_in_steps(Duration::from_secs(9)).await;
    }
    cluster.wait_until_idle().await;
    let mut gets = 0;
    for at in 0..3 {
        let s = cluster.group(at).stats();
        assert_all_gets_ended(&s);
        assert!(s.stale_hits > 0 && s.stale_on_error > 0 && s.refreshes > s.refresh_failures, "{s:?}");
        gets += s.gets;
    }
    assert_eq!(gets, expected_gets);
}

/// The fetch gets no answer until it times out.
#[tokio::test(start_paused = true)]
async fn an_owner_that_does_not_answer_in_time_counts_as_a_failure() {
    let cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.network.hold(Message::FetchReply, "n1");
    assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
}

#[tokio::test(start_paused = true)]
async fn a_hot_copy_that_is_read_less_often_than_it_expires_follows_the_owner() {
    let cluster = Cluster::with_settings(2, stale(MINUTE * 60, Duration::ZERO)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    for expected in [0, 0, 2, 3] {
        advance_in_steps(MINUTE * 2).await;
        cluster.source.bump(&key);
        assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, expected));
        cluster.wait_until_idle().await;
    }
}
