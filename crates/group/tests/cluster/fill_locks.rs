//! Fill locks: one caller in the cluster computes a missing value while all others wait for it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{Answer, GetError};
use groupcache_cluster::loader::{LoadError, Loaded};
use groupcache_cluster::peer::{FetchOutcome, FetchRequest};
use groupcache_cluster::replica::{FillLock, Filling};
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_group::group::Group;
use groupcache_key_value::results::{FillError, GetOrLock};
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::callers::{assert_all_gets_ended, long_deadline};
use crate::full_sync::ask;
use crate::network::{Cluster, Message, default_deadline, key};
use crate::replicated::{replicated, replicated_cluster, wait_until_in_sync};
use crate::source::unavailable;

async fn get_or_fill<R>(
    group: &Group,
    key: Key,
    load: impl FnOnce() -> R,
    deadline: Instant,
) -> Result<Answer, GetError>
where
    R: Future<Output = Result<Loaded, LoadError>>,
{
    group.key_value().unwrap().get_or_fill(&key, load, deadline).await
}

impl Cluster {
    async fn fill(
        &self,
        at: usize,
        key: &Key,
        lock: &FillLock,
        value: &'static str,
    ) -> Result<(), FillError> {
        let token = lock.token.clone();
        let outcome = Some(Outcome::Value(value.into()));
        self.key_value(at)
            .fill(Filling { key: key.clone(), token, outcome, ttl: None }, default_deadline())
            .await
    }

    /// Gets a missing key, and returns its fill lock.
    async fn acquire_fill_lock(&self, at: usize, key: &Key) -> FillLock {
        match self.key_value(at).get_or_lock(key, default_deadline()).await.unwrap() {
            GetOrLock::Lock(lock) => lock,
            GetOrLock::Answer(answer) => panic!("{answer:?}"),
        }
    }
}

