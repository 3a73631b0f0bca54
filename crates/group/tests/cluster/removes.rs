//! Removes: no node returns a value from before a Remove, in whatever order the messages arrive.

use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::failure::RemoveError;
use groupcache_ring::{Member, State};
use groupcache_store::value::{Key, Outcome};
use tokio::task::JoinHandle;

use crate::network::{Cluster, Message, WINDOW, default_deadline, eventually, key, member, settings, view};
use crate::source::{Response, counter};

/// Starts a Remove in its own task.
fn spawn_remove(cluster: &Cluster, at: usize, key: &Key) -> JoinHandle<Result<(), RemoveError>> {
    let group = cluster.group(at);
    let key = key.clone();
    tokio::spawn(async move { group.remove(vec![key], None, default_deadline()).await.map(drop) })
}

async fn counter_at(cluster: &Cluster, at: usize, key: &Key) -> u64 {
    counter(&cluster.get(at, key).await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_remove_reaches_main_entries_and_hot_copies_at_every_node() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..3 {
        for at in 0..3 {
            assert_eq!(counter_at(&cluster, at, &key).await, 0);
        }
    }
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Hot);
    cluster.source.bump(&key);
    cluster.remove(2, &key).await.unwrap();
    for at in 0..3 {
        assert_eq!(counter_at(&cluster, at, &key).await, 1);
    }
    assert_eq!(cluster.group(2).stats().removes, 1);
    assert_eq!(cluster.group(0).stats().purged_keys, 1);
}

#[tokio::test(start_paused = true)]
async fn k1_a_load_from_before_a_remove_is_answered_but_not_kept() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.source.hold_answers(true);
    let before = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(1).await;
    cluster.source.bump(&key);
    cluster.remove(1, &key).await.unwrap();
    cluster.source.hold_answers(false);
    let answer = before.await.unwrap().unwrap();
    assert_eq!((counter(&answer), answer.keep), (0, false));
    assert_eq!(counter_at(&cluster, 0, &key).await, 1);
    assert_eq!(cluster.group(0).stats().fenced, 1);
}

#[tokio::test(start_paused = true)]
async fn k1_a_get_after_a_remove_does_not_join_a_load_from_before() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.source.hold_answers(true);
    let before = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(1).await;
    cluster.source.bump(&key);
    cluster.remove(0, &key).await.unwrap();
    let after = [0, 1].map(|at| cluster.spawn_get(at, &key));
    cluster.source.wait_for_loads(2).await;
    cluster.source.hold_answers(false);
    assert_eq!(
        counter(&before.await.unwrap().unwrap()),
        0,
        "a Get from before the Remove may return the old value"
    );
    for after in after {
        assert_eq!(counter(&after.await.unwrap().unwrap()), 1);
    }
    assert_eq!(cluster.source.loads(), 2);
}

#[tokio::test(start_paused = true)]
async fn k1_a_fetch_from_before_a_remove_is_answered_but_not_kept() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(0, &key).await.unwrap();
    cluster.network.hold(Message::FetchReply, "n1");
    let before = cluster.spawn_get(0, &key);
    cluster.network.wait_for_messages(Message::FetchReply, "n1", 2).await;
    cluster.source.bump(&key);
    cluster.remove(1, &key).await.unwrap();
    cluster.network.release(Message::FetchReply, "n1");
    assert_eq!(counter(&before.await.unwrap().unwrap()), 0);
    assert_eq!(counter_at(&cluster, 0, &key).await, 1);
}

#[tokio::test(start_paused = true)]
async fn k2_a_fetch_that_starts_in_the_window_is_not_kept() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(0, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n1");
    cluster.source.bump(&key);
    let remove = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    assert_eq!(counter_at(&cluster, 0, &key).await, 0, "the owner is not purged yet");
    cluster.network.release(Message::Purge, "n1");
    remove.await.unwrap().unwrap();
    assert_eq!(counter_at(&cluster, 0, &key).await, 1);
    assert_eq!(cluster.group(0).stats().fenced, 2, "fetches in the window are not kept");
    tokio::time::advance(WINDOW).await;
    cluster.get(0, &key).await.unwrap();
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Hot);
}

