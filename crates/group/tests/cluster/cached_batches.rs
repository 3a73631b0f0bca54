//! GetMany of keys that other nodes have cached: one call to each, no flights, and the same rules for copies.

use std::time::Duration;

use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::callers::assert_all_gets_ended;
use crate::direct;
use crate::network::{Cluster, Message, advance_in_steps, default_deadline};
use crate::source::counter;
use crate::stale::{MINUTE, stale};

/// Keys of the node `n1`, which has them cached.
async fn cached_at_n1(cluster: &Cluster, count: usize) -> Vec<Key> {
    let keys = cluster.keys_owned_by(&[1, 2], count);
    cluster.get_many(1, &keys).await;
    keys
}

/// Where each answer came from, and its counter.
async fn read(cluster: &Cluster, at: usize, keys: &[Key]) -> Vec<(Source, u64)> {
    let answers = cluster.get_many(at, keys).await.into_iter().map(Result::unwrap);
    answers.map(|answer| (answer.source, counter(&answer))).collect()
}

#[tokio::test(start_paused = true)]
async fn keys_that_their_owner_has_cached_take_one_call_and_no_flight() {
    let cluster = Cluster::start(3).await;
    let keys = cached_at_n1(&cluster, 20).await;
    cluster.network.hold(Message::FetchCachedReply, "n1");
    let batch = cluster.spawn_get_many(0, &keys, default_deadline());
    cluster.network.wait_for_messages(Message::FetchCached, "n1", 1).await;
    assert_eq!(cluster.group(0).sizes().flights, 0);
    cluster.network.release(Message::FetchCachedReply, "n1");
    assert!(batch.await.unwrap().iter().all(|result| result.as_ref().unwrap().source == Source::Peer));
    assert_eq!(cluster.network.count(Message::FetchMany, "n1"), 0);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.gets, stats.fetches, cluster.group(1).stats().peer_gets), (20, 20, 20));
    assert_all_gets_ended(&stats);
}

/// Catches: a key that is counted by both steps, and so is hot after one request.
#[tokio::test(start_paused = true)]
async fn a_key_becomes_hot_with_its_second_request_whether_it_was_cached_or_not() {
    let cluster = Cluster::start(3).await;
    let keys = cluster.keys_owned_by(&[1, 2], 6);
    cluster.get_many(1, &keys[..3]).await;
    for source in [Source::Peer, Source::Peer, Source::Hot] {
        assert_eq!(read(&cluster, 0, &keys).await, [(source, 0); 6]);
    }
    assert_eq!(cluster.network.count(Message::FetchMany, "n1"), 1);
    assert_eq!(cluster.source.loads(), 6);
}

#[tokio::test(start_paused = true)]
async fn k1_an_answer_that_a_remove_has_overtaken_is_not_kept() {
    let cluster = Cluster::start(3).await;
    let keys = cached_at_n1(&cluster, 2).await;
    read(&cluster, 0, &keys).await;
    cluster.network.hold(Message::FetchCachedReply, "n1");
    let overtaken = cluster.spawn_get_many(0, &keys, Instant::now() + MINUTE);
    cluster.network.wait_for_messages(Message::FetchCachedReply, "n1", 2).await;
    direct::change(&cluster, 2, &keys[0]).await;
    cluster.network.release(Message::FetchCachedReply, "n1");
    overtaken.await.unwrap();
    assert_eq!(read(&cluster, 0, &keys).await, [(Source::Peer, 1), (Source::Hot, 0)]);
}

/// Catches: a hot copy without a mark at the owner, which a direct write would miss.
#[tokio::test(start_paused = true)]
async fn d2_only_hot_keys_are_marked_and_their_copies_are_removed() {
    let cluster = direct::start(5).await;
    let keys = cached_at_n1(&cluster, 2).await;
    read(&cluster, 4, &keys[..1]).await;
    read(&cluster, 4, &keys).await;
    assert_eq!(cluster.group(4).sizes().hot_entries, 1);
    assert_eq!(direct::change(&cluster, 1, &keys[1]).await, 1);
    assert!(direct::change(&cluster, 1, &keys[0]).await > 1);
    assert_eq!(read(&cluster, 4, &keys).await, [(Source::Peer, 1); 2]);
}

