//! Batched loader calls. Each key still has its own flight, waiters and purges.

use std::time::Duration;

use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::callers::assert_all_gets_ended;
use crate::many::numbered;
use crate::network::{Cluster, Message, default_deadline, eventually, settings};
use crate::source::{BatchResponse, counter};

/// Lets all other tasks run until they wait for a message, the source or the clock.
async fn run_tasks() {
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn single_gets_and_batches_join_each_others_loads() {
    let cluster = Cluster::start(1).await;
    cluster.source.set_max_keys(100);
    cluster.source.hold_answers(true);
    let keys = numbered(5);
    let group = cluster.group(0);
    let single = |key: &Key| {
        let group = group.clone();
        let key = key.clone();
        tokio::spawn(async move { group.get(key, Origin::Client, default_deadline()).await })
    };
    let before = single(&keys[0]);
    cluster.source.wait_for_loads(1).await;
    let batch = cluster.spawn_get_many(0, &keys, default_deadline());
    cluster.source.wait_for_loads(5).await;
    let after = single(&keys[4]);
    run_tasks().await;
    cluster.source.hold_answers(false);
    assert!(before.await.unwrap().is_ok() && after.await.unwrap().is_ok());
    assert!(batch.await.unwrap().iter().all(Result::is_ok));
    assert_eq!(cluster.source.loads(), 5);
    let stats = group.stats();
    assert_eq!((stats.joined, stats.load_manys, stats.load_many_keys), (2, 1, 4));
}

#[tokio::test(start_paused = true)]
async fn k1_a_purge_during_a_batch_affects_only_its_own_key() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    cluster.source.hold_answers(true);
    let keys = cluster.keys_owned_by(&[0], 5);
    let before = cluster.spawn_get_many(0, &keys, default_deadline());
    cluster.source.wait_for_loads(5).await;
    cluster.source.bump(&keys[2]);
    cluster.remove(1, &keys[2]).await.unwrap();
    let after = cluster.spawn_get_many(0, &keys[2..4], default_deadline());
    cluster.source.wait_for_loads(6).await;
    cluster.source.hold_answers(false);
    let before = before.await.unwrap();
    let after = after.await.unwrap();
    let kept: Vec<bool> = before.iter().map(|result| result.as_ref().unwrap().keep).collect();
    assert_eq!(kept, [true, true, false, true, true]);
    assert_eq!(counter(after[0].as_ref().unwrap()), 1, "a Get after the purge loads the key again");
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().fenced), (6, 1));
    assert_eq!(counter(&cluster.group(0).cached(keys[2].as_bytes(), Origin::Client).unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_outlasts_its_caller_continues_and_is_cached() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    let keys = [cluster.keys_owned_by(&[0], 5), cluster.keys_owned_by(&[1], 5)].concat();
    cluster.get(0, &keys[2]).await.unwrap();
    cluster.source.hold_answers(true);
    let deadline = Instant::now() + Duration::from_millis(20);
    let results = cluster.spawn_get_many(0, &keys, deadline).await.unwrap();
    assert!(Instant::now() <= deadline + Duration::from_millis(2));
    for (at, result) in results.iter().enumerate() {
        assert_eq!(result.is_ok(), at == 2, "{result:?}");
        assert!(at == 2 || *result == Err(GetError::DeadlineExceeded));
    }
    assert_eq!(cluster.group(0).stats().deadline_exceeded, 9);
    let late = [0, 7].map(|at| cluster.spawn_get_many(at / 5, &keys[at..=at], default_deadline()));
    run_tasks().await;
    cluster.source.hold_answers(false);
    for late in late {
        assert!(late.await.unwrap()[0].is_ok(), "a later Get joins the batch in progress");
    }
    eventually(|| (0..2).all(|at| cluster.group(at).sizes().main_entries == 5)).await;
    assert_eq!(cluster.source.loads(), 10);
    assert!(cluster.get_many(0, &keys[..5]).await.iter().all(|r| r.as_ref().unwrap().source == Source::Main));
    let late = cluster.group(0).get_many(&numbered(3), Origin::Client, deadline, usize::MAX).await;
    assert_eq!(late, vec![Err(GetError::DeadlineExceeded.into()); 3], "the deadline is over before the call");
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_waiting_callers_is_not_sent() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(3);
    cluster.source.hold_admission(true);
    let soon = || Instant::now() + Duration::from_millis(10);
    let keys = cluster.keys_owned_by(&[0], 9);
    let group = cluster.group(0);
    let joiner = keys[4].clone();
    let stays = tokio::spawn(async move { group.get(joiner, Origin::Client, default_deadline()).await });
    run_tasks().await;
    let leaves = cluster.spawn_get_many(0, &keys, soon());
    assert!(leaves.await.unwrap().iter().all(Result::is_err));
    eventually(|| cluster.group(0).sizes().flights == 1).await;
    cluster.source.hold_admission(false);
    assert!(stays.await.unwrap().is_ok());
    assert_eq!(cluster.source.loads(), 1, "for the caller that still waits");

    cluster.network.hold(Message::FetchMany, "n1");
    let theirs = cluster.keys_owned_by(&[1], 5);
    assert!(cluster.spawn_get_many(0, &theirs, soon()).await.unwrap().iter().all(Result::is_err));
    eventually(|| cluster.group(0).sizes().flights == 0).await;
    cluster.network.release(Message::FetchMany, "n1");
    run_tasks().await;
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_asks_only_for_keys_with_waiting_callers() {
    let cluster = Cluster::start(1).await;
    cluster.source.set_max_keys(100);
    cluster.source.hold_admission(true);
    let keys = numbered(6);
    let soon = Instant::now() + Duration::from_millis(10);
    let leaves = cluster.spawn_get_many(0, &keys, soon);
    run_tasks().await;
    let stays = cluster.spawn_get_many(0, &keys[1..3], default_deadline());
    assert!(leaves.await.unwrap().iter().all(Result::is_err));
    cluster.source.hold_admission(false);
    assert!(stays.await.unwrap().iter().all(Result::is_ok));
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().load_many_keys), (2, 2));
    assert_eq!(cluster.group(0).sizes().flights, 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_fails_as_a_whole_fails_each_of_its_keys() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    let keys = cluster.keys_owned_by(&[1], 4);
    for (batch_response, message) in [
        (BatchResponse::Failure, "source: it is down"),
        (BatchResponse::Panic, "source: the loader panicked"),
        (BatchResponse::OneTooFew, "source: 3 results for 4 keys"),
        (BatchResponse::OneTooMany, "source: 5 results for 4 keys"),
    ] {
        *cluster.source.batch_response.lock() = batch_response;
        for result in cluster.get_many(0, &keys).await {
            let error = result.unwrap_err();
            assert!(error.to_string().contains(message), "{error}");
        }
        assert_eq!((cluster.group(0).sizes().flights, cluster.group(1).sizes().flights), (0, 0));
    }
    let stats = cluster.group(1).stats();
    assert_eq!((stats.load_failures, stats.load_manys), (16, 4));
    *cluster.source.batch_response.lock() = BatchResponse::Complete;
    assert!(cluster.get_many(0, &keys).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_an_answer_fails_at_its_timeout() {
    let cluster = Cluster::start(1).await;
    cluster.source.set_max_keys(100);
    cluster.source.hold_answers(true);
    let started = Instant::now();
    for result in cluster.get_many(0, &numbered(3)).await {
        let error = result.unwrap_err();
        assert!(error.to_string().contains("source: no answer within 5s"), "{error}");
    }
    assert_eq!(started.elapsed().as_secs(), 5);
    eventually(|| cluster.group(0).sizes().flights == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_loader_without_batches_gets_64_calls_at_a_time() {
    let cluster = Cluster::start(1).await;
    cluster.source.hold_answers(true);
    let keys = numbered(200);
    let many = cluster.spawn_get_many(0, &keys, default_deadline());
    cluster.source.wait_for_loads(64).await;
    run_tasks().await;
    assert_eq!(cluster.source.loads(), 64);
    cluster.source.hold_answers(false);
    assert!(many.await.unwrap().iter().all(Result::is_ok));
    let stats = cluster.group(0).stats();
    assert_eq!((stats.loads, stats.load_manys), (200, 0));
}

#[tokio::test(start_paused = true)]
async fn one_call_of_the_loader_has_at_most_a_mebibyte_of_keys() {
    let cluster = Cluster::start(1).await;
    cluster.source.set_max_keys(usize::MAX);
    let long = |n| Key::new(format!("{n:065000}"), 1 << 20).unwrap();
    let keys: Vec<_> = (0..35).map(long).collect();
    assert!(cluster.get_many(0, &keys).await.iter().all(Result::is_ok));
    assert_eq!(cluster.group(0).stats().load_manys, 3);
}

#[tokio::test(start_paused = true)]
async fn a_batch_continues_for_other_callers_when_its_first_one_cancels() {
    let cluster = Cluster::start(2).await;
    cluster.source.set_max_keys(100);
    cluster.source.hold_answers(true);
    let keys = cluster.keys_owned_by(&[1], 5);
    let leader = cluster.spawn_get_many(0, &keys, default_deadline());
    cluster.source.wait_for_loads(5).await;
    let follower = cluster.spawn_get_many(0, &keys[3..], default_deadline());
    run_tasks().await;
    leader.abort();
    eventually(|| cluster.group(0).stats().abandoned == 5).await;
    cluster.source.hold_answers(false);
    assert!(follower.await.unwrap().iter().all(Result::is_ok));
    assert_eq!((cluster.source.loads(), cluster.group(0).stats().joined), (5, 2));
    assert_all_gets_ended(&cluster.group(0).stats());
}

/// Fails if a whole batch waits for one of its keys that another Get is already loading.
#[tokio::test(start_paused = true)]
async fn without_a_lease_a_slow_key_does_not_delay_its_batch() {
    let cluster = Cluster::just_started(1, &settings());
    cluster.source.set_max_keys(100);
    cluster.source.hold_answers(true);
    let keys = numbered(4);
    let first = cluster.spawn_get(0, &keys[0]);
    cluster.source.wait_for_loads(1).await;
    let many = cluster.spawn_get_many(0, &keys, default_deadline());
    run_tasks().await;
    assert_eq!((cluster.source.loads(), cluster.source.loads_of(&keys[0])), (4, 1));
    cluster.source.hold_answers(false);
    assert!(first.await.unwrap().is_ok() && many.await.unwrap().iter().all(Result::is_ok));
    assert_eq!(
        cluster.source.loads_of(&keys[0]),
        2,
        "the second Get must not get the result of the earlier load"
    );
}