/// A Get fetches from an owner that is not purged yet, and the Remove succeeds. `pause` later another Get must not join
/// that fetch.
async fn check_that_no_get_joins_a_fetch_from_the_window(pause: Duration) {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n1");
    cluster.network.hold(Message::FetchReply, "n1");
    cluster.source.bump(&key);
    let remove = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    let within = cluster.spawn_get(0, &key);
    cluster.network.wait_for_messages(Message::FetchReply, "n1", 1).await;
    cluster.network.release(Message::Purge, "n1");
    remove.await.unwrap().unwrap();

    tokio::time::advance(pause).await;
    let after = cluster.spawn_get(0, &key);
    cluster.network.wait_for_messages(Message::FetchReply, "n1", 2).await;
    cluster.network.release(Message::FetchReply, "n1");
    assert_eq!(counter(&within.await.unwrap().unwrap()), 0);
    assert_eq!(counter(&after.await.unwrap().unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn k2_inside_the_window_no_get_joins_a_fetch_that_started_in_it() {
    check_that_no_get_joins_a_fetch_from_the_window(Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn k2_after_the_window_no_get_joins_a_fetch_that_started_in_it() {
    check_that_no_get_joins_a_fetch_from_the_window(WINDOW * 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_load_in_the_window_is_shared_and_kept() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.remove(0, &key).await.unwrap();
    join_all((0..100).map(|_| cluster.get(0, &key))).await;
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Main);
}

/// Found by `stress` on a host that did not schedule the coordinator for longer than a window.
#[tokio::test(start_paused = true)]
async fn an_acknowledgement_that_is_read_after_the_window_does_not_count() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(0, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n1");
    let remove = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    // The message gets through, but no task runs until the window is over.
    cluster.network.release(Message::Purge, "n1");
    tokio::time::advance(WINDOW + Duration::from_millis(1)).await;
    remove.await.unwrap().unwrap();
    // The second purge finds that the node is back, and the third belongs to a new round.
    eventually(|| cluster.network.count(Message::Purge, "n1") == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_remove_is_finished_after_its_caller_has_cancelled() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.get(1, &key).await.unwrap();
    cluster.network.hold(Message::Purge, "n1");
    let remove = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    remove.abort();
    assert!(remove.await.unwrap_err().is_cancelled());
    cluster.network.release(Message::Purge, "n1");
    eventually(|| cluster.group(0).stats().removes == 1).await;
    assert_eq!(cluster.group(1).sizes().main_entries, 0);
}

#[tokio::test(start_paused = true)]
async fn a_remove_never_joins_an_earlier_one() {
    let cluster = Cluster::start(2).await;
    let key = key("k");
    cluster.network.hold(Message::Purge, "n1");
    let first = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    let second = spawn_remove(&cluster, 0, &key);
    cluster.network.wait_for_messages(Message::Purge, "n1", 2).await;
    cluster.network.release(Message::Purge, "n1");
    first.await.unwrap().unwrap();
    second.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn removes_of_many_keys_do_not_affect_other_entries_and_loads() {
    let cluster = Cluster::start(1).await;
    let group = cluster.group(0);
    let keys: Vec<_> = (0..2_000).map(|n| key(&format!("present-{n}"))).collect();
    join_all(keys.iter().map(|key| cluster.get(0, key))).await;
    cluster.source.hold_answers(true);
    let loading: Vec<_> = (0..500).map(|n| key(&format!("loading-{n}"))).collect();
    let gets: Vec<_> = loading.iter().map(|key| cluster.spawn_get(0, key)).collect();
    cluster.source.wait_for_loads(2_500).await;
    let others = (0..10_000).map(|n| key(&format!("other-{n}"))).collect();
    group.remove(others, None, default_deadline()).await.unwrap();
    cluster.source.hold_answers(false);
    for get in gets {
        assert!(get.await.unwrap().unwrap().keep);
    }
    assert!(keys.iter().chain(&loading).all(|key| group.cached(key.as_bytes(), Origin::Client).is_some()));
    let stats = group.stats();
    assert_eq!((stats.window_overflows, stats.fenced), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_cached_missing_key_is_removed_like_a_value() {
    let mut settings = settings();
    settings.negative_ttl = Some(Duration::from_secs(60));
    let cluster = Cluster::with_settings(2, settings).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.source.respond_with(Response::NotFound);
    for _ in 0..3 {
        assert_eq!(cluster.get(0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
    }
    assert_eq!(cluster.source.loads(), 1);
    cluster.source.respond_with(Response::Value);
    cluster.remove(0, &key).await.unwrap();
    assert_eq!(counter_at(&cluster, 0, &key).await, 0);
}

/// Three nodes, of which the first does not know yet that the third has joined.
async fn with_outdated_node() -> (Cluster, Vec<Member>) {
    let cluster = Cluster::start(3).await;
    let all = cluster.members.clone();
    cluster.network.hold_heartbeats();
    for (at, name) in ["n0", "n1", "n2"].into_iter().enumerate() {
        cluster.nodes[at].adopt(view(name, 2, &all[..2]));
    }
    cluster.nodes[1].adopt(view("n1", 3, &all));
    (cluster, all)
}

#[tokio::test(start_paused = true)]
async fn r1_a_remove_extends_to_the_members_of_a_newer_membership() {
    let (cluster, all) = with_outdated_node().await;
    let remove = spawn_remove(&cluster, 0, &key("k"));
    cluster.network.wait_for_messages(Message::Purge, "n1", 1).await;
    eventually(|| cluster.group(1).stats().purged_keys == 1).await;
    assert_eq!(cluster.network.count(Message::Purge, "n2"), 0);
    cluster.nodes[0].adopt(view("n0", 3, &all));
    remove.await.unwrap().unwrap();
    assert_eq!(cluster.group(2).stats().purged_keys, 1);
}

#[tokio::test(start_paused = true)]
async fn r1_without_the_newer_membership_a_remove_fails_and_names_a_node_that_has_it() {
    let (cluster, _) = with_outdated_node().await;
    let error = cluster.remove(0, &key("k")).await.unwrap_err().to_string();
    assert!(error.contains("n1: has membership 1.3 and this node only 1.2"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_a_member_rejects_removes() {
    let cluster = Cluster::start(2).await;
    let others: Vec<_> = vec![member(1, State::Active)];
    cluster.network.hold_heartbeats();
    cluster.nodes[0].adopt(view("n0", 2, &others));
    assert_eq!(cluster.remove(0, &key("k")).await, Err(RemoveError::NotReady));
}

/// Fails if each Remove sends its own purges, or if one relies on a purge that was sent before it was called.
#[tokio::test(start_paused = true)]
async fn removes_that_arrive_while_one_runs_share_the_next_purge() {
    let cluster = Cluster::start(3).await;
    let keys = cluster.keys_owned_by(&[1], 50);
    let before = cluster.network.count(Message::Purge, "n1");
    cluster.network.hold(Message::Purge, "n2");
    let later = async {
        cluster.network.wait_for_messages(Message::Purge, "n1", before + 1).await;
        cluster.get_many(1, &keys).await;
        let release = async { cluster.network.release(Message::Purge, "n2") };
        futures::join!(futures::future::join_all(keys.iter().map(|key| cluster.remove(0, key))), release).0
    };
    let (first, later) = futures::join!(cluster.remove(0, &keys[0]), later);
    assert!(first.is_ok() && later.iter().all(Result::is_ok));
    assert_eq!(cluster.network.count(Message::Purge, "n1"), before + 2);
    assert_eq!((cluster.group(1).sizes().main_entries, cluster.group(0).stats().removes), (0, 51));
}
