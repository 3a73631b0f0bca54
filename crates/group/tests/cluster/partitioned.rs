//! Partitioned key-value groups: each entry is stored on its replicas, moves with the ring, and stays removed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::explanation::NotCached;
use groupcache_cluster::loader::Loaded;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::settings::Settings;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_ring::State;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, WINDOW, default_deadline, key, member, settings};
use crate::replicated::wait_until_in_sync;

/// The alias that makes [`Cluster::start_process`] leave the loader out.
pub(crate) const KEY_VALUE_ALIAS: &str = "without a loader";

pub(crate) fn owned(copies: usize) -> Settings {
    Settings { copies, aliases: vec![KEY_VALUE_ALIAS.to_owned()], ..settings() }
}

pub(crate) fn keys(count: usize) -> Vec<Key> {
    (0..count).map(|n| key(&format!("key-{n}"))).collect()
}

impl Cluster {
    /// Starts nodes with an empty key-value group, and waits until each can serve its partition.
    pub(crate) async fn key_value_cluster(count: usize, settings: Settings) -> Cluster {
        let cluster = Cluster::with_settings(count, settings).await;
        cluster.wait_for_partitions().await;
        cluster
    }

    /// Waits until no entries move any more.
    pub(crate) async fn wait_for_partitions(&self) {
        self.wait_until_serving().await;
        for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].view().unwrap().may_keep()) {
            wait_until_in_sync(self, at).await;
        }
        self.wait_until(|| {
            self.nodes.iter().all(|node| !node.view().unwrap().may_keep() || !node.are_taking_over())
        })
        .await;
    }

    pub(crate) async fn wait_until(&self, condition: impl Fn() -> bool) {
        let until = Instant::now() + Duration::from_secs(60);
        while !condition() {
            assert!(Instant::now() < until, "the nodes have {:?} entries", self.entries());
            sleep(Duration::from_millis(20)).await;
        }
    }

    pub(crate) fn entries(&self) -> Vec<u64> {
        (0..self.nodes.len()).map(|at| self.group(at).sizes().main_entries).collect()
    }

    pub(crate) async fn wait_for_entries(&self, all: usize) {
        self.wait_until(|| self.entries().iter().sum::<u64>() == all as u64).await;
    }

    pub(crate) async fn put_all(&self, keys: &[Key], value: &'static str) {
        for (n, key) in keys.iter().enumerate() {
            assert!(self.put(n % 3, key, value).await, "{key:?}");
        }
    }

    pub(crate) async fn value(&self, at: usize, key: &Key) -> Option<Bytes> {
        match self.get(at, key).await.unwrap().entry.outcome {
            Outcome::Value(value) => Some(value),
            Outcome::NotFound => None,
        }
    }

    pub(crate) async fn assert_values(&self, nodes: &[usize], keys: &[Key], value: Option<&'static str>) {
        for key in keys {
            for at in nodes {
                assert_eq!(self.value(*at, key).await, value.map(Bytes::from), "{key:?} at n{at}");
            }
        }
    }

    pub(crate) fn set_state(&mut self, sequence: u64, at: usize, state: State) {
        let mut members = self.members.clone();
        members[at] = member(at, state);
        self.adopt(sequence, members);
    }
}

