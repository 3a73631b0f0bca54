//! Peeks for many keys: one call to the previous owner for all of them, with the same checks as for one key.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{Ask, Call, NoPeers, PeekManyRequest, PeerError};
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_ring::{Member, Snapshot, Version};
use tokio::time::Instant;

use crate::network::{GROUP, Message, default_deadline, key, settings};
use crate::peeks::with_moved_keys;
use crate::source::counter;

#[tokio::test(start_paused = true)]
async fn a_get_many_peeks_for_all_keys_in_one_call_and_loads_only_the_rest() {
    let (cluster, keys) = with_moved_keys(100, 80).await;
    let answers = cluster.spawn_get_many(3, &keys, default_deadline()).await.unwrap();
    let peeked = answers.iter().filter(|answer| answer.as_ref().unwrap().source == Source::Peer).count();
    let stats = cluster.group(3).stats();
    assert_eq!((peeked, stats.peeks, stats.peek_hits), (80, 100, 80));
    assert_eq!(cluster.source.loads(), 100);
    let calls = [Message::PeekMany, Message::Peek].map(|message| cluster.network.count(message, "n0"));
    assert_eq!(calls, [1, 0]);
}

/// Fails if the calls are made one after the other, because all must end within the time for one peek.
#[tokio::test(start_paused = true)]
async fn keys_that_do_not_fit_into_one_peek_are_sent_in_concurrent_calls() {
    let (cluster, keys) = with_moved_keys(300, 300).await;
    cluster.network.hold(Message::PeekManyReply, "n0");
    let answers = cluster.spawn_get_many(3, &keys, default_deadline());
    cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 3).await;
    cluster.network.release(Message::PeekManyReply, "n0");
    assert!(answers.await.unwrap().iter().all(|answer| answer.as_ref().unwrap().source == Source::Peer));
    assert_eq!(cluster.network.count(Message::PeekMany, "n0"), 3);
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_previous_owner_delays_only_the_first_get_many() {
    let (cluster, keys) = with_moved_keys(40, 0).await;
    cluster.network.hold(Message::PeekMany, "n0");
    let started = Instant::now();
    for keys in keys.chunks(10) {
        assert!(cluster.spawn_get_many(3, keys, default_deadline()).await.unwrap().iter().all(Result::is_ok));
    }
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(50) && took <= Duration::from_millis(60), "{took:?}");
    assert_eq!(cluster.network.count(Message::PeekMany, "n0"), 1, "it is not asked again");
}

#[tokio::test(start_paused = true)]
async fn k1_a_purge_during_a_peek_for_many_keys_affects_only_its_own_key() {
    let (cluster, keys) = with_moved_keys(3, 3).await;
    cluster.network.hold(Message::PeekManyReply, "n0");
    let before = cluster.spawn_get_many(3, &keys, default_deadline());
    cluster.network.wait_for_messages(Message::PeekManyReply, "n0", 1).await;
    cluster.source.bump(&keys[0]);
    cluster.remove(1, &keys[0]).await.unwrap();
    cluster.network.release(Message::PeekManyReply, "n0");
    let kept: Vec<bool> = before.await.unwrap().into_iter().map(|answer| answer.unwrap().keep).collect();
    assert_eq!(kept, [false, true, true]);
    assert_eq!(counter(&cluster.get(3, &keys[0]).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn k2_a_peek_for_many_keys_leaves_out_a_key_inside_its_window() {
    let (cluster, keys) = with_moved_keys(3, 3).await;
    cluster.network.hold(Message::Purge, "n0");
    cluster.source.bump(&keys[0]);
    let group = cluster.group(3);
    let removed = keys[0].clone();
    let remove = tokio::spawn(async move { group.remove(vec![removed], None, default_deadline()).await });
    cluster.network.wait_for_messages(Message::Purge, "n0", 1).await;
    // The previous owner still has the old value.
    let answers = cluster.spawn_get_many(3, &keys, default_deadline()).await.unwrap();
    let sources: Vec<Source> = answers.iter().map(|answer| answer.as_ref().unwrap().source).collect();
    assert_eq!(sources, [Source::Loader, Source::Peer, Source::Peer]);
    assert_eq!(counter(answers[0].as_ref().unwrap()), 1);
    cluster.network.release(Message::Purge, "n0");
    remove.await.unwrap().unwrap();
}

/// Adopts a view of these members. The first is this node and the only voter.
fn adopt(groups: &Groups, sequence: u64, names: &[&str]) {
    let version = Version::new(1, sequence);
    let members = names.iter().map(|name| Member::active(*name, format!("{name}:1"))).collect();
    let snapshot = Snapshot::new("uid", version, version, vec!["a".into()], members).unwrap();
    groups.adopt(Arc::new(View::new("a", Arc::new(snapshot))));
}

fn grant_lease(groups: &Groups) {
    let term = groups.leases().heartbeat_plan().unwrap().term;
    groups.granted("a", term, Instant::now(), Duration::from_secs(5));
}

/// Fails if the node answers immediately, which means a rejection until it has a lease under the new view.
#[tokio::test(start_paused = true)]
async fn a_peek_at_many_keys_waits_briefly_for_the_lease_under_a_new_view() {
    let groups = Groups::new(Arc::new(NoPeers), Leases::new(Clock::runtime()));
    let loader = FnLoader::new("source", |_| async { Ok(Loaded::value("v")) });
    groups.configure(vec![(settings(), Loading::ByLoader(Arc::new(loader)))]);
    adopt(&groups, 1, &["a"]);
    grant_lease(&groups);
    let group = groups.get(GROUP).unwrap();
    assert!(group.get(key("k"), Origin::Client, default_deadline()).await.unwrap().keep);

    let peek = || {
        let request = PeekManyRequest { keys: vec![key("k")] }.into_request();
        let group = GROUP.into();
        let version = Version::new(1, 1);
        let deadline = default_deadline();
        groups.answer("b", Call { group, version, deadline, request }, usize::MAX)
    };
    adopt(&groups, 2, &["a", "b"]);
    let mut waits = Box::pin(peek());
    assert!(futures::poll!(&mut waits).is_pending());
    grant_lease(&groups);
    let entries = PeekManyRequest::answer(waits.await.unwrap().answer).unwrap();
    assert!(entries[0].is_some());

    adopt(&groups, 3, &["a"]);
    let asked = Instant::now();
    assert!(matches!(peek().await, Err(PeerError::Refused(_))));
    assert!(asked.elapsed() <= Duration::from_millis(41));
}
