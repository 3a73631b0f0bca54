//! The write protocol of earlier releases, which groups use during an upgrade. Its rules are in `src/legacy/README.md`.

use std::time::Duration;

use groupcache_group::group::{GetError, GetOrLock, Origin, Source};
use groupcache_group::peer::{Ask, Call, PurgeRequest, PurgeTarget, RemoveId};
use groupcache_group::replica::{Change, ReplicaAnswer, ReplicaQuestion, Step};
use groupcache_group::value::{Entry, Key, Outcome};
use groupcache_ring::State;
use tokio::time::{Instant, sleep};

use crate::full_sync::{ask, set_large_values};
use crate::network::{Cluster, Message, WINDOW, default_deadline, key, member};
use crate::partitioned::owned;
use crate::replicated::{LONG, replicated, wait_until_in_sync};
use crate::retries::set_and_cancel;

impl Cluster {
    /// Sends one step of a write to a node, as a coordinator does. Returns the highest version that the node has seen.
    async fn send_step(&self, at: usize, key: &Key, change: Change) -> u64 {
        let request = PurgeRequest {
            what: PurgeTarget::Keys([key.clone()].into()),
            window: WINDOW,
            source_version: None,
            id: RemoveId(1),
            round: 2,
            store_follows: false,
            change: Some(change),
        };
        let group = self.group(at).named();
        let version = self.nodes[at].version();
        let call = Call { group, version, deadline: default_deadline(), request: request.into_request() };
        let reply = self.nodes[at].answer("n0", call, usize::MAX).await.unwrap();
        PurgeRequest::answer(reply.answer).unwrap().highest
    }
}

/// Rule S3.
#[tokio::test(start_paused = true)]
async fn a_replica_fetches_a_value_that_a_coordinator_with_another_ring_has_stored_elsewhere() {
    let cluster = Cluster::of_previous_release(4, owned(1)).await;
    let key = cluster.key_owned_by(&[3, 1]);
    // The steps of that coordinator. Real ones would learn of each other's rings before the Set.
    let send = async |at, number, step| cluster.send_step(at, &key, Change::new(number, step)).await;
    let number = send(0, 1, Step::Announce).await + 1;
    let entry = Entry {
        outcome: Outcome::Value("one".into()),
        loaded: Instant::now(),
        expires: None,
        source_version: None,
    };
    assert_eq!(send(1, number, Step::Store(entry.into())).await, number);
    for at in 0..4 {
        assert_eq!(send(at, number, Step::Stored).await, number);
    }

    assert_eq!(cluster.value(3, &key).await, Some("one".into()));
    cluster.wait_until(|| cluster.entries() == [0, 0, 0, 1]).await;
}

/// Rule S6.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_isolated_keeps_its_entries_except_those_that_have_changed() {
    let cluster = Cluster::of_previous_release(3, owned(1)).await;
    let keys = cluster.keys_owned_by(&[2], 3);
    cluster.put_all(&keys, "old").await;
    cluster.network.isolate("n2");
    cluster.assert_values(&[0], &keys, None).await;
    cluster.remove(0, &keys[0]).await.unwrap();
    assert!(cluster.put(1, &keys[1], "new").await);
    assert_eq!(cluster.get(2, &keys[0]).await, Err(GetError::NotReady));
    cluster.network.rejoin("n2");
    cluster.wait_for_partitions().await;
    for (key, value) in keys.iter().zip([None, Some("new"), Some("old")]) {
        cluster.assert_values(&[0, 1, 2], std::slice::from_ref(key), value).await;
    }
    cluster.wait_until(|| cluster.entries() == [0, 0, 2]).await;
}

/// Rule S5.
#[tokio::test(start_paused = true)]
async fn an_update_does_not_restart_because_the_owner_was_slow_to_answer() {
    let cluster = Cluster::of_previous_release(3, owned(1)).await;
    let key = cluster.key_owned_by(&[2]);
    assert!(cluster.put(0, &key, "first ").await);
    cluster.network.block(Message::ReplicaRequest, "n2");
    let recover = async {
        sleep(WINDOW * 2).await;
        cluster.network.release(Message::ReplicaRequest, "n2");
    };
    futures::join!(cluster.append(0, &key, "second"), recover).0.unwrap();
    assert_eq!(cluster.value(1, &key).await, Some("first second ".into()));
}

