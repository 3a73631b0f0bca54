//! Removal by tag and prefix against what is in progress: loads, fetches, peeks, handoffs and Sets.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::failure::SetError;
use groupcache_cluster::new_value::NewValue;
use groupcache_store::value::Key;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::callers::assert_all_gets_ended;
use crate::network::{
    Cluster, Message, WINDOW, advance_in_steps, default_deadline, eventually, key, settings,
};
use crate::peeks::{four_active_members, keys_that_move, prevent_handoff, three_active_and_one_joining};
use crate::source::{Response, counter};
use crate::stale::{MINUTE, get, stale};
use crate::tags::{prefix, tag, tagged};

/// Nodes whose loads have the tag `a`.
async fn start(count: usize) -> Cluster {
    let cluster = Cluster::start(count).await;
    cluster.tag_loads(&["a"]);
    cluster
}

fn spawn_removal(cluster: &Cluster, at: usize) -> JoinHandle<()> {
    let group = cluster.group(at);
    tokio::spawn(async move { group.remove_matching(tag("a"), default_deadline()).await.unwrap() })
}

async fn wait_for_waiters(cluster: &Cluster, at: usize, key: &Key, count: usize) {
    eventually(|| cluster.group(at).explain(key).waiting == count).await;
}

#[tokio::test(start_paused = true)]
async fn t2_a_load_from_before_a_removal_is_answered_and_kept_only_if_it_does_not_match() {
    for (selector, is_kept) in
        [(tag("a"), false), (prefix("k"), false), (tag("b"), true), (prefix("x"), true)]
    {
        let cluster = start(2).await;
        let key = cluster.key_owned_by(&[0]);
        cluster.source.hold_answers(true);
        let before = cluster.spawn_get(0, &key);
        cluster.source.wait_for_loads(1).await;
        cluster.source.bump(&key);
        cluster.remove_matching(1, selector).await;
        // The tombstone has to outlast the sweep, and the caches.
        sleep(Duration::from_millis(600)).await;
        let larger = groupcache_cluster::settings::Settings { max_bytes: 9 << 20, ..settings() };
        cluster.nodes[0].configure(vec![(larger, cluster.loading())]);
        cluster.source.hold_answers(false);
        let answer = before.await.unwrap().unwrap();
        assert_eq!((counter(&answer), answer.keep), (0, is_kept));
        assert_eq!(get(&cluster, 0, &key).await.1, u64::from(!is_kept));
    }
}

#[tokio::test(start_paused = true)]
async fn t3_gets_that_join_a_load_after_a_removal_share_a_new_load_if_it_matches() {
    for (selector, expected) in [(tag("a"), 1), (prefix("k"), 1), (tag("b"), 0)] {
        let cluster = start(2).await;
        let key = cluster.key_owned_by(&[1]);
        cluster.source.hold_answers(true);
        let before = [0, 1].map(|at| cluster.spawn_get(at, &key));
        wait_for_waiters(&cluster, 1, &key, 2).await;
        cluster.source.wait_for_loads(1).await;
        cluster.source.bump(&key);
        cluster.remove_matching(0, selector).await;
        let after = [0, 1].map(|at| cluster.spawn_get(at, &key));
        let many = cluster.spawn_get_many(1, std::slice::from_ref(&key), default_deadline());
        wait_for_waiters(&cluster, 1, &key, 4).await;
        wait_for_waiters(&cluster, 0, &key, 2).await;
        cluster.source.hold_answers(false);
        for (gets, expected) in [(before, 0), (after, expected)] {
            for get in gets {
                assert_eq!(counter(&get.await.unwrap().unwrap()), expected);
            }
        }
        assert_eq!(counter(&many.await.unwrap().remove(0).unwrap()), expected);
        assert_eq!(cluster.source.loads() as u64, 1 + expected);
        (0..2).for_each(|at| assert_all_gets_ended(&cluster.group(at).stats()));
    }
}

#[tokio::test(start_paused = true)]
async fn t3_a_get_loads_again_only_once_however_often_the_tag_is_removed() {
    let cluster = start(1).await;
    let key = key("k");
    cluster.source.hold_answers(true);
    let _first = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(1).await;
    cluster.remove_matching(0, tag("a")).await;
    let later = [0, 0].map(|at| cluster.spawn_get(at, &key));
    wait_for_waiters(&cluster, 0, &key, 3).await;
    cluster.source.hold_admission(true);
    cluster.source.hold_answers(false);
    eventually(|| cluster.group(0).stats().loads == 1).await;
    wait_for_waiters(&cluster, 0, &key, 2).await;
    cluster.source.hold_answers(true);
    cluster.source.hold_admission(false);
    cluster.source.wait_for_loads(2).await;
    cluster.remove_matching(0, tag("a")).await;
    cluster.source.hold_answers(false);
    for get in later {
        get.await.unwrap().unwrap();
    }
    assert_eq!(cluster.source.loads(), 2);
}