fn outcome(answer: Result<Answer, GetError>) -> Outcome {
    answer.unwrap().entry.outcome
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_is_filled_once_for_callers_at_all_nodes() {
    let cluster = replicated_cluster(3).await;
    let fills = AtomicUsize::new(0);
    let load = || async {
        fills.fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_millis(300)).await;
        Ok(Loaded::value("computed"))
    };
    for name in ["a", "b", "c"] {
        let get = |n: usize| cluster.group(n % 3);
        let groups: Vec<_> = (0..30).map(get).collect();
        let answers = groups.iter().map(|group| get_or_fill(group, key(name), load, default_deadline()));
        for answer in join_all(answers).await {
            assert_eq!(outcome(answer), Outcome::Value("computed".into()));
        }
    }
    assert_eq!(fills.load(Ordering::SeqCst), 3, "one for each key");
    for at in 0..3 {
        assert_eq!(outcome(cluster.get(at, &key("a")).await), Outcome::Value("computed".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_set_or_remove_during_a_fill_lock_prevails_over_its_fill() {
    let cluster = replicated_cluster(3).await;
    let set = key("set");
    let removed = key("removed");
    let locks = [cluster.acquire_fill_lock(0, &set).await, cluster.acquire_fill_lock(1, &removed).await];
    assert!(cluster.put(2, &set, "later").await);
    cluster.remove(2, &removed).await.unwrap();
    cluster.fill(0, &set, &locks[0], "earlier").await.unwrap();
    cluster.fill(1, &removed, &locks[1], "earlier").await.unwrap();
    for at in 0..3 {
        assert_eq!(outcome(cluster.get(at, &set).await), Outcome::Value("later".into()));
        assert_eq!(outcome(cluster.get(at, &removed).await), Outcome::NotFound);
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_fill_lock_passes_to_the_next_caller() {
    let cluster = replicated_cluster(3).await;
    let other = key("other");
    let key = key("k");
    let started = Instant::now();
    let first = cluster.acquire_fill_lock(0, &key).await;
    let second = cluster.acquire_fill_lock(1, &key).await;
    assert!(started.elapsed() >= first.expires_in);
    assert_eq!(cluster.fill(2, &other, &second, "of another key").await, Err(FillError::Foreign));
    let garbled = FillLock { token: "garbled".into(), ..second.clone() };
    assert_eq!(cluster.fill(2, &key, &garbled, "of no cluster").await, Err(FillError::Foreign));
    cluster.fill(2, &key, &second, "in time").await.unwrap();
    assert_eq!(cluster.fill(2, &key, &second, "twice").await, Err(FillError::Lapsed));
    assert_eq!(outcome(cluster.get(0, &key).await), Outcome::Value("in time".into()));
}

#[tokio::test(start_paused = true)]
async fn a_failed_fill_is_returned_to_its_caller_and_the_next_one_tries_immediately() {
    let cluster = replicated_cluster(3).await;
    let one = cluster.group(0);
    let other = cluster.group(1);
    let down = LoadError::Failed { code: 14, message: "the source is down".into() };
    let fails = get_or_fill(&one, key("k"), || async { Err(down.clone()) }, default_deadline());
    assert_eq!(fails.await, Err(GetError::Load(down.clone())));
    let started = Instant::now();
    let missing = get_or_fill(&other, key("k"), || async { Ok(Loaded::not_found()) }, default_deadline());
    assert_eq!(outcome(missing.await), Outcome::NotFound);
    assert!(started.elapsed() < Duration::from_secs(1));
}

/// Fails if a value that takes longer than the fill lock lasts is never stored, so that every caller computes it.
#[tokio::test(start_paused = true)]
async fn a_late_value_is_stored_unless_the_key_has_changed() {
    for is_changed in [false, true] {
        let cluster = replicated_cluster(3).await;
        let key = key("k");
        let first = cluster.acquire_fill_lock(0, &key).await;
        let second = cluster.acquire_fill_lock(1, &key).await;
        if is_changed {
            cluster.remove(2, &key).await.unwrap();
        }
        let third = cluster.group(2);
        let waits = third.key_value().unwrap().get_or_lock(&key, default_deadline());
        let fill = async {
            sleep(Duration::from_millis(100)).await;
            cluster.fill(0, &key, &first, "late").await.unwrap();
        };
        let (waited, ()) = futures::join!(waits, fill);
        let answer = cluster.get(1, &key).await;
        if is_changed {
            assert!(matches!(waited, Ok(GetOrLock::Lock(_))), "{waited:?}");
            assert_eq!(outcome(answer), Outcome::NotFound);
        } else {
            assert!(matches!(waited, Ok(GetOrLock::Answer(_))), "{waited:?}");
            assert_eq!(outcome(answer), Outcome::Value("late".into()));
            assert_eq!(cluster.fill(1, &key, &second, "second").await, Err(FillError::Lapsed));
        }
    }
}

/// Fails if a second caller computes the value because the first takes longer than the fill lock lasts.
#[tokio::test(start_paused = true)]
async fn a_fill_lock_lasts_as_long_as_its_caller_computes() {
    let cluster = replicated_cluster(3).await;
    let fills = AtomicUsize::new(0);
    let load = || async {
        fills.fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_secs(25)).await;
        Ok(Loaded::value("computed"))
    };
    let key = cluster.key_owned_by(&[0]);
    let groups = [cluster.group(1), cluster.group(2), cluster.group(0)];
    let answers = groups.iter().map(|group| get_or_fill(group, key.clone(), load, long_deadline()));
    for answer in join_all(answers).await {
        assert_eq!(outcome(answer), Outcome::Value("computed".into()));
    }
    assert_eq!(fills.load(Ordering::SeqCst), 1);
}

/// Fails if callers wait for a value that would be discarded, or if that value ends the lock of the next caller.
#[tokio::test(start_paused = true)]
async fn a_remove_or_flush_passes_the_fill_lock_to_a_waiting_caller() {
    for flushes in [false, true] {
        let cluster = replicated_cluster(3).await;
        let key = key("k");
        let group = cluster.group(0);
        let hung = cluster.acquire_fill_lock(0, &key).await;
        let invalidate = async {
            sleep(Duration::from_millis(100)).await;
            if flushes {
                group.flush(None, default_deadline()).await.unwrap();
            } else {
                cluster.remove(2, &key).await.unwrap();
            }
            let invalidated = Instant::now();
            let extended =
                group.key_value().unwrap().extend_fill_lock(&key, &hung.token, default_deadline()).await;
            assert_eq!(extended, Err(FillError::Lapsed));
            invalidated
        };
        let (next, invalidated) = futures::join!(cluster.acquire_fill_lock(1, &key), invalidate);
        assert!(invalidated.elapsed() < Duration::from_millis(200));
        cluster.fill(0, &key, &hung, "outdated").await.unwrap();
        cluster.fill(1, &key, &next, "current").await.unwrap();
        assert_eq!(outcome(cluster.get(2, &key).await), Outcome::Value("current".into()));
    }
}

/// Fails if each waiting caller asks the owner by itself, and uses up its concurrent calls.
#[tokio::test(start_paused = true)]
async fn callers_that_wait_at_one_node_share_their_requests_to_the_owner() {
    let cluster = replicated_cluster(3).await;
    let key = cluster.key_owned_by(&[0]);
    let lock = cluster.acquire_fill_lock(2, &key).await;
    let before = cluster.network.count(Message::KeyValue, "n0");
    let group = cluster.group(1);
    let get = || {
        get_or_fill(
            &group,
            key.clone(),
            || async { panic!("another caller holds the fill lock") },
            default_deadline(),
        )
    };
    let fill = async {
        sleep(Duration::from_secs(2)).await;
        cluster.fill(2, &key, &lock, "computed").await.unwrap();
    };
    let (answers, ()) = futures::join!(join_all((0..500).map(|_| get())), fill);
    for answer in answers {
        assert_eq!(outcome(answer), Outcome::Value("computed".into()));
    }
    let requests = cluster.network.count(Message::KeyValue, "n0") - before;
    assert!(requests < 20, "{requests} requests");
}

/// Fails if a fill lock outlives the call that holds it.
#[tokio::test(start_paused = true)]
async fn the_fill_lock_of_a_cancelled_caller_passes_to_the_next_one() {
    let cluster = replicated_cluster(3).await;
    let key = cluster.key_owned_by(&[0]);
    for at in 0..2 {
        let group = cluster.group(at);
        let key = key.clone();
        let (started, has_started) = tokio::sync::oneshot::channel();
        let fill = tokio::spawn(async move {
            let load = || async {
                started.send(()).unwrap();
                std::future::pending().await
            };
            get_or_fill(&group, key.clone(), load, default_deadline()).await
        });
        has_started.await.unwrap();
        fill.abort();
        assert!(fill.await.unwrap_err().is_cancelled());
    }
    let started = Instant::now();
    cluster.acquire_fill_lock(2, &key).await;
    assert!(started.elapsed() < Duration::from_secs(1));
}

/// Fails if the fill lock is released when the caller's Fill ends instead of when its write completes.
#[tokio::test(start_paused = true)]
async fn a_fill_is_finished_after_its_caller_has_cancelled() {
    let cluster = replicated_cluster(3).await;
    let key = cluster.key_owned_by(&[0]);
    let lock = cluster.acquire_fill_lock(0, &key).await;
    let count = cluster.network.count(Message::KeyValue, "n1");
    cluster.network.hold(Message::KeyValue, "n1");
    let group = cluster.group(0);
    let filling = Filling {
        key: key.clone(),
        token: lock.token,
        outcome: Some(Outcome::Value("stored".into())),
        ttl: None,
    };
    let fill =
        tokio::spawn(async move { group.key_value().unwrap().fill(filling, default_deadline()).await });
    cluster.network.wait_for_messages(Message::KeyValue, "n1", count + 1).await;
    fill.abort();
    assert!(fill.await.unwrap_err().is_cancelled());
    cluster.network.release(Message::KeyValue, "n1");
    let started = Instant::now();
    let answer = cluster.key_value(2).get_or_lock(&key, default_deadline()).await.unwrap();
    assert!(
        matches!(answer, GetOrLock::Answer(answer) if answer.entry.outcome == Outcome::Value("stored".into()))
    );
    assert!(started.elapsed() < Duration::from_secs(1));
}

/// An isolated node may return stale entries to its own callers. Another node would treat them as current.
#[tokio::test(start_paused = true)]
async fn p2_an_isolated_node_returns_no_entries_to_other_nodes() {
    let settings = Settings { on_quorum_loss: QuorumLoss::ServeStale, ..replicated() };
    let cluster = Cluster::with_settings(3, settings).await;
    wait_until_in_sync(&cluster, 0).await;
    wait_until_in_sync(&cluster, 2).await;
    let key = key("removed");
    assert!(cluster.put(0, &key, "old").await);
    cluster.network.isolate("n2");
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    assert_eq!(outcome(cluster.get(2, &key).await), Outcome::Value("old".into()));
    assert_eq!(
        ask(&cluster.nodes[2], "n0", FetchRequest { key, options: Default::default() }).await,
        FetchOutcome::UnknownGroup
    );
}

#[tokio::test(start_paused = true)]
async fn gets_that_may_fill_a_key_are_counted_with_one_result() {
    let cluster = replicated_cluster(3).await;
    let group = cluster.group(0);
    let load = || async { Ok(Loaded::value("computed")) };
    let gets = (0..10).map(|n| get_or_fill(&group, key(&format!("key-{}", n % 2)), load, default_deadline()));
    assert!(join_all(gets).await.into_iter().all(|answer| answer.is_ok()));
    let fails = get_or_fill(&group, key("fails"), || async { Err(unavailable()) }, default_deadline());
    assert_eq!(fails.await, Err(GetError::Load(unavailable())));
    cluster.acquire_fill_lock(0, &key("turn")).await;
    let stats = group.stats();
    assert_all_gets_ended(&stats);
    assert_eq!((stats.gets, stats.loaded, stats.failed, stats.abandoned), (12, 3, 1, 0));
}
