//! GetMany: one call to each owner, few calls of the loader, and a result for each key.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::Settings;
use groupcache_ring::State;
use groupcache_store::value::{Key, Outcome};

use crate::callers::assert_all_gets_ended;
use crate::network::{Cluster, Message, default_deadline, eventually, key, member, settings};
use crate::source::{Response, counter, unavailable};

/// Different keys, whose owners do not matter.
pub(crate) fn numbered(count: usize) -> Vec<Key> {
    (0..count).map(|n| key(&format!("many-{n}"))).collect()
}

#[tokio::test(start_paused = true)]
async fn concurrent_gets_of_many_keys_load_each_key_once_in_batches() {
    let cluster = Cluster::start(3).await;
    cluster.source.set_max_keys(10);
    let keys = numbered(100);
    // Each call has its own task, as in a node. The calls for many keys start first.
    let many = (0..50).map(|n| {
        let group = cluster.group(n % 3);
        let keys = keys.clone();
        tokio::spawn(
            async move { group.get_many(&keys, Origin::Client, default_deadline(), usize::MAX).await },
        )
    });
    let many: Vec<_> = many.collect();
    let single = (0..100).map(|n| {
        let group = cluster.group(n % 3);
        let key = keys[n].clone();
        tokio::spawn(async move { group.get(key, Origin::Client, default_deadline()).await })
    });
    let single: Vec<_> = single.collect();
    for results in join_all(many).await {
        let results = results.unwrap();
        assert!(results.len() == 100 && results.iter().all(Result::is_ok));
    }
    assert!(join_all(single).await.into_iter().all(|answer| answer.unwrap().is_ok()));
    assert!(keys.iter().all(|key| cluster.source.loads_of(key) == 1));
    let mut gets = 0;
    for at in 0..3 {
        let stats = cluster.group(at).stats();
        assert_all_gets_ended(&stats);
        gets += stats.gets;
        let view = cluster.group(at).view().unwrap();
        let is_mine = |key: &&Key| view.owner(key.as_bytes()) == Some(groupcache_cluster::view::Place::Me);
        let mine = keys.iter().filter(is_mine).count() as u64;
        // If one key is left for the last call, the node uses Load for it.
        let single = u64::from(mine % 10 == 1);
        assert!(mine > 20, "{mine}");
        assert_eq!((stats.loads, stats.load_many_keys), (mine, mine - single));
        assert_eq!(stats.load_manys, mine.div_ceil(10) - single);
        assert_eq!(stats.get_manys, if at < 2 { 17 } else { 16 });
        assert_eq!(
            cluster.network.count(Message::FetchMany, &format!("n{at}")),
            2,
            "one call from each other node"
        );
    }
    assert_eq!(gets, 50 * 100 + 100);
}

#[tokio::test(start_paused = true)]
async fn results_have_the_order_of_their_keys() {
    let cluster = Cluster::start(3).await;
    cluster.source.set_max_keys(4);
    cluster.network.max_fetch_results.store(5, Ordering::SeqCst);
    let keys = numbered(40);
    for (at, key) in keys.iter().enumerate() {
        for _ in 0..at {
            cluster.source.bump(key);
        }
    }
    cluster.get_many(0, &keys[10..15]).await;
    let counters: Vec<u64> =
        cluster.get_many(0, &keys).await.iter().map(|result| counter(result.as_ref().unwrap())).collect();
    assert_eq!(counters, (0..40).collect::<Vec<u64>>());
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_failing_key_does_not_affect_the_others() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    let keys = cluster.keys_owned_by(&[1], 5);
    cluster.source.key_responses.lock().insert(keys[1].clone(), Response::NotFound);
    cluster.source.key_responses.lock().insert(keys[3].clone(), Response::Failure);
    let results = cluster.get_many(0, &keys).await;
    for at in [0, 2, 4] {
        assert_eq!(counter(results[at].as_ref().unwrap()), 0);
        assert!(cluster.group(1).cached(keys[at].as_bytes(), Origin::Peer).is_some());
    }
    assert_eq!(results[1].as_ref().unwrap().entry.outcome, Outcome::NotFound);
    assert_eq!(results[3], Err(GetError::Load(unavailable())));
    let requester = cluster.group(0).stats();
    let owner = cluster.group(1).stats();
    assert_eq!((owner.load_manys, owner.loads, owner.load_failures), (1, 4, 1));
    assert_eq!((requester.fetches, requester.failed, requester.not_found), (4, 1, 1));
    assert_eq!(cluster.source.loads(), 5, "the failed key is not loaded again");
}