#[tokio::test(start_paused = true)]
async fn t3_a_get_after_a_removal_gets_no_earlier_answer_about_the_key() {
    let cluster = start(1).await;
    let key = key("k");
    cluster.source.respond_with(Response::Moved);
    cluster.source.hold_answers(true);
    let before = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(1).await;
    cluster.remove_matching(0, tag("a")).await;
    let after = cluster.spawn_get(0, &key);
    wait_for_waiters(&cluster, 0, &key, 2).await;
    cluster.source.hold_admission(true);
    cluster.source.hold_answers(false);
    assert!(before.await.unwrap().is_err());
    cluster.source.respond_with(Response::Value);
    cluster.source.hold_admission(false);
    after.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn t3_a_fetch_that_falls_back_to_a_running_load_does_not_use_its_old_value() {
    let cluster = start(3).await;
    let key = cluster.key_owned_by(&[1, 0]);
    cluster.network.block(Message::Fetch, "n1");
    cluster.source.hold_answers(true);
    let _for_a_peer = cluster.spawn_get(2, &key);
    cluster.source.wait_for_loads(1).await;
    cluster.source.bump(&key);
    cluster.remove_matching(0, tag("a")).await;
    let after = cluster.spawn_get(0, &key);
    wait_for_waiters(&cluster, 0, &key, 2).await;
    cluster.source.hold_answers(false);
    assert_eq!(counter(&after.await.unwrap().unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stale_value_does_not_replace_the_error_of_a_load_that_a_removal_has_overtaken() {
    let cluster = Cluster::with_settings(1, stale(Duration::ZERO, MINUTE)).await;
    cluster.tag_loads(&["a"]);
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Failure);
    cluster.source.hold_answers(true);
    let before = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(2).await;
    cluster.remove_matching(0, tag("a")).await;
    cluster.source.hold_answers(false);
    assert!(before.await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn t4_a_fetch_from_an_owner_that_is_not_purged_yet_is_neither_kept_nor_shared() {
    let cluster = start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(0, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n1");
    cluster.network.hold(Message::FetchReply, "n1");
    cluster.source.bump(&key);
    let removal = spawn_removal(&cluster, 0);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    let during = cluster.spawn_get(0, &key);
    cluster.network.wait_for_messages(Message::FetchReply, "n1", 2).await;
    cluster.network.release(Message::Purge, "n1");
    removal.await.unwrap();
    let after = cluster.spawn_get(0, &key);
    wait_for_waiters(&cluster, 0, &key, 2).await;
    cluster.network.release(Message::FetchReply, "n1");
    assert_eq!(counter(&during.await.unwrap().unwrap()), 0, "the owner was not purged yet");
    assert_eq!(counter(&after.await.unwrap().unwrap()), 1);
    assert_eq!(get(&cluster, 0, &key).await, (Source::Peer, 1));
    sleep(WINDOW).await;
    for _ in 0..3 {
        cluster.get(0, &key).await.unwrap();
    }
    assert_eq!(get(&cluster, 0, &key).await, (Source::Hot, 1));
}

#[tokio::test(start_paused = true)]
async fn t4_the_window_of_a_tag_does_not_keep_other_entries_from_getting_hot_copies() {
    let cluster = start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.remove_matching(0, tag("b")).await;
    for _ in 0..3 {
        cluster.get(0, &key).await.unwrap();
    }
    assert_eq!(get(&cluster, 0, &key).await, (Source::Hot, 0));
}

#[tokio::test(start_paused = true)]
async fn t4_a_new_owner_takes_nothing_from_a_previous_one_that_is_not_purged_yet() {
    for peeks in [true, false] {
        let mut cluster = three_active_and_one_joining(settings()).await;
        cluster.tag_loads(&["a"]);
        let key = keys_that_move(1).remove(0);
        cluster.get(0, &key).await.unwrap();
        if peeks {
            prevent_handoff(&cluster);
        }
        cluster.network.hold(Message::PeekMany, "n0");
        cluster.adopt(4, four_active_members());
        cluster.wait_until_serving().await;
        cluster.network.hold(Message::Purge, "n0");
        cluster.source.bump(&key);
        let removal = spawn_removal(&cluster, 3);
        cluster.network.wait_for_messages(Message::Purge, "n0", 1).await;
        if peeks {
            assert_eq!(get(&cluster, 3, &key).await, (Source::Loader, 1));
        } else {
            cluster.network.release(Message::PeekMany, "n0");
            cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 1).await;
        }
        cluster.network.release(Message::Purge, "n0");
        removal.await.unwrap();
        assert_eq!(get(&cluster, 3, &key).await.1, 1);
    }
}

fn spawn_set(cluster: &Cluster, at: usize, key: &Key) -> JoinHandle<Result<(), SetError>> {
    let group = cluster.group(at);
    let key = key.clone();
    let value = Bytes::from(7u64.to_le_bytes().to_vec());
    tokio::spawn(async move {
        group.set(key, NewValue { metadata: tagged("a"), ..value.into() }, default_deadline()).await
    })
}

#[tokio::test(start_paused = true)]
async fn a_set_is_stored_after_a_removal_of_its_tag_and_removed_by_the_next() {
    let cluster = start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.remove_matching(0, tag("a")).await;
    spawn_set(&cluster, 0, &key).await.unwrap().unwrap();
    assert_eq!(get(&cluster, 1, &key).await, (Source::Main, 7));
    cluster.remove_matching(0, tag("a")).await;
    assert_eq!(get(&cluster, 1, &key).await, (Source::Loader, 0));
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_overtakes_a_set_wins_if_it_matches() {
    for (held, node) in [(Message::Store, "n1"), (Message::Purge, "n1")] {
        for (selector, is_stored) in [(tag("a"), false), (prefix("k"), false), (tag("b"), true)] {
            let cluster = start(2).await;
            let key = cluster.key_owned_by(&[1]);
            cluster.network.hold(held, node);
            let set = spawn_set(&cluster, 0, &key);
            cluster.network.wait_for_messages(held, node, 1).await;
            cluster.remove_matching(1, selector).await;
            cluster.network.release(held, node);
            set.await.unwrap().unwrap();
            assert_eq!(
                cluster.group(1).cached(key.as_bytes(), Origin::Client).is_some(),
                is_stored,
                "{held:?}"
            );
        }
    }
}
