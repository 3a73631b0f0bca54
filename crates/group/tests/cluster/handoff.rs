//! Handoff: a new owner copies its keys from the previous owner, most recently used first.

use std::time::Duration;

use groupcache_group::group::{Origin, Settings, Source};
use groupcache_group::value::Key;
use groupcache_ring::State;

use crate::network::{Cluster, Message, WINDOW, default_deadline, member, settings};
use crate::peeks::{four_active_members, keys_that_move, three_active_and_one_joining};
use crate::source::counter;

fn prevent_peeks(cluster: &Cluster) {
    for node in ["n0", "n1", "n2", "n3"] {
        cluster.network.block(Message::Peek, node);
    }
}

/// Waits until the node has received at least `count` entries by handoff.
pub(crate) async fn wait_for_handoff(cluster: &Cluster, at: usize, count: u64) {
    for _ in 0..1_000 {
        if cluster.group(at).stats().taken_over >= count {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{:?}", cluster.group(at).stats());
}

async fn get_all(cluster: &Cluster, at: usize, keys: &[Key]) {
    for key in keys {
        cluster.get(at, key).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_handed_off_to_a_new_owner_before_any_get() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(300);
    get_all(&cluster, 0, &keys).await;
    prevent_peeks(&cluster);
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 300).await;
    for key in &keys {
        assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Main);
    }
    let stats = cluster.group(3).stats();
    assert_eq!((stats.taken_over, stats.offered, stats.peeks), (300, 300, 0));
    assert_eq!(cluster.source.loads(), 300);
    let former = cluster.group(0).stats();
    assert_eq!((former.peer_gets, former.main_hits), (0, 0), "a peek does not count as a Get or a hit");
}

#[tokio::test(start_paused = true)]
async fn the_most_recently_used_keys_come_first_and_do_not_fill_the_whole_cache() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let small = Settings { max_bytes: 70_000, hot_percent: 0, ..settings() };
    cluster.nodes[3].configure(vec![(small, cluster.source.clone())]);
    let keys = keys_that_move(400);
    get_all(&cluster, 0, &keys).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let (used, unused): (Vec<_>, Vec<_>) = keys.iter().enumerate().partition(|(index, _)| index % 4 > 0);
    for (_, key) in &used {
        assert_eq!(cluster.get(0, key).await.unwrap().source, Source::Main);
    }
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 100).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let is_cached = |key: &Key| cluster.group(3).cached(key.as_bytes(), Origin::Client).is_some();
    assert_eq!(unused.iter().filter(|(_, key)| is_cached(key)).count(), 0);
    assert!(used.iter().filter(|(_, key)| is_cached(key)).count() > 100);
    let bytes = cluster.group(3).sizes().main_bytes;
    assert!((70_000 * 3 / 4..=70_000 * 7 / 8 + 400).contains(&bytes), "{bytes}");
}

#[tokio::test(start_paused = true)]
async fn large_values_are_handed_off_in_several_calls() {
    let mut cluster = three_active_and_one_joining(Settings { max_bytes: 32 << 20, ..settings() }).await;
    let keys = keys_that_move(20);
    *cluster.source.response.lock() = crate::source::Response::LargeValue(100_000);
    get_all(&cluster, 0, &keys).await;
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 20).await;
    assert_eq!(
        cluster.network.count(Message::PeekMany, "n0"),
        10,
        "two values fit into one answer of 256 KiB"
    );
}