/// In the window the owner may not be purged yet. Its answer may be returned to this Get, but to no other one.
#[tokio::test(start_paused = true)]
async fn k2_a_fetch_in_the_window_is_neither_shared_nor_kept() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    let keys = cluster.keys_owned_by(&[1], 3);
    cluster.read_through(0).purge(
        &PurgeTarget::Keys(keys.clone().into()),
        Duration::from_secs(1),
        None,
        false,
    );
    let answers = join_all((0..4).map(|_| cluster.get_many(0, &keys))).await;
    assert!(answers.iter().flatten().all(Result::is_ok));
    assert_eq!(cluster.network.count(Message::FetchMany, "n1"), 4);
    assert_eq!((cluster.source.loads(), cluster.group(0).sizes().hot_entries), (3, 0));
    tokio::time::advance(Duration::from_secs(1)).await;
    cluster.get_many(0, &keys).await;
    eventually(|| cluster.group(0).sizes().hot_entries == 3).await;
    assert!(cluster.get_many(0, &keys).await.iter().all(|r| r.as_ref().unwrap().source == Source::Hot));
}

#[tokio::test(start_paused = true)]
async fn k3_a_joining_node_neither_shares_nor_keeps_loads() {
    let mut cluster = Cluster::start(3).await;
    cluster.source.set_max_keys(100);
    let members = (0..3).map(|at| member(at, if at == 0 { State::Joining } else { State::Active })).collect();
    cluster.adopt(2, members);
    let keys = cluster.keys_owned_by(&[1, 2], 3);
    for _ in 0..2 {
        assert!(cluster.get_many(0, &keys).await.iter().all(|r| r.as_ref().unwrap().source == Source::Peer));
    }
    assert!(join_all((0..2).map(|_| cluster.get_many(0, &keys))).await.iter().flatten().all(Result::is_ok));
    assert_eq!((cluster.network.count(Message::FetchMany, "n1"), cluster.source.loads()), (4, 3));
    cluster.network.make_unreachable("n1");
    cluster.network.make_unreachable("n2");
    let answers = join_all((0..2).map(|_| cluster.get_many(0, &keys))).await;
    assert!(answers.iter().flatten().all(|r| r.as_ref().unwrap().source == Source::Loader));
    assert_eq!(cluster.source.loads(), 6, "both calls came before the load was sent, and share it");
    let sizes = cluster.group(0).sizes();
    assert_eq!((sizes.main_entries, sizes.hot_entries), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn keys_of_an_unreachable_owner_go_to_their_second_owners_in_one_call_each() {
    let cluster = Cluster::start(4).await;
    cluster.source.set_max_keys(100);
    cluster.network.make_unreachable("n0");
    let keys = [[0, 1], [0, 2], [0, 3]].map(|owners| cluster.keys_owned_by(&owners, 5)).concat();
    let results = cluster.get_many(3, &keys).await;
    let sources: Vec<_> = results.iter().map(|result| result.as_ref().unwrap().source).collect();
    assert_eq!(sources[..10], [Source::Peer; 10]);
    assert_eq!(sources[10..], [Source::Loader; 5]);
    assert_eq!(cluster.source.loads(), 15);
    assert_eq!(cluster.network.count(Message::FetchCached, "n0"), 1);
    assert_eq!(["n0", "n1", "n2"].map(|node| cluster.network.count(Message::FetchMany, node)), [0, 1, 1]);
    for at in 1..4 {
        assert_eq!(cluster.group(at).stats().load_manys, 1);
    }
    let stats = cluster.group(3).stats();
    assert_eq!((stats.fetch_failures, stats.second_owner_fetches), (15, 10));
    assert_all_gets_ended(&stats);
}

#[tokio::test(start_paused = true)]
async fn without_reachable_owners_a_node_loads_the_keys_itself_in_one_call() {
    let cluster = Cluster::start(4).await;
    cluster.source.set_max_keys(100);
    cluster.network.make_unreachable("n0");
    cluster.network.make_unreachable("n1");
    let keys = cluster.keys_owned_by(&[0, 1], 5);
    let results = cluster.get_many(2, &keys).await;
    assert!(results.iter().all(|result| result.as_ref().unwrap().source == Source::Loader));
    let stats = cluster.group(2).stats();
    assert_eq!((stats.load_manys, stats.loads, stats.fetch_failures), (1, 5, 10));
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_returns_no_results_is_skipped() {
    let cluster = Cluster::start(3).await;
    let keys = cluster.keys_owned_by(&[1, 0], 3);
    cluster.network.max_fetch_results.store(0, Ordering::SeqCst);
    assert!(cluster.get_many(0, &keys).await.iter().all(|r| r.as_ref().unwrap().source == Source::Loader));
    cluster.nodes[1].configure(Vec::new());
    let others = cluster.keys_owned_by(&[1, 0], 6).split_off(3);
    assert!(cluster.get_many(0, &others).await.iter().all(|r| r.as_ref().unwrap().source == Source::Loader));
    assert_eq!(cluster.network.count(Message::FetchMany, "n1"), 2);
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_an_incomplete_answer_is_fetched_with_further_calls() {
    let cluster = Cluster::start(2).await;
    cluster.network.max_fetch_results.store(4, Ordering::SeqCst);
    let keys = cluster.keys_owned_by(&[1], 10);
    let results = cluster.get_many(0, &keys).await;
    assert_eq!(results.len(), 10);
    assert!(results.iter().all(|result| result.as_ref().unwrap().source == Source::Peer));
    assert_eq!(cluster.network.count(Message::FetchMany, "n1"), 3);
    assert_eq!(cluster.source.loads(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_occurs_twice_gets_two_results_from_one_load() {
    let cluster = Cluster::start(2).await;
    let mine = cluster.key_owned_by(&[0]);
    let theirs = cluster.key_owned_by(&[1]);
    let keys = [&mine, &theirs, &mine, &theirs, &theirs].map(Key::clone);
    let results = cluster.get_many(0, &keys).await;
    assert_eq!(results.len(), 5);
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(cluster.source.loads(), 2);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.gets, stats.loaded, stats.fetches, stats.joined), (5, 1, 1, 3));
    assert!(cluster.get_many(0, &[]).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn results_end_where_the_values_would_exceed_the_byte_limit() {
    let settings = Settings { max_value_bytes: 2_000, ..settings() };
    let cluster = Cluster::with_settings(2, settings).await;
    cluster.source.respond_with(Response::LargeValue(1_000));
    let keys = numbered(10);
    let get_many = |max_bytes| {
        let group = cluster.group(0);
        let keys = keys.clone();
        async move { group.get_many(&keys, Origin::Client, default_deadline(), max_bytes).await }
    };
    for (max_bytes, results) in [(3_500, 3), (4_000, 4), (10, 1), (10_000, 10)] {
        let answers = get_many(max_bytes).await;
        assert_eq!(answers.len(), results);
        assert!(answers.iter().all(Result::is_ok));
    }
    eventually(|| cluster.group(0).sizes().flights == 0).await;
    let stats = cluster.group(0).stats();
    assert_eq!(stats.abandoned, 0, "no caller has cancelled");
    assert_all_gets_ended(&stats);
}
