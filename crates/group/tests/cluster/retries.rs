//! Callers that cancel and retry at another node: the cancelled call must not undo the retry.

use std::time::Duration;

use groupcache_group::group::{Origin, Settings};
use groupcache_group::value::{Key, Outcome};
use tokio::time::sleep;

use crate::network::{Cluster, Message, WINDOW, default_deadline, key, settings};
use crate::replicated::{replicated, replicated_cluster, wait_until_in_sync};

/// Longer than a write takes, and longer than other nodes wait before completing a dead coordinator's write.
const LONG: Duration = Duration::from_secs(60);

/// Starts a Set at n0, and cancels it while its first messages are in transit.
async fn set_and_cancel(cluster: &Cluster, key: &Key) {
    let counts = ["n1", "n2"].map(|name| (name, cluster.network.count(Message::Purge, name)));
    counts.iter().for_each(|(name, _)| cluster.network.hold(Message::Purge, name));
    let (group, key) = (cluster.group(0), key.clone());
    let set = tokio::spawn(async move {
        group.set(key, "of a cancelled caller".into(), None, None, default_deadline()).await
    });
    for (name, count) in counts {
        cluster.network.wait_for_messages(Message::Purge, name, count + 1).await;
    }
    set.abort();
    assert!(set.await.is_err());
    counts.iter().for_each(|(name, _)| cluster.network.release(Message::Purge, name));
}

/// Fails without rule W7: the caller may have Set a newer value at another node meanwhile.
#[tokio::test(start_paused = true)]
async fn a_set_whose_caller_cancels_before_all_nodes_know_of_it_stores_nothing() {
    let cluster = replicated_cluster(3).await;
    let key = key("k");
    assert!(cluster.put(1, &key, "newer").await);
    set_and_cancel(&cluster, &key).await;
    sleep(LONG).await;
    cluster.assert_value_everywhere(&key, Some("newer")).await;
    assert!(cluster.put(2, &key, "newest").await, "the abandoned write blocks no later one");
    cluster.assert_value_everywhere(&key, Some("newest")).await;
}

/// In a read-through group, the Set has already removed the previous value.
#[tokio::test(start_paused = true)]
async fn a_set_whose_caller_cancels_only_removes_the_key_from_a_read_through_group() {
    let cluster = Cluster::with_settings(3, Settings { ttl: None, ..settings() }).await;
    for owner in 0..3 {
        let key = cluster.key_owned_by(&[owner]);
        set_and_cancel(&cluster, &key).await;
        sleep(LONG).await;
        for at in 0..3 {
            assert!(cluster.group(at).cached(key.as_bytes(), Origin::Client).is_none(), "n{at}");
        }
    }
}

/// Fails if a syncing node makes the others remove entries that it does not have yet.
#[tokio::test(start_paused = true)]
async fn acknowledged_values_stay_while_the_successor_of_their_coordinator_syncs() {
    let mut cluster = replicated_cluster(3).await;
    let keys: Vec<Key> = (0..50).map(|n| key(&format!("key-{n}"))).collect();
    for key in &keys {
        assert!(cluster.put(0, key, "value").await);
    }
    // The other nodes do not learn that these writes are complete. The new process learns of a later one, discards its
    // state to start a sync, and receives no part of it for a minute.
    cluster.replace_process(0, 1, &replicated());
    assert!(cluster.put(1, &key("another"), "value").await);
    cluster.wait_until_serving().await;
    sleep(WINDOW / 2).await;
    for name in ["n1", "n2"] {
        cluster.network.hold(Message::ReplicaRequest, name);
    }
    sleep(LONG).await;
    assert!(cluster.group(0).waiting_for().is_some());
    for at in [1, 2] {
        for key in &keys {
            let answer = cluster.get(at, key).await.unwrap();
            assert_eq!(answer.entry.outcome, Outcome::Value("value".into()), "n{at} {key:?}");
        }
    }
    for name in ["n1", "n2"] {
        cluster.network.release(Message::ReplicaRequest, name);
    }
    wait_until_in_sync(&cluster, 0).await;
    for key in &keys {
        cluster.assert_value_everywhere(key, Some("value")).await;
    }
}
