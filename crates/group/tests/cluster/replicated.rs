//! Replicated key-value groups: every node holds all entries, and all agree on the result of each write.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{GetError, Source};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::{Mode, Settings};
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, WINDOW, advance_in_steps, default_deadline, key, settings};

/// Longer than a write takes, and longer than other nodes wait before completing a dead coordinator's write.
pub(crate) const LONG: Duration = Duration::from_secs(60);

pub(crate) fn replicated() -> Settings {
    Settings { mode: Mode::Replicated, ..settings() }
}

/// Starts nodes with an empty replicated group, and waits until each is in sync.
pub(crate) async fn replicated_cluster(count: usize) -> Cluster {
    let cluster = Cluster::with_settings(count, replicated()).await;
    for at in 0..count {
        wait_until_in_sync(&cluster, at).await;
    }
    cluster.wait_for_partitions().await;
    cluster
}

/// Waits until the node has all entries of the group.
pub(crate) async fn wait_until_in_sync(cluster: &Cluster, at: usize) {
    let until = Instant::now() + LONG;
    while let Some(waits_for) = cluster.key_value(at).waiting_for() {
        assert!(Instant::now() < until, "n{at} waits for {waits_for}");
        sleep(Duration::from_millis(50)).await;
    }
}

impl Cluster {
    /// Sets a key; false if that failed.
    pub(crate) async fn put(&self, at: usize, key: &Key, value: &'static str) -> bool {
        let value = Bytes::from_static(value.as_bytes());
        self.group(at).set(key.clone(), value, default_deadline()).await.is_ok()
    }

    /// The value of a key at each node, which must answer from its own entries; `None` for a missing key.
    pub(crate) async fn values_everywhere(&self, key: &Key) -> Vec<Option<Bytes>> {
        let mut values = Vec::new();
        for at in 0..self.nodes.len() {
            let answer = self.get(at, key).await.unwrap();
            assert_eq!(answer.source, Source::Main, "n{at} must answer from its own entries");
            values.push(match answer.entry.outcome {
                Outcome::Value(value) => Some(value),
                Outcome::NotFound => None,
            });
        }
        values
    }

