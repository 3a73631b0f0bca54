//! Handoff: a new owner copies its keys from the previous owner, most used first.

use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::settings::Settings;
use groupcache_group::handoff;
use groupcache_ring::State;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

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
        sleep(Duration::from_millis(10)).await;
    }
    panic!("{:?}", cluster.group(at).stats());
}

async fn wait_until_quiet(cluster: &Cluster) {
    while cluster.nodes.iter().any(|node| node.are_taking_over()) {
        sleep(Duration::from_millis(10)).await;
    }
}

/// Returns how long the second of two nodes has waited for the first.
async fn drain_second_node(cluster: &mut Cluster) -> Duration {
    let started = Instant::now();
    cluster.adopt(2, vec![member(0, State::Active), member(1, State::Draining)]);
    handoff::wait_for_receivers(&cluster.nodes[1], started + Duration::from_secs(600)).await;
    started.elapsed()
}

fn count_held(cluster: &Cluster, at: usize, keys: &[Key]) -> usize {
    keys.iter().filter(|key| cluster.group(at).held(key.as_bytes()).is_some()).count()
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
async fn the_most_used_keys_come_first_and_what_does_not_fit_is_reported() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let small = Settings { max_keys: Some(100), hot_percent: 0, ..settings() };
    cluster.nodes[3].configure(vec![(small, cluster.loading())]);
    let keys = keys_that_move(400);
    get_all(&cluster, 0, &keys).await;
    get_all(&cluster, 0, &keys[200..]).await;
    get_all(&cluster, 0, &keys[300..]).await;
    cluster.adopt(4, four_active_members());
    wait_until_quiet(&cluster).await;
    assert_eq!(count_held(&cluster, 3, &keys[300..]), 100);
    let stats = cluster.group(3).stats();
    assert_eq!((stats.offered, stats.taken_over, stats.left_behind, stats.fenced), (400, 100, 300, 0));
    assert_eq!(handoff::progress(&cluster.nodes[3]).left_behind, 300);
}

#[tokio::test(start_paused = true)]
async fn a_full_node_evicts_less_used_entries_for_those_that_arrive() {
    let mut cluster =
        Cluster::with_settings(2, Settings { max_keys: Some(100), hot_percent: 0, ..settings() }).await;
    let own = cluster.keys_owned_by(&[0], 100);
    let arriving = cluster.keys_owned_by(&[1], 100);
    for (at, keys) in [(0, &own), (1, &arriving)] {
        get_all(&cluster, at, keys).await;
        get_all(&cluster, at, &keys[..30]).await;
    }
    drain_second_node(&mut cluster).await;
    assert_eq!(cluster.group(0).stats().left_behind, 100);
    assert_eq!([&own, &arriving].map(|keys| count_held(&cluster, 0, &keys[..30])), [30, 30]);
}

#[tokio::test(start_paused = true)]
async fn a_donor_evicts_first_what_it_has_handed_off_unless_that_has_come_back() {
    for comes_back in [false, true] {
        let mut cluster =
            three_active_and_one_joining(Settings { max_keys: Some(100), hot_percent: 0, ..settings() })
                .await;
        let moving = keys_that_move(30);
        for _ in 0..3 {
            get_all(&cluster, 0, &moving).await;
        }
        cluster.adopt(4, four_active_members());
        wait_until_quiet(&cluster).await;
        let staying = cluster.keys_owned_by(&[0], 100);
        if comes_back {
            cluster.adopt(
                5,
                (0..4).map(|at| member(at, if at == 3 { State::Draining } else { State::Active })).collect(),
            );
            wait_until_quiet(&cluster).await;
            assert_eq!(cluster.network.count(Message::PeekMany, "n3"), 0, "no value is sent back");
        }
        get_all(&cluster, 0, &staying).await;
        assert_eq!(count_held(&cluster, 0, &moving), if comes_back { 30 } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_whose_usage_rises_during_the_handoff_is_not_missed() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(2);
    get_all(&cluster, 0, &keys).await;
    get_all(&cluster, 0, &keys[..1]).await;
    cluster.network.hold(Message::PeekManyReply, "n0");
    cluster.adopt(4, four_active_members());
    cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 1).await;
    get_all(&cluster, 0, &keys[1..]).await;
    cluster.network.release(Message::PeekManyReply, "n0");
    wait_for_handoff(&cluster, 3, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_handoff_continues_beyond_a_minute_and_so_do_peeks() {
    let mut cluster = Cluster::with_settings(2, Settings { max_bytes: 128 << 20, ..settings() }).await;
    let keys = cluster.keys_owned_by(&[1], 80);
    cluster.source.respond_with(crate::source::Response::LargeValue(600_000));
    get_all(&cluster, 1, &keys).await;
    crate::random::seed_random(1);
    cluster.network.delay_up_to(Message::Keys, 1_900);
    cluster.network.delay_up_to(Message::PeekMany, 1_900);
    let receiver = cluster.group(0);
    let late_get = async {
        sleep(Duration::from_secs(90)).await;
        assert!(receiver.sizes().handoff_pending > 0);
        let pending = keys.iter().find(|key| receiver.held(key.as_bytes()).is_none()).unwrap();
        receiver.get(pending.clone(), Origin::Client, default_deadline()).await.unwrap()
    };
    let (_, answer) = tokio::join!(drain_second_node(&mut cluster), late_get);
    assert_eq!(answer.source, Source::Peer);
    assert_eq!(count_held(&cluster, 0, &keys), keys.len());
}

#[tokio::test(start_paused = true)]
async fn both_sides_give_up_a_handoff_that_makes_no_progress() {
    let mut cluster = Cluster::start(2).await;
    get_all(&cluster, 1, &cluster.keys_owned_by(&[1], 50)).await;
    cluster.network.hold(Message::PeekMany, "n1");
    let took = drain_second_node(&mut cluster).await;
    assert!((10..=20).contains(&took.as_secs()), "{took:?}");
    let receiver = cluster.group(0);
    assert!(!receiver.is_taking_over());
    assert_eq!((receiver.stats().left_behind, receiver.sizes().handoff_pending), (50, 0));
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_waits_only_until_its_entries_are_copied() {
    let mut cluster = Cluster::start(2).await;
    let keys = cluster.keys_owned_by(&[1], 3_000);
    get_all(&cluster, 1, &keys).await;
    let took = drain_second_node(&mut cluster).await;
    assert!(took.as_secs() < 1, "{took:?}");
    assert_eq!(count_held(&cluster, 0, &keys), keys.len());
}

#[tokio::test(start_paused = true)]
async fn large_values_are_handed_off_in_several_calls() {
    let mut cluster = three_active_and_one_joining(Settings { max_bytes: 32 << 20, ..settings() }).await;
    let keys = keys_that_move(20);
    *cluster.source.response.lock() = crate::source::Response::LargeValue(100_000);
    get_all(&cluster, 0, &keys).await;
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 20).await;
    assert_eq!(cluster.network.count(Message::PeekMany, "n0"), 20, "each value exceeds the 64 KiB of a call");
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
    sleep(WINDOW).await;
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
    sleep(WINDOW / 2).await;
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
    sleep(Duration::from_secs(20)).await;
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
