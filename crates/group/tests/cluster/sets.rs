//! Sets: the owner stores the new value, unless a Remove or another write may be newer.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::poll;
use groupcache_cluster::answer::{Origin, Source as AnswerSource};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::failure::SetError;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::peer::{NoPeers, PurgeTarget};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_store::value::Key;
use tokio::time::{Instant, advance, sleep};

use crate::callers::long_deadline;
use crate::network::{Cluster, GROUP, Message, default_deadline, key, settings};
use crate::source::{Response, Source, counter};

fn value(counter: u64) -> Bytes {
    Bytes::copy_from_slice(&counter.to_le_bytes())
}

/// Paused time advances only when all other tasks wait.
async fn let_other_tasks_run() {
    sleep(Duration::from_millis(10)).await;
}

#[tokio::test(start_paused = true)]
async fn every_node_answers_a_set_value_without_a_load() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.group(2).set(key.clone(), value(7), default_deadline()).await.unwrap();
    for at in 0..3 {
        assert_eq!(counter(&cluster.get(at, &key).await.unwrap()), 7);
    }
    assert_eq!(cluster.source.loads(), 0);
}

/// Catches: a load that is sent after the Set, and replaces or drops its value.
#[tokio::test(start_paused = true)]
async fn a_load_that_was_queued_before_a_set_leaves_its_value() {
    for source_has_key in [true, false] {
        let cluster = Cluster::start(3).await;
        let key = cluster.key_owned_by(&[1]);
        if !source_has_key {
            cluster.source.respond_with(Response::NotFound);
        }
        cluster.source.hold_admission(true);
        let set = async {
            let_other_tasks_run().await;
            cluster.group(2).set(key.clone(), value(7), default_deadline()).await.unwrap();
            let_other_tasks_run().await;
            cluster.source.hold_admission(false);
        };
        let (queued, ()) = tokio::join!(cluster.get(1, &key), set);
        queued.unwrap();
        for at in 0..3 {
            assert_eq!(counter(&cluster.get(at, &key).await.unwrap()), 7);
        }
        assert_eq!(cluster.source.loads(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_load_that_was_queued_before_a_remove_is_cached() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.source.hold_admission(true);
    let remove = async {
        let_other_tasks_run().await;
        cluster.remove(2, &key).await.unwrap();
        cluster.source.hold_admission(false);
    };
    let (queued, ()) = tokio::join!(cluster.get(1, &key), remove);
    assert_eq!(queued.unwrap().source, AnswerSource::Loader);
    assert_eq!(cluster.get(1, &key).await.unwrap().source, AnswerSource::Main);
}

/// Between the rounds another caller may have removed the key, and the value would undo that.
#[tokio::test(start_paused = true)]
async fn a_set_that_needs_a_second_round_only_purges() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.network.make_unreachable("n2");
    cluster.group(0).set(key.clone(), value(7), default_deadline()).await.unwrap();
    assert_eq!(cluster.group(0).stats().removes_barred, 1);
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 0, "the value is loaded from the source");
    assert_eq!(cluster.source.loads(), 1);
}

/// After a host was suspended for an hour, the entries' clock is an hour ahead of the runtime's.
#[tokio::test(start_paused = true)]
async fn after_a_host_suspend_entries_still_live_for_their_ttl() {
    let clock = Clock::new(|| Instant::now() + Duration::from_secs(3600));
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::new(clock.clone())));
    tokio::spawn(heartbeats::renew_forever(groups.clone()));
    let mut settings = settings();
    settings.ttl = Some(Duration::from_secs(60));
    groups.configure(vec![(settings, Loading::ByLoader(Arc::new(Source::default())))]);
    groups.adopt(Arc::new(View::alone("alone").unwrap()));
    while !groups.leases().serves(clock.now()) {
        sleep(Duration::from_millis(10)).await;
    }
    let group = groups.get(GROUP).unwrap();
    let get = || async { group.get(key("k"), Origin::Client, default_deadline()).await.unwrap().source };
    assert_eq!(get().await, AnswerSource::Loader);
    assert_eq!(get().await, AnswerSource::Main);
    sleep(Duration::from_secs(61)).await;
    assert_eq!(get().await, AnswerSource::Loader);
}

