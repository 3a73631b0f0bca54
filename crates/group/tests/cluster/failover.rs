//! Failures in key-value groups: which calls wait, which entries survive, and that no old value returns.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::GetError;
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, WINDOW, default_deadline};
use crate::partitioned::{keys, owned};
use crate::replicated::{LONG, replicated, wait_until_in_sync};

impl Cluster {
    /// How long a Set takes, which must succeed.
    pub(crate) async fn timed_put(&self, at: usize, key: &Key) -> Duration {
        let began = Instant::now();
        assert_eq!(self.group(at).set(key.clone(), Bytes::from("new"), default_deadline()).await, Ok(()));
        began.elapsed()
    }

    fn break_link(&self, one: &str, other: &str) {
        self.network.broken_links.lock().extend([(one.into(), other.into()), (other.into(), one.into())]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_keys_of_a_lost_node_wait_and_only_for_one_lease() {
    let cluster = Cluster::key_value_cluster(4, owned(2)).await;
    let [primary, backup, neither] = [[3, 1], [1, 3], [1, 2]].map(|owners| cluster.key_owned_by(&owners));
    cluster.network.isolate("n3");
    let others = async {
        for _ in 0..100 {
            assert_eq!(cluster.timed_put(0, &neither).await, Duration::ZERO);
            sleep(Duration::from_millis(100)).await;
        }
    };
    let (first, second, ()) =
        futures::join!(cluster.timed_put(0, &primary), cluster.timed_put(0, &backup), others);
    assert!(first.max(second) < DEFAULT_BOUND + WINDOW / 2, "{first:?} and {second:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_is_replaced_without_waiting_for_its_lease() {
    for settings in [owned(2), replicated()] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let key = cluster.key_owned_by(&[2]);
        assert_eq!(cluster.increment(0, &key).await, Ok(1));
        cluster.replace_process(2, 1, &settings);
        let began = Instant::now();
        assert_eq!(cluster.increment(0, &key).await, Ok(2));
        assert!(began.elapsed() < WINDOW / 5, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn o5_a_lock_that_waits_for_a_lost_backup_has_one_holder_and_its_whole_ttl() {
    for settings in [owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        let key = cluster.key_owned_by(&[1, 2]);
        let ttl = WINDOW * 2;
        cluster.network.isolate("n2");
        let lock = async |n: u32| {
            sleep(WINDOW * n).await;
            cluster.lock(n as usize % 2, &key, ttl).await
        };
        assert_eq!(join_all([0, 1, 3, 4].map(lock)).await.iter().filter(|has_lock| **has_lock).count(), 1);
        sleep(ttl - WINDOW / 4).await;
        cluster.assert_values(&[0, 1], &[key], Some("locked")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn o7_an_increment_whose_answer_is_lost_counts_once() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let sent = cluster.network.count(Message::KeyValueReply, "n1");
    cluster.network.hold(Message::KeyValueReply, "n1");
    let fail = async {
        cluster.network.wait_for_messages(Message::KeyValueReply, "n1", sent + 1).await;
        cluster.network.isolate("n1");
    };
    let error = futures::join!(cluster.increment(0, &key), fail).0.unwrap_err();
    assert!(error.to_string().contains("outcome unknown"), "{error}");
    assert_eq!(cluster.increment(0, &key).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn o6_replicas_agree_on_a_write_that_has_reached_only_one_of_them() {
    for (has_it, lacks_it) in [(1, "n2"), (2, "n1")] {
        let cluster = Cluster::key_value_cluster(3, replicated()).await;
        let key = cluster.key_owned_by(&[0, 1]);
        assert!(cluster.put(0, &key, "old").await);
        cluster.network.broken_links.lock().insert(("n0".into(), lacks_it.into()));
        let fail = async {
            sleep(WINDOW / 10).await;
            assert_eq!(cluster.value(has_it, &key).await, Some("new".into()));
            cluster.network.isolate("n0");
        };
        assert!(!futures::join!(cluster.put(0, &key, "new"), fail).0);
        let expected = if has_it == 1 { "new" } else { "old" };
        cluster.assert_values(&[1, 2], &[key], Some(expected)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn l3_a_removed_value_does_not_return_after_the_nodes_that_removed_it_have_restarted() {
    for settings in [owned(2), replicated()] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = keys(20);
        cluster.put_all(&keys, "old").await;
        cluster.network.isolate("n2");
        cluster.group(0).remove(keys.clone(), None, default_deadline()).await.unwrap();
        sleep(WINDOW).await;
        (0..2).for_each(|at| cluster.replace_process(at, 1, &settings));
        cluster.network.rejoin("n2");
        cluster.wait_for_partitions().await;
        cluster.assert_values(&[0, 1, 2], &keys, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn l3_the_last_node_keeps_its_entries_if_the_others_restart_before_its_lease_ends() {
    let mut cluster = Cluster::key_value_cluster(3, replicated()).await;
    let keys = keys(20);
    cluster.put_all(&keys, "value").await;
    (0..2).for_each(|at| cluster.replace_process(at, 1, &replicated()));
    sleep(DEFAULT_BOUND * 2).await;
    cluster.wait_for_partitions().await;
    cluster.assert_values(&[0, 1, 2], &keys, Some("value")).await;
}

#[tokio::test(start_paused = true)]
async fn l3_the_last_node_keeps_its_entries_if_it_has_seen_the_others_crash() {
    for has_seen in [true, false] {
        let mut cluster = Cluster::key_value_cluster(3, replicated()).await;
        let keys = keys(20);
        cluster.put_all(&keys, "value").await;
        for name in ["n0", "n1"] {
            cluster.network.isolate(name);
            cluster.network.crashed.lock().extend(has_seen.then(|| name.to_owned()));
        }
        sleep(LONG).await;
        for at in 0..2 {
            cluster.replace_process(at, 1, &replicated());
            cluster.network.rejoin(&format!("n{at}"));
        }
        cluster.wait_for_partitions().await;
        cluster.assert_values(&[0, 1, 2], &keys, has_seen.then_some("value")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_two_nodes_may_be_away_for_long_without_a_loss() {
    for lost in 0..2 {
        let mut cluster = Cluster::key_value_cluster(2, owned(2)).await;
        let keys = keys(20);
        for key in &keys {
            assert!(cluster.put(0, key, "value").await);
        }
        cluster.network.isolate(&format!("n{lost}"));
        sleep(LONG).await;
        cluster.replace_process(lost, 1, &owned(2));
        cluster.network.rejoin(&format!("n{lost}"));
        cluster.wait_for_partitions().await;
        cluster.assert_values(&[0, 1], &keys, Some("value")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_away_for_less_than_its_lease_keeps_its_keys() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let keys = cluster.keys_owned_by(&[2], 2);
    cluster.put_all(&keys, "old").await;
    cluster.network.isolate("n2");
    let comes_back = async {
        sleep(WINDOW * 3).await;
        cluster.network.rejoin("n2");
    };
    let put = async {
        sleep(WINDOW * 2).await;
        cluster.timed_put(0, &keys[0]).await
    };
    assert!(futures::join!(put, comes_back).0 < WINDOW * 2);
    cluster.assert_values(&[0, 1, 2], &keys[..1], Some("new")).await;
    cluster.assert_values(&[0, 1, 2], &keys[1..], Some("old")).await;
}

#[tokio::test(start_paused = true)]
async fn l6_a_broken_link_excludes_one_end_once_and_costs_no_entry() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let keys = keys(30);
    cluster.put_all(&keys, "new").await;
    cluster.break_link("n0", "n1");
    cluster.wait_until(|| cluster.key_value(1).waiting_for().is_some()).await;
    for key in &keys {
        sleep(WINDOW).await;
        cluster.assert_values(&[0, 2], std::slice::from_ref(key), Some("new")).await;
        assert_eq!(cluster.timed_put(0, key).await, Duration::ZERO);
        assert!(cluster.nodes.iter().all(|node| node.leases().serves_now()));
    }
    let key = cluster.key_owned_by(&[0]);
    let began = Instant::now();
    let refused = cluster.group(1).set(key.clone(), Bytes::from("v"), default_deadline()).await;
    assert_eq!(refused, Err(SetError::Remove(RemoveError::NotReady)));
    assert_eq!(cluster.get(1, &key).await, Err(GetError::NotReady));
    assert!(began.elapsed() < WINDOW / 2);
    cluster.network.broken_links.lock().clear();
    wait_until_in_sync(&cluster, 1).await;
    cluster.assert_values(&[0, 1, 2], &keys, Some("new")).await;
}