/// The previous owner reads the value before the purge, and the new owner gets it after the purge.
#[tokio::test(start_paused = true)]
async fn k1_a_handoff_does_not_undo_a_remove() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(3);
    get_all(&cluster, 0, &keys).await;
    cluster.network.hold(Message::PeekManyReply, "n0");
    cluster.adopt(4, four_active_members());
    cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 1).await;
    cluster.source.bump(&keys[0]);
    cluster.remove(1, &keys[0]).await.unwrap();
    cluster.network.release(Message::PeekManyReply, "n0");
    wait_for_handoff(&cluster, 3, 2).await;
    assert_eq!(cluster.group(3).stats().fenced, 1);
    assert_eq!(counter(&cluster.get(3, &keys[0]).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn k2_a_key_inside_its_window_is_not_handed_off() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(3);
    get_all(&cluster, 0, &keys).await;
    cluster.network.block(Message::PeekMany, "n0");
    cluster.adopt(4, four_active_members());
    cluster.network.wait_for_messages(Message::PeekMany, "n0", 1).await;
    cluster.network.hold(Message::Purge, "n0");
    cluster.source.bump(&keys[0]);
    let group = cluster.group(3);
    let removed = keys[0].clone();
    let remove = tokio::spawn(async move { group.remove(vec![removed], None, default_deadline()).await });
    cluster.network.wait_for_messages(Message::Purge, "n0", 1).await;
    // The previous owner still has the old value when it is asked.
    cluster.network.release(Message::PeekMany, "n0");
    wait_for_handoff(&cluster, 3, 2).await;
    cluster.network.release(Message::Purge, "n0");
    remove.await.unwrap().unwrap();
    tokio::time::sleep(WINDOW).await;
    assert_eq!(counter(&cluster.get(3, &keys[0]).await.unwrap()), 1);
    assert_eq!(cluster.group(3).stats().taken_over, 2);
}

#[tokio::test(start_paused = true)]
async fn k4_a_new_process_starts_a_handoff_only_after_its_first_window() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(100);
    get_all(&cluster, 0, &keys).await;
    cluster.replace_process(3, 3, &settings());
    cluster.adopt(4, four_active_members());
    tokio::time::sleep(WINDOW / 2).await;
    assert_eq!(cluster.group(3).stats().taken_over, 0);
    wait_for_handoff(&cluster, 3, 100).await;
}

#[tokio::test(start_paused = true)]
async fn a_value_that_was_loaded_meanwhile_is_not_replaced() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(2);
    get_all(&cluster, 0, &keys).await;
    prevent_peeks(&cluster);
    cluster.network.hold(Message::PeekManyReply, "n0");
    cluster.adopt(4, four_active_members());
    cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 1).await;
    cluster.source.bump(&keys[0]);
    assert_eq!(counter(&cluster.get(3, &keys[0]).await.unwrap()), 1);
    cluster.network.release(Message::PeekManyReply, "n0");
    wait_for_handoff(&cluster, 3, 1).await;
    assert_eq!(counter(&cluster.get(3, &keys[0]).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_ring_replaces_the_handoff_in_progress() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(2);
    get_all(&cluster, 0, &keys).await;
    cluster.network.hold(Message::Keys, "n0");
    assert!(!cluster.group(3).is_taking_over());
    cluster.adopt(4, four_active_members());
    assert!(cluster.group(3).is_taking_over(), "it starts with the change of the ring");
    cluster.network.wait_for_messages(Message::Keys, "n0", 1).await;
    let drain_one = |at| member(at, if at == 1 { State::Draining } else { State::Active });
    cluster.adopt(5, (0..4).map(drain_one).collect());
    cluster.network.release(Message::Keys, "n0");
    wait_for_handoff(&cluster, 3, 2).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(cluster.group(3).stats().offered, 2, "only the later handoff gets them");
    assert!(!cluster.group(3).is_taking_over());
}

/// A member that does not know the new ring yet does not list these keys for their new owner, so it must be asked
/// again.
#[tokio::test(start_paused = true)]
async fn an_unreachable_member_is_asked_again_and_an_unresponsive_one_is_skipped() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(5);
    get_all(&cluster, 0, &keys).await;
    cluster.network.hold(Message::Keys, "n1");
    cluster.network.block(Message::Keys, "n0");
    cluster.adopt(4, four_active_members());
    cluster.network.wait_for_messages(Message::Keys, "n0", 3).await;
    cluster.network.release(Message::Keys, "n0");
    wait_for_handoff(&cluster, 3, 5).await;
    // The unresponsive member does not prevent the last one from being asked.
    cluster.network.wait_for_messages(Message::Keys, "n2", 1).await;
}
