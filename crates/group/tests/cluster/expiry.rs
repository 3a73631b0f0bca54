//! O11: in a key-value group, a value that a caller has found expired never returns.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::Action;
use groupcache_key_value::results::Returning;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, sleep_until};

use crate::network::{Cluster, Message, default_deadline};
use crate::partitioned::{keys, owned};
use crate::replicated::replicated;

const TTL: Duration = Duration::from_secs(1);

/// Shorter than a timeout, so no node fails.
const DELAY: Duration = Duration::from_millis(700);

const MILLISECOND: Duration = Duration::from_millis(1);

async fn set_with_ttl(cluster: &Cluster, key: &Key) {
    cluster
        .group(0)
        .set(key.clone(), NewValue { ttl: Some(TTL), ..Bytes::from("1").into() }, default_deadline())
        .await
        .unwrap();
}

/// Sets a counter at the node 0, and increments it while the node 1 gets no messages. By that node's clock, it thus
/// expires [`DELAY`] late. Returns when it expires at the primary.
async fn set_with_late_backup(cluster: &Cluster, key: &Key) -> Instant {
    set_with_ttl(cluster, key).await;
    let expiry = Instant::now() + TTL;
    cluster.network.hold(Message::KeyValue, "n1");
    let release = async {
        sleep(DELAY).await;
        cluster.network.release(Message::KeyValue, "n1");
    };
    assert_eq!(tokio::join!(cluster.increment(0, key), release).0, Ok(2));
    expiry
}

#[tokio::test(start_paused = true)]
async fn an_expired_value_does_not_return_with_a_new_primary() {
    for settings in [owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        let key = cluster.key_owned_by(&[0, 1]);
        sleep_until(set_with_late_backup(&cluster, &key).await).await;
        assert_eq!(cluster.value(0, &key).await, None);
        cluster.nodes[0].roles().leave();
        cluster.key_value(0).wait_until_handed_over().await;
        assert_eq!(cluster.increment(1, &key).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_misses_an_expired_value_while_another_still_serves_it() {
    let cluster = Cluster::key_value_cluster(3, replicated()).await;
    let key = cluster.key_owned_by(&[0]);
    let expiry = set_with_late_backup(&cluster, &key).await;
    cluster.network.hold(Message::KeyValue, "n1");
    sleep_until(expiry).await;
    cluster.wait_until(|| cluster.entries() == [1, 1, 0]).await;
    assert_eq!(cluster.value(1, &key).await, Some("2".into()));
    let release = async {
        sleep(MILLISECOND * 50).await;
        cluster.network.release(Message::KeyValue, "n1");
    };
    let reads = async { [cluster.value(2, &key).await, cluster.value(1, &key).await] };
    assert_eq!(tokio::join!(reads, release).0, [None, None]);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_is_renewed_just_in_time_is_never_missing() {
    let cluster = Cluster::key_value_cluster(3, replicated()).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.network.wire.set(MILLISECOND * 10, 1_000_000_000);
    set_with_ttl(&cluster, &key).await;
    let expiry = Instant::now() + TTL;
    let renew = async {
        sleep_until(expiry - MILLISECOND * 2).await;
        let renewal = Action::Expire(Some(TTL)).into();
        cluster
            .key_value(0)
            .apply(&key, renewal, None, Returning::Value, default_deadline().into())
            .await
            .unwrap()
            .unwrap();
    };
    let read = async {
        while Instant::now() < expiry + TTL / 2 {
            assert_eq!(cluster.value(1, &key).await, Some("1".into()));
            sleep(MILLISECOND).await;
        }
    };
    tokio::join!(renew, read);
}

#[tokio::test(start_paused = true)]
async fn expired_entries_that_nobody_reads_are_freed_and_counted_once() {
    for settings in [owned(1), owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        for key in keys(10_000) {
            set_with_ttl(&cluster, &key).await;
        }
        sleep(TTL * 2).await;
        assert_eq!(cluster.entries(), [0; 3]);
        let stats = [0, 1, 2].map(|at| cluster.group(at).stats());
        assert_eq!(stats.iter().map(|stats| stats.expirations).sum::<u64>(), 10_000);
        assert_eq!(stats.iter().map(|stats| stats.evictions).sum::<u64>(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_answers_for_an_expired_key_again_once_it_is_deleted_everywhere() {
    let cluster = Cluster::key_value_cluster(3, replicated()).await;
    let key = cluster.key_owned_by(&[0]);
    set_with_ttl(&cluster, &key).await;
    sleep(TTL * 3 / 2).await;
    assert_eq!(cluster.value(1, &key).await, None);
    assert_eq!(cluster.network.count(Message::Fetch, "n0"), 0);
}