/// Catches: an expired copy that replaces an error later, although this node has seen a newer value.
#[tokio::test(start_paused = true)]
async fn a_newer_answer_displaces_an_expired_copy() {
    let cluster = Cluster::with_settings(3, stale(Duration::ZERO, 10 * MINUTE)).await;
    let keys = cached_at_n1(&cluster, 2).await;
    for _ in 0..2 {
        read(&cluster, 0, &keys).await;
    }
    advance_in_steps(2 * MINUTE).await;
    assert_eq!(cluster.group(0).sizes().hot_entries, 2);
    cluster.source.bump(&keys[0]);
    cluster.get_many(1, &keys).await;
    assert_eq!(read(&cluster, 0, &keys[..1]).await, [(Source::Peer, 1)]);
    assert_eq!(cluster.group(0).sizes().hot_entries, 1);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_answer_leaves_time_for_the_other_keys() {
    let cluster = Cluster::start(3).await;
    let keys = [cached_at_n1(&cluster, 2).await, cluster.keys_owned_by(&[0], 2)].concat();
    cluster.network.hold(Message::FetchCached, "n1");
    cluster.network.hold(Message::FetchMany, "n1");
    let results = cluster.get_many(0, &keys).await;
    assert_eq!(results[..2], [Err(GetError::DeadlineExceeded), Err(GetError::DeadlineExceeded)]);
    assert!(results[2..].iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn values_beyond_the_budget_are_neither_returned_nor_counted() {
    let cluster = Cluster::start(3).await;
    let keys = cached_at_n1(&cluster, 10).await;
    let results =
        cluster.group(0).get_many(&keys, Origin::Client, default_deadline(), 4 * size_of::<u64>()).await;
    assert_eq!((results.len(), cluster.group(0).stats().gets), (4, 4));
}

/// Catches: loads of a batch that wait for a hanging source one after the other.
#[tokio::test(start_paused = true)]
async fn a_batch_gets_all_its_stale_values_within_one_timeout_of_a_hanging_source() {
    let load_timeout = Duration::from_secs(1);
    let with_stale_values = stale(Duration::ZERO, 10 * MINUTE);
    let cluster = Cluster::with_settings(3, Settings { load_timeout, ..with_stale_values }).await;
    let keys = crate::many::numbered(1_000);
    read(&cluster, 0, &keys).await;
    sleep(2 * MINUTE).await;
    cluster.source.hold_answers(true);
    let started = Instant::now();
    let results = cluster.spawn_get_many(0, &keys, started + MINUTE).await.unwrap();
    assert!(results.iter().all(|result| result.as_ref().unwrap().source == Source::Stale));
    assert!(started.elapsed() < load_timeout * 5 / 4, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_batch_gets_stale_values_while_its_call_outlasts_the_timeout_and_is_then_cached() {
    let load_timeout = Duration::from_secs(1);
    let with_stale_values = stale(Duration::ZERO, 10 * MINUTE);
    let cluster = Cluster::with_settings(3, Settings { load_timeout, ..with_stale_values }).await;
    let keys = cached_at_n1(&cluster, 4).await;
    sleep(2 * MINUTE).await;
    cluster.source.set_max_keys(100);
    *cluster.source.extra_time.lock() = MINUTE;
    cluster.source.hold_answers(true);
    let started = Instant::now();
    assert_eq!(read(&cluster, 0, &keys).await, [(Source::Stale, 0); 4]);
    assert!(started.elapsed() < load_timeout * 5 / 4, "{:?}", started.elapsed());
    cluster.source.hold_answers(false);
    sleep(load_timeout).await;
    assert_eq!(read(&cluster, 1, &keys).await, [(Source::Main, 0); 4]);
}

/// Catches: a batch that waits for a silent peer twice before it fails over.
#[tokio::test(start_paused = true)]
async fn an_unreachable_owner_is_asked_once_and_its_keys_go_to_the_next_node() {
    let cluster = Cluster::start(3).await;
    let keys = cached_at_n1(&cluster, 4).await;
    cluster.network.block(Message::FetchCached, "n1");
    assert_eq!(read(&cluster, 0, &keys).await, [(Source::Peer, 0); 4]);
    let fetches = ["n1", "n2"].map(|node| cluster.network.count(Message::FetchMany, node));
    assert_eq!(fetches, [0, 1]);
}
