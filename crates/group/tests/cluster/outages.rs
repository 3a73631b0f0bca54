//! Removes while a node is unreachable: they fence the node, and succeed once its lease has expired.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Source;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::settings::Settings;
use groupcache_group::leases::DEFAULT_BOUND;
use tokio::time::Instant;

use crate::callers::long_deadline;
use crate::network::{Cluster, Message, WINDOW, advance_in_steps, key, settings};
use crate::source::counter;

/// The nodes that a failed Remove names, each with the reason.
fn failed_nodes(result: Result<impl std::fmt::Debug, RemoveError>) -> Vec<(String, String)> {
    match result {
        Err(RemoveError::Partial(nodes)) => {
            nodes.into_iter().map(|failure| (failure.node, failure.reason)).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_remove_succeeds_once_an_unreachable_node_has_lost_its_lease() {
    let cluster = Cluster::start(4).await;
    let key = cluster.key_owned_by(&[2]);
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 0);
    cluster.network.isolate("n2");
    cluster.source.bump(&key);
    let started = Instant::now();
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    assert!(started.elapsed() <= WINDOW * 2 + DEFAULT_BOUND * 65 / 64 + Duration::from_millis(20));
    assert_eq!(cluster.group(0).stats().removes_barred, 1);
    assert!(!cluster.nodes[2].leases().serves(Instant::now()));
    assert_eq!(
        counter(&cluster.get(2, &key).await.unwrap()),
        1,
        "the isolated node loads again for every Get"
    );
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 1);
}

/// Fails if, with a fixed membership, every Set and Remove waits for a dead member.
#[tokio::test(start_paused = true)]
async fn only_the_first_remove_waits_for_an_unresponsive_node() {
    for is_frozen in [false, true] {
        let cluster = Cluster::start(3).await;
        let key = key("k");
        cluster.network.isolate("n2");
        if is_frozen {
            cluster.network.hold(Message::Purge, "n2");
        }
        cluster.remove(0, &key).await.unwrap();
        for at in [0, 1, 0, 1] {
            let started = Instant::now();
            cluster.remove(at, &key).await.unwrap();
            assert!(started.elapsed() <= WINDOW / 8, "{:?}", started.elapsed());
        }
        let soon = Instant::now() + Duration::from_millis(40);
        assert_eq!(
            cluster.group(0).remove(vec![key.clone()], None, soon).await.map(drop),
            Ok(()),
            "a short deadline"
        );
        // Sets are still stored, except at the unresponsive node. It holds nothing that could be served.
        for owner in [1, 2] {
            let owned = cluster.key_owned_by(&[owner]);
            let value = Bytes::copy_from_slice(&7u64.to_le_bytes());
            cluster.group(0).set(owned.clone(), value, long_deadline()).await.unwrap();
            let expected = if owner == 1 { 7 } else { 0 };
            assert_eq!(counter(&cluster.get(0, &owned).await.unwrap()), expected);
        }
        // Once it is back, it is purged again instead of fenced.
        cluster.network.rejoin("n2");
        cluster.wait_until_serving().await;
        let purged = cluster.group(2).stats().purged_keys;
        let fenced = cluster.group(0).stats().removes_barred;
        cluster.remove(0, &key).await.unwrap();
        assert_eq!(cluster.group(2).stats().purged_keys, purged + 1);
        assert_eq!(cluster.group(0).stats().removes_barred, fenced);
        assert!(cluster.nodes[2].leases().serves_now());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_drops_the_removed_entry_before_it_serves_again() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.isolate("n2");
    cluster.source.bump(&key);
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    assert_eq!(cluster.group(2).sizes().main_entries, 0);
    let again = cluster.get(2, &key).await.unwrap();
    assert_eq!((counter(&again), again.source), (1, Source::Loader));
    assert!(again.keep, "it keeps entries again");
}

#[tokio::test(start_paused = true)]
async fn without_enough_voters_a_remove_fails_and_names_the_unreachable_nodes() {
    let cluster = Cluster::start(4).await;
    let key = key("k");
    cluster.network.isolate("n1");
    cluster.network.hold(Message::Purge, "n2");
    cluster.network.hold(Message::Fence, "n2");
    let started = Instant::now();
    let nodes = failed_nodes(cluster.group(0).remove(vec![key], None, long_deadline()).await);
    assert_eq!(nodes.iter().map(|(node, _)| &**node).collect::<Vec<_>>(), ["n1", "n2"]);
    assert!(nodes[0].1.contains("n1 is cut off") && nodes[0].1.contains("too few voters"), "{nodes:?}");
    assert!(nodes[1].1.contains("no answer before the deadline"), "{nodes:?}");
    assert!(started.elapsed() <= WINDOW * 2 + Duration::from_millis(20));
    assert_eq!(cluster.group(0).stats().removes_partial, 1);
}

#[tokio::test(start_paused = true)]
async fn a_remove_ends_by_its_deadline_and_asks_for_more_time() {
    let cluster = Cluster::start(3).await;
    cluster.network.isolate("n2");
    let after = |ms| Instant::now() + Duration::from_millis(ms);
    let started = Instant::now();
    assert_eq!(failed_nodes(cluster.group(0).remove(vec![key("k")], None, after(100)).await)[0].0, "n2");
    assert!(started.elapsed() <= Duration::from_millis(102));
    let nodes = failed_nodes(cluster.group(0).remove(vec![key("k")], None, after(1_500)).await);
    assert!(nodes[0].1.contains("past the deadline: use a longer timeout"), "{nodes:?}");
}

/// Fails if a Remove waits for the lease of a node that is back, or if its late answer alone ends the Remove.
#[tokio::test(start_paused = true)]
async fn a_late_answer_starts_a_new_round_instead_of_the_wait_for_the_lease() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.source.bump(&key);
    cluster.network.hold(Message::Purge, "n2");
    let stall = WINDOW * 3 / 2;
    let started = Instant::now();
    let end_stall = async {
        tokio::time::sleep(stall).await;
        cluster.network.release(Message::Purge, "n2");
    };
    tokio::join!(cluster.remove(0, &key), end_stall).0.unwrap();
    assert!(started.elapsed() <= stall + WINDOW / 10, "{:?}", started.elapsed());
    assert_eq!(cluster.network.count(Message::Purge, "n1"), 2);
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 1);
}