    pub(crate) async fn assert_value_everywhere(&self, key: &Key, value: Option<&'static str>) {
        let value = value.map(|value| Bytes::from_static(value.as_bytes()));
        assert_eq!(self.values_everywhere(key).await, vec![value; self.nodes.len()], "{key:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn sets_removes_and_flushes_at_any_node_reach_every_node() {
    let cluster = replicated_cluster(3).await;
    let a = key("a");
    let b = key("b");
    assert!(cluster.put(0, &a, "one").await && cluster.put(1, &b, "two").await);
    cluster.assert_value_everywhere(&a, Some("one")).await;
    cluster.remove(2, &a).await.unwrap();
    cluster.assert_value_everywhere(&a, None).await;
    cluster.assert_value_everywhere(&b, Some("two")).await;
    cluster.group(0).flush(None, default_deadline()).await.unwrap();
    cluster.assert_value_everywhere(&b, None).await;
    assert!(cluster.put(1, &b, "three").await);
    cluster.assert_value_everywhere(&b, Some("three")).await;
    let many = cluster.get_many(2, &[b, a]).await;
    assert_eq!(many[0].as_ref().unwrap().entry.outcome, Outcome::Value("three".into()));
    assert_eq!(many[1].as_ref().unwrap().entry.outcome, Outcome::NotFound);
}

#[tokio::test(start_paused = true)]
async fn after_concurrent_writes_to_a_key_all_nodes_have_the_same_value() {
    let cluster = replicated_cluster(3).await;
    cluster.network.delay_up_to(Message::KeyValue, 200);
    for round in 0..40 {
        let key = key(&format!("key-{}", round % 3));
        let change = async |at: usize, value| {
            if (round + at).is_multiple_of(4) {
                cluster.remove(at, &key).await.is_ok()
            } else {
                cluster.put(at, &key, value).await
            }
        };
        let succeeded = futures::join!(change(0, "zero"), change(1, "one"), change(2, "two"));
        assert_eq!(succeeded, (true, true, true));
        let values = cluster.values_everywhere(&key).await;
        assert!(values.iter().all(|value| *value == values[0]), "round {round}: {values:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_cannot_write_and_catches_up_before_it_answers_again() {
    let cluster = replicated_cluster(3).await;
    let removed = key("removed");
    let changed = key("changed");
    let stays = key("stays");
    for key in [&removed, &changed, &stays] {
        assert!(cluster.put(0, key, "old").await);
    }
    cluster.network.isolate("n2");
    assert!(!cluster.put(2, &stays, "of a minority").await);
    assert!(cluster.group(2).remove(vec![stays.clone()], None, default_deadline()).await.is_err());
    cluster.remove(0, &removed).await.unwrap();
    assert!(cluster.put(1, &changed, "new").await);
    assert_eq!(cluster.get(2, &removed).await, Err(GetError::NotReady), "it may have missed the Remove");
    cluster.network.rejoin("n2");
    wait_until_in_sync(&cluster, 2).await;
    cluster.assert_value_everywhere(&removed, None).await;
    cluster.assert_value_everywhere(&changed, Some("new")).await;
    cluster.assert_value_everywhere(&stays, Some("old")).await;
}

/// No write can succeed while no node holds a lease, for example because their shared host was paused. So no entry can
/// be outdated afterwards.
#[tokio::test(start_paused = true)]
async fn entries_survive_a_time_without_a_lease_at_all_nodes() {
    let cluster = replicated_cluster(3).await;
    let key = key("k");
    assert!(cluster.put(0, &key, "value").await);
    let names = ["n0", "n1", "n2"];
    names.iter().for_each(|name| cluster.network.isolate(name));
    advance_in_steps(Duration::from_secs(20)).await;
    assert_eq!(cluster.get(0, &key).await, Err(GetError::NotReady));
    names.iter().for_each(|name| cluster.network.rejoin(name));
    cluster.wait_until_serving().await;
    for at in 0..3 {
        wait_until_in_sync(&cluster, at).await;
        assert_eq!(cluster.group(at).stats().taken_over, 0);
    }
    cluster.assert_value_everywhere(&key, Some("value")).await;
}

#[tokio::test(start_paused = true)]
async fn writes_succeed_although_a_node_is_lost() {
    let cluster = replicated_cluster(3).await;
    cluster.network.isolate("n2");
    let key = key("k");
    assert!(cluster.put(0, &key, "value").await);
    assert_eq!(cluster.get(1, &key).await.unwrap().entry.outcome, Outcome::Value("value".into()));
    cluster.remove(1, &key).await.unwrap();
    assert_eq!(cluster.get(0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
}

#[tokio::test(start_paused = true)]
async fn new_limits_for_bytes_and_keys_apply_and_keep_the_entries_that_fit() {
    let cluster = replicated_cluster(1).await;
    for n in 0..100 {
        assert!(cluster.put(0, &key(&format!("key-{n}")), "value").await);
    }
    // The old cache is freed on a separate thread.
    let wait_for_entries = async |entries| {
        let started = std::time::Instant::now();
        while cluster.group(0).sizes().main_entries != entries {
            assert!(started.elapsed() < LONG, "{:?}", cluster.group(0).sizes());
            tokio::task::yield_now().await;
        }
    };
    let configure = |settings: Settings| cluster.nodes[0].configure(vec![(settings, Loading::None)]);
    configure(Settings { max_bytes: 16 << 20, ..replicated() });
    wait_for_entries(100).await;
    configure(Settings { max_keys: Some(40), ..replicated() });
    wait_for_entries(40).await;
    assert!(cluster.put(0, &key("one more"), "value").await);
    wait_for_entries(40).await;
}

/// In a replicated read-through group, nodes do not sync all entries. Each caches the keys that it was asked for.
#[tokio::test(start_paused = true)]
async fn in_a_read_through_group_each_node_keeps_the_keys_that_it_was_asked_for() {
    let cluster = Cluster::start(3).await;
    for node in &cluster.nodes {
        node.configure(vec![(replicated(), cluster.loading())]);
    }
    sleep(WINDOW * 2).await;
    let key = cluster.key_owned_by(&[1]);
    for at in 0..3 {
        cluster.get(at, &key).await.unwrap();
    }
    for at in 0..3 {
        let source = cluster.get(at, &key).await.unwrap().source;
        assert!(matches!(source, Source::Main | Source::Hot), "n{at}: {source:?}");
    }
    assert_eq!(cluster.source.loads(), 1);
}