/// Fails if a Set reports success although the owner rejected the value.
#[tokio::test(start_paused = true)]
async fn a_set_with_an_older_version_than_the_last_remove_fails() {
    for flush in [false, true] {
        for setter in [0, 1] {
            let cluster = Cluster::start(3).await;
            let key = cluster.key_owned_by(&[1]);
            let group = cluster.group(setter);
            let set = |version| {
                group.set(
                    key.clone(),
                    NewValue { source_version: Some(version), ..value(9).into() },
                    default_deadline(),
                )
            };
            cluster.group(2).remove(vec![key.clone()], Some(7), default_deadline()).await.unwrap();
            assert_eq!(set(1).await, Err(SetError::Outdated { version: 1 }));
            set(7).await.unwrap();
            // The row is deleted and created again, so its versions start at 1.
            if flush {
                cluster.group(2).flush(None, default_deadline()).await.unwrap();
            } else {
                cluster.remove(2, &key).await.unwrap();
            }
            set(1).await.unwrap();
            assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 9);
            assert_eq!(cluster.source.loads(), 0);
        }
    }
}

/// Fails if a Set succeeds although the value does not fit in the cache.
#[tokio::test(start_paused = true)]
async fn a_small_cache_keeps_values_up_to_the_limit_and_rejects_larger_ones() {
    let small = Settings { max_bytes: 4 << 20, ..settings() };
    let cluster = Cluster::with_settings(2, small.clone()).await;
    let key = cluster.key_owned_by(&[1]);
    for bytes in [1, 600_000, small.max_value_bytes] {
        cluster.group(0).set(key.clone(), Bytes::from(vec![7; bytes]), default_deadline()).await.unwrap();
        for at in [0, 1] {
            assert_eq!(cluster.get(at, &key).await.unwrap().entry.value_bytes(), bytes);
        }
    }
    assert_eq!(cluster.source.loads(), 0);
    let smaller = Settings { max_bytes: 1 << 20, ..small };
    cluster.nodes[0].configure(vec![(smaller, cluster.loading())]);
    let refused = cluster.group(0).set(key, Bytes::from(vec![7; 900_000]), default_deadline()).await;
    assert!(matches!(refused, Err(SetError::TooLarge { limit: 400_000..600_000, .. })), "{refused:?}");
}

/// Fails if the cache still reserves memory for one value according to the original limit.
#[tokio::test(start_paused = true)]
async fn a_raised_value_limit_applies_to_the_existing_cache() {
    let low = Settings { max_bytes: 4 << 20, max_value_bytes: 1 << 10, ..settings() };
    let cluster = Cluster::with_settings(1, low.clone()).await;
    let raised = Settings { max_value_bytes: 1 << 20, ..low };
    cluster.nodes[0].configure(vec![(raised, cluster.loading())]);
    let key = key("k");
    cluster.group(0).set(key.clone(), Bytes::from(vec![7; 1 << 20]), default_deadline()).await.unwrap();
    assert_eq!(cluster.get(0, &key).await.unwrap().source, AnswerSource::Main);
}

/// The clock jumps between the calls and their purges, as on a host that is short of CPU time.
#[tokio::test(start_paused = true)]
async fn a_delayed_set_on_a_single_node_is_stored_unless_another_write_came_first() {
    let cluster = Cluster::start(1).await;
    let group = cluster.group(0);
    let keys = [key("kept"), key("removed")];
    let set = |key: &Key| Box::pin(group.set(key.clone(), value(7), long_deadline()));
    let mut sets = pin!(join_all(keys.iter().map(set)));
    assert!(poll!(&mut sets).is_pending());
    group.read_through().unwrap().remove_here(&PurgeTarget::Keys([keys[1].clone()].into()));
    advance(settings().purge_timeout * 2).await;
    assert_eq!(sets.await, [Ok(()), Ok(())]);
    assert_eq!(counter(&cluster.get(0, &keys[0]).await.unwrap()), 7);
    assert_eq!(counter(&cluster.get(0, &keys[1]).await.unwrap()), 0);
}

/// A node runs 1,024 Sets at a time, and each takes up to half a window here.
#[tokio::test(start_paused = true)]
async fn sets_that_wait_behind_others_for_longer_than_a_window_succeed_but_only_invalidate() {
    let cluster = Cluster::start(2).await;
    cluster.network.delay_up_to(Message::Purge, 500);
    let group = cluster.group(0);
    let started = Instant::now();
    let keys = cluster.keys_owned_by(&[1], 6_400);
    let sets = keys.iter().map(|key| group.set(key.clone(), value(7), long_deadline()));
    assert_eq!(join_all(sets).await.into_iter().find(Result::is_err), None);
    assert!(started.elapsed() > settings().purge_timeout);
    assert_eq!(counter(&cluster.get(1, &keys[0]).await.unwrap()), 7);
    assert_eq!(counter(&cluster.get(1, &keys[6_399]).await.unwrap()), 0);
}