/// Fails if a node that has missed a failed Remove or Set keeps the old value, or gets the value of that Set.
#[tokio::test(start_paused = true)]
async fn failed_writes_are_repeated_as_removes() {
    let cluster = Cluster::start(3).await;
    let keys = cluster.keys_owned_by(&[2], 3);
    for key in &keys {
        cluster.get(2, key).await.unwrap();
        cluster.source.bump(key);
    }
    cluster.network.isolate("n1");
    cluster.network.isolate("n2");
    cluster.remove(0, &keys[0]).await.unwrap_err();
    let value = Bytes::copy_from_slice(&7u64.to_le_bytes());
    cluster.group(0).set(keys[1].clone(), value, long_deadline()).await.unwrap_err();
    tokio::time::sleep(DEFAULT_BOUND * 12).await;
    cluster.network.rejoin("n1");
    cluster.network.rejoin("n2");
    tokio::time::sleep(WINDOW).await;
    let mut counters = Vec::new();
    for key in &keys {
        counters.push(counter(&cluster.get(2, key).await.unwrap()));
    }
    assert_eq!(counters, [1, 1, 0]);
    assert_eq!(cluster.group(0).stats().repeats_abandoned, 0);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_serves_copies_until_its_lease_expires() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.isolate("n2");
    tokio::time::sleep(DEFAULT_BOUND / 2).await;
    assert_eq!(cluster.get(2, &key).await.unwrap().source, Source::Main);
    tokio::time::sleep(DEFAULT_BOUND / 2 + Duration::from_millis(1)).await;
    let answer = cluster.get(2, &key).await.unwrap();
    assert_eq!((answer.source, answer.keep), (Source::Loader, false));
    tokio::time::sleep(DEFAULT_BOUND).await;
    assert_eq!((cluster.group(2).stats().lapses, cluster.group(2).sizes().main_entries), (0, 1));
    assert!(cluster.nodes[0].leases().serves(Instant::now()), "the other nodes still serve");
}

/// Fails if the second owner keeps such keys only briefly.
#[tokio::test(start_paused = true)]
async fn keys_of_an_isolated_owner_are_loaded_once_even_if_the_ring_changes() {
    let minutes = Duration::from_secs(600);
    let mut cluster = Cluster::with_settings(4, Settings { ttl: Some(minutes), ..settings() }).await;
    let keys = cluster.keys_owned_by(&[3, 1], 20);
    cluster.network.isolate("n3");
    let get_all = async |cluster: &Cluster| {
        for at in [0, 1, 2] {
            for answer in cluster.get_many(at, &keys[10..]).await {
                answer.unwrap();
            }
            for key in &keys[..10] {
                cluster.get(at, key).await.unwrap();
            }
        }
    };
    for _ in 0..6 {
        get_all(&cluster).await;
        advance_in_steps(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.source.loads(), 20);
    // The second owner is the owner now.
    let remaining = cluster.members[..3].to_vec();
    cluster.adopt(2, remaining);
    for _ in 0..20 {
        get_all(&cluster).await;
        advance_in_steps(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.source.loads(), 20);
}

/// Fails if a voter keeps renewing a node's lease after a Remove has waited for that lease to expire.
#[tokio::test(start_paused = true)]
async fn a_paused_host_serves_removed_values_only_until_its_next_heartbeat() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.pause("n2");
    cluster.source.bump(&key);
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    cluster.network.resume("n2");
    // By its own clock, which was stopped, its lease is still valid.
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 0);
    advance_in_steps(DEFAULT_BOUND / 6).await;
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 1);
    cluster.wait_until_serving().await;
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 1);
    assert_eq!(cluster.group(2).stats().lapses, 1);
}

/// Fails if a node still counts renewals from voters that have since fenced it.
#[tokio::test(start_paused = true)]
async fn a_fenced_node_stops_serving_copies_but_does_not_drop_them_immediately() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n2");
    let group = cluster.group(0);
    let removed = key.clone();
    let remove = tokio::spawn(async move { group.remove(vec![removed], None, long_deadline()).await });
    tokio::time::sleep(WINDOW + DEFAULT_BOUND / 5).await;
    assert!(!cluster.nodes[2].leases().serves(Instant::now()), "before its lease has expired");
    assert_eq!((cluster.group(2).stats().lapses, cluster.group(2).sizes().main_entries), (0, 1));
    cluster.network.release(Message::Purge, "n2");
    remove.await.unwrap().unwrap();
}