#[tokio::test(start_paused = true)]
async fn each_entry_is_at_as_many_nodes_as_the_group_has_copies() {
    for copies in [1, 2] {
        let cluster = Cluster::key_value_cluster(3, owned(copies)).await;
        let keys = keys(60);
        cluster.assert_values(&[0, 1, 2], &keys, None).await;
        cluster.put_all(&keys, "one").await;
        assert_eq!(cluster.entries().iter().sum::<u64>(), 60 * copies as u64);
        assert_eq!(cluster.group(1).count_entries().await, 60);
        cluster.assert_values(&[0, 1, 2], &keys, Some("one")).await;
        cluster.remove(1, &keys[0]).await.unwrap();
        cluster.assert_values(&[0, 1, 2], &keys[..1], None).await;
        cluster.group(2).flush(None, default_deadline()).await.unwrap();
        cluster.assert_values(&[0, 1, 2], &keys, None).await;
        assert_eq!(cluster.entries(), [0, 0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_costs_one_call_to_its_owner() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let calls = |message| (0..3).map(|at| cluster.network.count(message, &format!("n{at}"))).sum::<usize>();
    let questions = calls(Message::KeyValue);
    assert_eq!(cluster.value(0, &cluster.key_owned_by(&[1])).await, None);
    assert_eq!((calls(Message::Fetch), calls(Message::KeyValue)), (1, questions));
    let reasons = [0, 1].map(|at| cluster.group(at).explain(&cluster.key_owned_by(&[1])).not_cached);
    assert_eq!(reasons, [Some(NotCached::NotOwner), Some(NotCached::NotSet)]);
}

/// A cluster in which fetches from n2 are held, with a key of n2 followed by 200 of n1.
async fn cluster_with_slow_first_key() -> (Cluster, Vec<Key>) {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let keys = [cluster.keys_owned_by(&[2], 1), cluster.keys_owned_by(&[1], 200)].concat();
    cluster.put_all(&keys, "one").await;
    cluster.network.hold(Message::Fetch, "n2");
    (cluster, keys)
}

#[tokio::test(start_paused = true)]
async fn a_get_many_fetches_64_keys_at_a_time_and_a_slow_one_does_not_hold_up_the_next() {
    let (cluster, keys) = cluster_with_slow_first_key().await;
    cluster.network.hold(Message::Fetch, "n1");
    let call = cluster.spawn_get_many(0, &keys, default_deadline());
    // The paused clock advances only when every task waits.
    sleep(Duration::from_millis(1)).await;
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 63);

    cluster.network.release(Message::Fetch, "n1");
    sleep(Duration::from_millis(1)).await;
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 200);
    assert!(!call.is_finished());

    cluster.network.release(Message::Fetch, "n2");
    let results = call.await.unwrap();
    assert_eq!(results.len(), keys.len());
    assert!(results.iter().all(|result| result.as_ref().unwrap().entry.value().is_some()));
}

#[tokio::test(start_paused = true)]
async fn values_that_wait_behind_a_slow_key_count_against_the_budget_of_a_get_many() {
    let (cluster, keys) = cluster_with_slow_first_key().await;
    let group = cluster.group(0);
    let ten_values = 10 * "one".len();
    let release = async {
        sleep(Duration::from_millis(1)).await;
        cluster.network.release(Message::Fetch, "n2");
    };
    let (results, ()) =
        tokio::join!(group.get_many(&keys, Origin::Client, default_deadline(), ten_values), release);
    assert_eq!(results.len(), 10);
    assert!(results.iter().all(|result| result.as_ref().unwrap().entry.value().is_some()));
    let fetches = cluster.network.count(Message::Fetch, "n1");
    assert!(fetches <= 64 + 10, "{fetches} fetches");
}

#[tokio::test(start_paused = true)]
async fn keys_are_counted_by_the_deadline_without_gets_also_if_an_owner_is_unresponsive() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let keys = [0, 1, 2].map(|owner| cluster.keys_owned_by(&[owner], 100)).concat();
    cluster.put_all(&keys[1..], "one").await;
    assert_eq!(cluster.key_value(0).count_present(&keys, default_deadline()).await, 299);
    cluster.network.hold(Message::KeyValue, "n2");
    let deadline = Instant::now() + Duration::from_millis(500);
    assert_eq!(cluster.key_value(0).count_present(&keys, deadline).await, 199);
    assert_eq!((Instant::now(), cluster.group(0).stats().gets), (deadline, 0));
}

#[tokio::test(start_paused = true)]
async fn a_popular_key_is_copied_and_every_write_reaches_the_copy() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[1]);
    for value in [Some("one"), Some("two"), None] {
        match value {
            Some(value) => assert!(cluster.put(2, &key, value).await),
            None => cluster.remove(2, &key).await.unwrap(),
        }
        cluster.assert_values(&[0], std::slice::from_ref(&key), value).await;
        sleep(WINDOW).await;
        cluster.assert_values(&[0, 0], std::slice::from_ref(&key), value).await;
        let answer = cluster.get(0, &key).await.unwrap();
        assert_eq!((answer.source == Source::Hot, answer.entry.source_version), (value.is_some(), None));
    }
}

/// Fails if a hot copy of the previous value, in transit while the key was written, is cached.
#[tokio::test(start_paused = true)]
async fn a_copy_that_arrives_after_a_write_is_not_kept() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[1]);
    assert!(cluster.put(1, &key, "old").await);
    sleep(WINDOW).await;
    cluster.value(0, &key).await;
    let sent = cluster.network.count(Message::KeyValueReply, "n1");
    cluster.network.hold(Message::KeyValueReply, "n1");
    let change = async {
        cluster.network.wait_for_messages(Message::KeyValueReply, "n1", sent + 1).await;
        cluster.remove(1, &key).await.unwrap();
        cluster.network.release(Message::KeyValueReply, "n1");
    };
    assert_eq!(futures::join!(cluster.value(0, &key), change).0, Some("old".into()));
    assert_eq!(cluster.value(0, &key).await, None);
}

/// The first Gets at another node are fetches. Once the key is hot, they ask the primary for a copy.
#[tokio::test(start_paused = true)]
async fn a_missing_key_is_never_a_hit() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[1]);
    for at in [0, 1] {
        for _ in 0..10 {
            assert_eq!(cluster.value(at, &key).await, None);
        }
    }
    let primary = cluster.group(1).stats();
    assert_eq!((primary.gets, primary.peer_gets), (10, 10));
    assert_eq!((primary.main_hits, primary.missing, primary.not_found), (0, 20, 20));
}

