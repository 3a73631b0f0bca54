//! Replicated key-value groups: every node holds all entries, and all agree on the result of each write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::{GetError, Mode, Origin, Settings, Source};
use groupcache_group::loader::NoLoader;
use groupcache_group::peer::{Ask, Call, PurgeRequest, PurgeTarget, RemoveId};
use groupcache_group::replica::{Change, Step};
use groupcache_group::value::{Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, WINDOW, advance_in_steps, default_deadline, key, settings};

/// Longer than a write takes, and longer than other nodes wait before completing a dead coordinator's write.
const LONG: Duration = Duration::from_secs(60);

pub(crate) fn replicated() -> Settings {
    Settings { mode: Mode::Replicated, ..settings() }
}

/// Starts nodes with an empty replicated group, and waits until each is in sync.
pub(crate) async fn replicated_cluster(count: usize) -> Cluster {
    let cluster = Cluster::with_settings(count, replicated()).await;
    for at in 0..count {
        wait_until_in_sync(&cluster, at).await;
    }
    cluster
}

/// Waits until the node has all entries of the group.
pub(crate) async fn wait_until_in_sync(cluster: &Cluster, at: usize) {
    let until = Instant::now() + LONG;
    while let Some(waits_for) = cluster.group(at).waiting_for() {
        assert!(Instant::now() < until, "n{at} waits for {waits_for}");
        sleep(Duration::from_millis(50)).await;
    }
}

impl Cluster {
    /// Sets a key; false if that failed.
    pub(crate) async fn put(&self, at: usize, key: &Key, value: &'static str) -> bool {
        let value = Bytes::from_static(value.as_bytes());
        self.group(at).set(key.clone(), value, None, None, default_deadline()).await.is_ok()
    }

    /// Sends one step of a write to a node, as a coordinator does. Returns the highest version that the node has seen.
    pub(crate) async fn send_step(&self, at: usize, key: &Key, change: Change) -> u64 {
        let request = PurgeRequest {
            what: PurgeTarget::Keys([key.clone()].into()),
            window: WINDOW,
            source_version: None,
            id: RemoveId(1),
            round: 2,
            store_follows: false,
            change: Some(change),
        };
        let (group, version) = (self.group(at).named(), self.nodes[at].version());
        let call = Call { group, version, deadline: default_deadline(), request: request.into_request() };
        let reply = self.nodes[at].answer("n0", call, usize::MAX).await.unwrap();
        PurgeRequest::answer(reply.answer).unwrap().highest
    }

