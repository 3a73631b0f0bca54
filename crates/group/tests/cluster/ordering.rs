//! The primary orders the writes of a key: what a write costs, and what callers see while it is replicated.

use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::operation::{Action, Condition, Expiry, Operation};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::Settings;
use groupcache_key_value::results::{Applied, Returning, UpdateError};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, timeout};

use crate::network::{Cluster, Message, WINDOW, default_deadline, key};
use crate::partitioned::{keys, owned};
use crate::replicated::replicated;

impl Cluster {
    pub(crate) async fn apply(
        &self,
        at: usize,
        key: &Key,
        operation: Operation,
    ) -> Result<Applied, UpdateError> {
        Ok(self
            .key_value(at)
            .apply(key, operation, None, Returning::Value, default_deadline().into())
            .await?
            .unwrap())
    }

    pub(crate) async fn increment(&self, at: usize, key: &Key) -> Result<i64, UpdateError> {
        Ok(self.apply(at, key, Action::Add { amount: 1, ttl: None }.into()).await?.sum.unwrap())
    }

    /// Sets a key for `ttl` unless it has a value, and returns whether it did.
    pub(crate) async fn lock(&self, at: usize, key: &Key, ttl: Duration) -> bool {
        let store = Action::Store("locked".into(), Expiry::After(Some(ttl))).only_if([Condition::Missing]);
        self.apply(at, key, store).await.unwrap().conditions_hold
    }

    fn key_value_calls(&self) -> usize {
        self.members.iter().map(|member| self.network.count(Message::KeyValue, &member.name)).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_with_two_copies_takes_two_calls_however_large_the_cluster_is() {
    for nodes in [3, 12] {
        let cluster = Cluster::key_value_cluster(nodes, owned(2)).await;
        let keys = cluster.keys_owned_by(&[1, 2], 3);
        let before = cluster.key_value_calls();
        assert!(cluster.put(0, &keys[0], "value").await);
        assert_eq!(cluster.increment(0, &keys[1]).await, Ok(1));
        cluster.remove(0, &keys[2]).await.unwrap();
        assert_eq!(cluster.key_value_calls() - before, 3 * 2);
    }
}

#[tokio::test(start_paused = true)]
async fn increments_of_one_key_share_their_messages_to_the_backup() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let before = cluster.network.count(Message::KeyValue, "n2");
    let mut sums: Vec<i64> =
        join_all((0..100).map(async |n| cluster.increment(n % 2, &key).await.unwrap())).await;
    sums.sort_unstable();
    assert_eq!(sums, (1..=100).collect::<Vec<_>>());
    assert!(cluster.network.count(Message::KeyValue, "n2") - before <= 4);
}

#[tokio::test(start_paused = true)]
async fn of_concurrent_removes_one_counts_the_key() {
    for settings in [owned(1), owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        cluster.network.delay_up_to(Message::KeyValue, 5);
        for key in keys(20) {
            assert!(cluster.put(0, &key, "value").await);
            let remove = async |at| {
                cluster
                    .group(at)
                    .remove(vec![key.clone()], None, default_deadline())
                    .await
                    .map(|removed| removed.existed)
            };
            assert_eq!(
                join_all([0, 1, 2].map(remove)).await.into_iter().map(Result::unwrap).sum::<usize>(),
                1
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn o1_a_value_is_shown_only_once_its_backup_has_it() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    assert!(cluster.put(0, &key, "old").await);
    cluster.network.hold(Message::KeyValue, "n2");
    let read = async {
        sleep(WINDOW / 4).await;
        let values = join_all([0, 1, 2].map(|at| cluster.value(at, &key))).await;
        cluster.network.release(Message::KeyValue, "n2");
        values
    };
    let (is_stored, values) = futures::join!(cluster.put(0, &key, "new"), read);
    assert_eq!((is_stored, values), (true, vec![Some("old".into()); 3]));
    cluster.assert_values(&[0, 1, 2], &[key], Some("new")).await;
}

#[tokio::test(start_paused = true)]
async fn o3_a_full_directory_recalls_copies_instead_of_forgetting_them() {
    let cluster = Cluster::key_value_cluster(3, Settings { max_bytes: 256 << 10, ..owned(1) }).await;
    let keys = cluster.keys_owned_by(&[1], 150);
    cluster.put_all(&keys, "old").await;
    cluster.assert_values(&[0, 0, 0], &keys, Some("old")).await;
    assert_eq!(cluster.get(0, &keys[149]).await.unwrap().source, Source::Hot);
    assert!((40..100).contains(&cluster.group(0).sizes().hot_entries), "{:?}", cluster.group(0).sizes());
    cluster.put_all(&keys, "new").await;
    cluster.assert_values(&[0], &keys, Some("new")).await;
}

#[tokio::test(start_paused = true)]
async fn o5_a_ttl_starts_when_the_write_commits_and_later_increments_keep_it() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[0, 2]);
    let ttl = WINDOW / 2;
    cluster.network.hold(Message::KeyValue, "n2");
    let add = async |delay| {
        sleep(delay).await;
        cluster.apply(0, &key, Action::Add { amount: 1, ttl: Some(ttl) }.into()).await.unwrap().sum
    };
    let release = async {
        sleep(ttl + WINDOW / 4).await;
        cluster.network.release(Message::KeyValue, "n2");
    };
    let (first, second, ()) = futures::join!(add(Duration::ZERO), add(ttl + WINDOW / 8), release);
    assert_eq!((first, second), (Some(1), Some(2)));
    assert_eq!(cluster.get(0, &key).await.unwrap().entry.expires, Some(Instant::now() + ttl));
}

#[tokio::test(start_paused = true)]
async fn a_listener_learns_of_each_write_once_and_other_nodes_of_none() {
    for settings in [owned(1), owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(4, settings).await;
        let _listening = cluster.nodes[0].roles().listen().await;
        let mut heard = cluster.nodes[0].purges();
        let mut unheard = cluster.nodes[3].purges();
        for (at, key) in keys(12).iter().enumerate() {
            assert!(cluster.put(at % 4, key, "value").await);
            assert!(at % 4 != 0 || !heard.is_empty(), "its own write is announced before it ends");
            let purge = timeout(WINDOW, heard.recv()).await.unwrap().unwrap();
            assert_eq!(purge.what, PurgeTarget::Keys([key.clone()].into()));
        }
        sleep(WINDOW).await;
        assert!(heard.try_recv().is_err() && unheard.try_recv().is_err());
    }
}

/// Catches: a key that keeps the request of its Set in memory, and with it the value.
#[tokio::test(start_paused = true)]
async fn a_listener_gets_a_copy_of_the_key() {
    for cluster in [Cluster::key_value_cluster(1, owned(1)).await, Cluster::start(1).await] {
        let _listening = cluster.nodes[0].roles().listen().await;
        let mut heard = cluster.nodes[0].purges();
        let key = keys(1).remove(0);
        assert!(cluster.put(0, &key, "value").await);
        let purge = heard.recv().await.unwrap();
        let PurgeTarget::Keys(heard) = &purge.what else { panic!("{purge:?}") };
        assert!(heard[0] == key && heard[0].as_bytes().as_ptr() != key.as_bytes().as_ptr());
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_flushes_all_succeed() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    cluster.network.delay_up_to(Message::KeyValue, 5);
    assert!(cluster.put(0, &key("k"), "value").await);
    let flush = async |at: usize| cluster.group(at % 3).flush(None, default_deadline()).await;
    assert_eq!(join_all((0..9).map(flush)).await, vec![Ok(()); 9]);
    assert_eq!(cluster.entries(), [0, 0, 0]);
}