/// Rules L4 and L5.
#[tokio::test(start_paused = true)]
async fn entries_move_with_the_ring_and_are_found_all_the_time() {
    for copies in [1, 2] {
        let mut cluster = Cluster::key_value_cluster(4, owned(copies)).await;
        let keys = keys(200);
        cluster.put_all(&keys, "one").await;
        cluster.network.delay_up_to(Message::KeyValue, 300);
        for (round, at) in (1..).zip([3, 2]) {
            cluster.set_state(round * 10, at, State::Draining);
            cluster.assert_values(&[0, 1], &keys, Some("one")).await;
            cluster.wait_for_partitions().await;
            cluster.set_state(round * 10 + 1, at, State::Joining);
            cluster.replace_process(at, round * 10 + 1, &owned(copies));
            cluster.wait_for_entries(200 * copies).await;
            cluster.set_state(round * 10 + 2, at, State::Active);
            cluster.assert_values(&[0, 1, at], &keys, Some("one")).await;
            cluster.wait_for_partitions().await;
            cluster.wait_for_entries(200 * copies).await;
            assert!(cluster.entries()[at] > 25 * copies as u64, "{:?}", cluster.entries());
        }
        cluster.assert_values(&[0, 1, 2, 3], &keys, Some("one")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn with_two_copies_no_value_is_lost_when_nodes_are_lost_one_by_one() {
    let mut cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let keys = keys(60);
    cluster.put_all(&keys, "one").await;
    for lost in 0..3 {
        let name = format!("n{lost}");
        let others = [(lost + 1) % 3, (lost + 2) % 3];
        cluster.network.isolate(&name);
        cluster.assert_values(&others, &keys[3..], Some("one")).await;
        assert!(cluster.put(others[0], &keys[lost], "two").await);
        let has_key = |at: &usize| cluster.group(*at).held(keys[lost].as_bytes()).is_some();
        cluster.wait_until(|| others.iter().all(has_key)).await;
        cluster.replace_process(lost, 1, &owned(2));
        cluster.network.rejoin(&name);
        cluster.wait_for_partitions().await;
        cluster.wait_for_entries(120).await;
        // A node is only ready once it also renews leases.
        sleep(DEFAULT_BOUND * 2).await;
    }
    cluster.assert_values(&[0, 1, 2], &keys[..3], Some("two")).await;
    cluster.assert_values(&[0, 1, 2], &keys[3..], Some("one")).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_tell_how_long_it_was_paused_drops_all_its_entries() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let keys = cluster.keys_owned_by(&[2], 2);
    cluster.put_all(&keys, "old").await;
    cluster.network.pause("n2");
    cluster.remove(0, &keys[0]).await.unwrap();
    cluster.network.resume("n2");
    cluster.wait_until(|| cluster.entries() == [0, 0, 0]).await;
    cluster.wait_for_partitions().await;
    cluster.assert_values(&[0, 1, 2], &keys, None).await;
}

#[tokio::test(start_paused = true)]
async fn an_update_keeps_the_expiry_time() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[2]);
    let group = cluster.group(0);
    group
        .set(key.clone(), NewValue { ttl: Some(WINDOW * 10), ..Bytes::from("0").into() }, default_deadline())
        .await
        .unwrap();
    sleep(WINDOW * 6).await;
    let keep = |_: Option<&Entry>| (Update::Store("1".into(), Expiry::Keep), ());
    group.key_value().unwrap().update(&key, None, keep, default_deadline()).await.unwrap();
    assert_eq!(cluster.value(1, &key).await, Some("1".into()));
    sleep(WINDOW * 5).await;
    cluster.assert_values(&[0, 1, 2], &[key], None).await;
}

#[tokio::test(start_paused = true)]
async fn one_caller_in_the_cluster_fills_a_missing_key() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let fill = async |at: usize| {
        let load = async || {
            sleep(WINDOW).await;
            Ok(Loaded::value(format!("from {at}")))
        };
        cluster
            .key_value(at % 3)
            .get_or_fill(&key("k"), load, default_deadline())
            .await
            .unwrap()
            .entry
            .outcome
    };
    let mut values = futures::future::join_all((0..30).map(fill)).await;
    values.push(
        cluster.group(1).get(key("k"), Origin::Client, default_deadline()).await.unwrap().entry.outcome,
    );
    values.dedup();
    assert!(matches!(values[..], [Outcome::Value(_)]), "{values:?}");
}

#[tokio::test(start_paused = true)]
async fn a_list_has_each_key_of_the_cluster_once_at_whichever_node_it_continues() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let keys = keys(2500);
    cluster.put_all(&keys, "v").await;
    let mut listed = Vec::new();
    let mut from = 0;
    for at in (0..3).cycle() {
        let is_wanted = |key: &[u8]| !key.ends_with(b"7");
        let page = cluster.key_value(at).keys(from, 1100, vec!["key-".into()], is_wanted).await.unwrap();
        from = page.last().map_or(0, |(hash, _)| hash + 1);
        listed.extend(page.iter().map(|(_, key)| key.clone()));
        if page.len() < 1100 {
            break;
        }
    }
    assert_eq!((listed.len(), listed.iter().collect::<BTreeSet<_>>().len()), (2250, 2250));
    let few = cluster.key_value(0).keys(0, 100, vec!["key-249".into()], |_| true).await.unwrap();
    assert_eq!(few.len(), 11);
}