    /// The value of a key at each node, which must answer from its own entries; `None` for a missing key.
    async fn values_everywhere(&self, key: &Key) -> Vec<Option<Bytes>> {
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
    let (a, b) = (key("a"), key("b"));
    assert!(cluster.put(0, &a, "one").await && cluster.put(1, &b, "two").await);
    cluster.assert_value_everywhere(&a, Some("one")).await;
    cluster.remove(2, &a).await.unwrap();
    cluster.assert_value_everywhere(&a, None).await;
    cluster.assert_value_everywhere(&b, Some("two")).await;
    cluster.group(0).flush(default_deadline()).await.unwrap();
    cluster.assert_value_everywhere(&b, None).await;
    assert!(cluster.put(1, &b, "three").await);
    cluster.assert_value_everywhere(&b, Some("three")).await;
    let many = cluster.get_many(2, &[b, a]).await;
    assert_eq!(many[0].as_ref().unwrap().entry.outcome, Outcome::Value("three".into()));
    assert_eq!(many[1].as_ref().unwrap().entry.outcome, Outcome::NotFound);
}

/// Fails without rule W1.
#[tokio::test(start_paused = true)]
async fn after_concurrent_writes_to_a_key_all_nodes_have_the_same_value() {
    let cluster = replicated_cluster(3).await;
    cluster.network.delay_up_to(Message::Purge, 200);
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
    let (removed, changed, stays) = (key("removed"), key("changed"), key("stays"));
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

/// Fails without rule W4: a node that has not copied all entries then answers that a key is missing.
#[tokio::test(start_paused = true)]
async fn a_new_process_asks_the_others_until_it_has_all_entries() {
    let mut cluster = replicated_cluster(3).await;
    let keys: Vec<Key> = (0..5000).map(|n| key(&format!("key-{n}"))).collect();
    for keys in keys.chunks(500) {
        let puts = keys.iter().map(|key| cluster.put(0, key, "value"));
        assert!(futures::future::join_all(puts).await.into_iter().all(|stored| stored));
    }
    cluster.network.hold(Message::ReplicaRequest, "n0");
    cluster.network.hold(Message::ReplicaRequest, "n2");
    cluster.replace_process(1, 1, &replicated());
    cluster.wait_until_serving().await;
    let answer = cluster.get(1, &keys[7]).await.unwrap();
    assert_eq!((answer.entry.outcome, answer.source), (Outcome::Value("value".into()), Source::Peer));
    assert!(cluster.group(1).waiting_for().is_some() && !cluster.put(1, &keys[7], "too early").await);
    cluster.remove(0, &keys[8]).await.unwrap();
    cluster.network.release(Message::ReplicaRequest, "n0");
    cluster.network.release(Message::ReplicaRequest, "n2");
    wait_until_in_sync(&cluster, 1).await;
    assert_eq!(cluster.group(1).sizes().main_entries, 4999);
    cluster.assert_value_everywhere(&keys[8], None).await;
    cluster.assert_value_everywhere(&keys[4999], Some("value")).await;
}

/// Fails without rule W3.
#[tokio::test(start_paused = true)]
async fn all_nodes_agree_on_a_write_whose_coordinator_was_lost_half_way() {
    let cluster = replicated_cluster(3).await;
    let key = key("k");
    assert!(cluster.put(0, &key, "old").await);
    let counts = ["n1", "n2"].map(|name| cluster.network.count(Message::Purge, name));
    cluster.network.hold(Message::Purge, "n1");
    let group = cluster.group(0);
    let set = tokio::spawn({
        let key = key.clone();
        async move { group.set(key, "new".into(), None, None, default_deadline()).await }
    });
    cluster.network.wait_for_messages(Message::Purge, "n1", counts[0] + 1).await;
    cluster.network.wait_for_messages(Message::Purge, "n2", counts[1] + 1).await;
    // Both other nodes learn the write's version. The write itself reaches only n1; the message to n2 is lost.
    cluster.network.hold(Message::Purge, "n2");
    cluster.network.release(Message::Purge, "n1");
    cluster.network.wait_for_messages(Message::Purge, "n2", counts[1] + 2).await;
    cluster.network.isolate("n0");
    cluster.network.block(Message::Purge, "n2");
    sleep(Duration::from_millis(10)).await;
    cluster.network.release(Message::Purge, "n2");
    assert!(set.await.unwrap().is_err(), "the coordinator is isolated");
    let cached = |at: usize| {
        cluster.group(at).cached(key.as_bytes(), Origin::Client).map(|answer| answer.entry.outcome)
    };
    assert_ne!(cached(1), cached(2), "only one node has the write");
    sleep(LONG).await;
    cluster.network.rejoin("n0");
    wait_until_in_sync(&cluster, 0).await;
    let values = cluster.values_everywhere(&key).await;
    assert!(values[0].is_some() && values.iter().all(|value| *value == values[0]), "{values:?}");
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

/// Fails if a write fences the lost node when it is announced, and again before it is applied.
#[tokio::test(start_paused = true)]
async fn a_write_fences_a_lost_node_once() {
    let cluster = replicated_cluster(3).await;
    cluster.network.isolate("n2");
    let before = cluster.network.count(Message::Fence, "n1");
    assert!(cluster.put(0, &key("k"), "value").await);
    // The second message unfences the node.
    cluster.network.wait_for_messages(Message::Fence, "n1", before + 2).await;
    sleep(WINDOW).await;
    assert_eq!(cluster.network.count(Message::Fence, "n1"), before + 2);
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
    let configure = |settings: Settings| cluster.nodes[0].configure(vec![(settings, Arc::new(NoLoader))]);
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
        node.configure(vec![(replicated(), cluster.source.clone())]);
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

/// Fails if a Set that was stuck in a broken connection is stored by a node that missed the subsequent Remove.
#[tokio::test(start_paused = true)]
async fn a_late_message_brings_no_removed_key_back_to_a_node_that_has_synced() {
    for is_restarted in [false, true] {
        let (mut cluster, key) = (replicated_cluster(3).await, key("k"));
        let change = |number, as_of, step| Change { as_of, ..Change::new(number, step) };
        assert!(cluster.put(0, &key, "first").await);
        cluster.network.isolate("n2");
        assert!(cluster.put(0, &key, "old").await);
        let entry = cluster.group(0).held(key.as_bytes()).unwrap();
        let set = cluster.send_step(0, &key, change(1, 0, Step::Announce)).await;
        cluster.remove(1, &key).await.unwrap();
        let remove = cluster.send_step(0, &key, change(1, 0, Step::Announce)).await;
        if is_restarted {
            cluster.replace_process(2, 1, &replicated());
        }
        cluster.network.rejoin("n2");
        cluster.wait_until_serving().await;
        wait_until_in_sync(&cluster, 2).await;

        // The Set's coordinator may have learned the Remove's version from its announcement.
        for as_of in [set, remove] {
            cluster.send_step(2, &key, change(set, as_of, Step::Store(entry.clone().into()))).await;
            cluster.assert_value_everywhere(&key, None).await;
        }
    }
}