/// Fails without rule W4: a node that has not copied all entries then answers that a key is missing.
#[tokio::test(start_paused = true)]
async fn a_new_process_asks_the_others_until_it_has_all_entries() {
    let mut cluster = Cluster::of_previous_release(3, replicated()).await;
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
    let cluster = Cluster::of_previous_release(3, replicated()).await;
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

/// Fails if a write fences the lost node when it is announced, and again before it is applied.
#[tokio::test(start_paused = true)]
async fn a_write_fences_a_lost_node_once() {
    let cluster = Cluster::of_previous_release(3, replicated()).await;
    cluster.network.isolate("n2");
    let before = cluster.network.count(Message::Fence, "n1");
    assert!(cluster.put(0, &key("k"), "value").await);
    // The second message unfences the node.
    cluster.network.wait_for_messages(Message::Fence, "n1", before + 2).await;
    sleep(WINDOW).await;
    assert_eq!(cluster.network.count(Message::Fence, "n1"), before + 2);
}

/// Fails if a Set that was stuck in a broken connection is stored by a node that missed the subsequent Remove.
#[tokio::test(start_paused = true)]
async fn a_late_message_brings_no_removed_key_back_to_a_node_that_has_synced() {
    for is_restarted in [false, true] {
        let mut cluster = Cluster::of_previous_release(3, replicated()).await;
        let key = key("k");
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

#[tokio::test(start_paused = true)]
async fn a_sync_in_progress_is_kept_and_only_a_first_part_starts_one() {
    let cluster = Cluster::of_previous_release(3, replicated()).await;
    set_large_values(&cluster, 20).await;
    let request =
        |copy, part| ask(&cluster.nodes[0], "n9", ReplicaQuestion::Part { copy, part, share: None });
    let parts = async |copy, part| match request(copy, part).await {
        ReplicaAnswer::Part(part) => Some(part.parts),
        _ => None,
    };
    assert_eq!(parts(1, 1).await, None, "no copy has started");
    for copy in 1..=4 {
        while parts(copy, 0).await.unwrap() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    assert_eq!(parts(5, 0).await, None, "there are four copies already");
    sleep(Duration::from_secs(2)).await;
    assert!(parts(1, 1).await.unwrap() > 1);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(parts(5, 0).await, Some(0), "three copies are not read any more, and are evicted");
    assert!(parts(1, 1).await.unwrap() > 1 && parts(2, 1).await.is_none());
}

/// Only node 2 receives a Flush, whose coordinator then disappears. Afterwards the node rejoins.
///
/// Fails if the node's record of writes outlives its entries.
#[tokio::test(start_paused = true)]
async fn a_node_that_returns_gets_the_entries_of_the_others() {
    let mut cluster = Cluster::of_previous_release(3, replicated()).await;
    let present = key("present");
    assert!(cluster.put(0, &present, "value").await);
    let change = |number, step| PurgeRequest {
        what: PurgeTarget::Group,
        window: Duration::from_secs(1),
        source_version: None,
        id: RemoveId(7),
        round: 2,
        store_follows: false,
        change: Some(Change::new(number, step)),
    };
    let highest = ask(&cluster.nodes[2], "n9", change(0, Step::Announce)).await.highest;
    ask(&cluster.nodes[2], "n9", change(highest + (1 << 30), Step::Remove)).await;
    assert_eq!(cluster.group(2).sizes().main_entries, 0);
    let members = |last| vec![member(0, State::Active), member(1, State::Active), member(2, last)];
    cluster.adopt(2, members(State::Joining));
    // The node must not claim to be in sync. If the others lost their entries meanwhile, they would treat its partial
    // copy as complete.
    let answer = ask(&cluster.nodes[2], "n0", ReplicaQuestion::Standing).await;
    let ReplicaAnswer::Standing(standing) = answer else { panic!("this is not the answer to the question") };
    assert!(!standing.remembers);
    cluster.adopt(3, members(State::Active));
    cluster.wait_until_serving().await;
    wait_until_in_sync(&cluster, 2).await;
    cluster.assert_value_everywhere(&present, Some("value")).await;
}

/// Fails without rule W7: the caller may have Set a newer value at another node meanwhile.
#[tokio::test(start_paused = true)]
async fn a_set_whose_caller_cancels_before_all_nodes_know_of_it_stores_nothing() {
    let cluster = Cluster::of_previous_release(3, replicated()).await;
    let key = key("k");
    assert!(cluster.put(1, &key, "newer").await);
    set_and_cancel(&cluster, &key).await;
    sleep(LONG).await;
    cluster.assert_value_everywhere(&key, Some("newer")).await;
    assert!(cluster.put(2, &key, "newest").await, "the abandoned write blocks no later one");
    cluster.assert_value_everywhere(&key, Some("newest")).await;
}

/// Fails if a syncing node makes the others remove entries that it does not have yet.
#[tokio::test(start_paused = true)]
async fn acknowledged_values_stay_while_the_successor_of_their_coordinator_syncs() {
    let mut cluster = Cluster::of_previous_release(3, replicated()).await;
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

#[tokio::test(start_paused = true)]
async fn an_unresponsive_owner_is_replaced_by_the_second() {
    let cluster = Cluster::of_previous_release(3, replicated()).await;
    let key = cluster.key_owned_by(&[0, 2]);
    cluster.network.hold(Message::ReplicaRequest, "n0");
    let soon = Instant::now() + Duration::from_secs(1);
    let lock = cluster.group(1).get_or_lock(key.clone(), soon).await.unwrap();
    assert!(matches!(lock, GetOrLock::Turn(_)), "the second owner issues the fill lock");
}
