//! Revalidation: "not modified" renews a value, but never one that was purged. The source's validators miss every
//! change of a counter, so a wrong revalidation shows as an old value.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::answer::Source;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_store::value::Key;

use crate::callers::long_deadline;
use crate::metadata::serve;
use crate::network::{Cluster, advance_in_steps, default_deadline, settings};
use crate::source::{self, Response, counter};
use crate::stale::{MINUTE, get, stale};

fn expiring() -> Settings {
    Settings { ttl: Some(MINUTE), ..settings() }
}

/// Three nodes. The last one has cached the returned key, whose counter has changed from 0 to 1 since.
async fn with_cached_value(settings: Settings) -> (Cluster, Key) {
    let cluster = Cluster::with_settings(3, settings).await;
    cluster.source.metadata.lock().set_etag("\"1\"").unwrap();
    let key = cluster.key_owned_by(&[2]);
    assert_eq!(get(&cluster, 2, &key).await, (Source::Loader, 0));
    cluster.source.bump(&key);
    (cluster, key)
}

fn conditional_loads(cluster: &Cluster) -> usize {
    cluster.source.conditional_loads.load(Ordering::SeqCst)
}

#[tokio::test(start_paused = true)]
async fn not_modified_renews_the_value_with_a_new_ttl_and_new_metadata() {
    let (cluster, key) = with_cached_value(expiring()).await;
    advance_in_steps(MINUTE).await;
    *cluster.source.ttl.lock() = Some(MINUTE / 2);
    cluster.source.metadata.lock().set_content_type("text/plain").unwrap();
    assert_eq!(get(&cluster, 0, &key).await, (Source::Peer, 0));
    assert_eq!(get(&cluster, 2, &key).await, (Source::Main, 0));
    assert_eq!(serve(&cluster, 2, &key).await.unwrap().metadata.content_type(), Some("text/plain"));
    advance_in_steps(MINUTE / 2).await;
    cluster.source.metadata.lock().set_etag("\"2\"").unwrap();
    assert_eq!(get(&cluster, 2, &key).await, (Source::Loader, 1));
    assert_eq!((cluster.source.loads(), conditional_loads(&cluster)), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn an_early_refresh_is_conditional() {
    let (cluster, key) = with_cached_value(Settings { early_refresh_percent: 50, ..expiring() }).await;
    for round in 1..=2 {
        advance_in_steps(MINUTE * 2 / 3).await;
        assert_eq!(get(&cluster, 2, &key).await, (Source::Main, 0));
        cluster.wait_until_idle().await;
        assert_eq!(conditional_loads(&cluster), round);
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_value_is_never_served_and_is_revalidated_for_an_hour() {
    let (cluster, key) = with_cached_value(expiring()).await;
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(2, &key).await.is_err());
    cluster.source.respond_with(Response::Value);
    assert_eq!(get(&cluster, 2, &key).await, (Source::Loader, 0), "a failure does not drop the value");
    advance_in_steps(MINUTE * 61).await;
    assert_eq!(get(&cluster, 2, &key).await, (Source::Loader, 1));
}

#[tokio::test(start_paused = true)]
async fn a_value_with_a_ttl_of_zero_is_revalidated_each_time_and_never_stale() {
    let cluster = Cluster::with_settings(2, stale(MINUTE, MINUTE)).await;
    cluster.source.metadata.lock().set_etag("\"1\"").unwrap();
    *cluster.source.ttl.lock() = Some(Duration::ZERO);
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..4 {
        assert_eq!(get(&cluster, 0, &key).await, (Source::Peer, 0));
    }
    assert_eq!((cluster.source.loads(), conditional_loads(&cluster)), (4, 3));
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(0, &key).await.is_err());
}

#[derive(Clone, Copy, Debug)]
enum Write {
    Remove,
    Flush,
    Set,
}

impl Write {
    async fn apply(self, cluster: &Cluster, key: &Key) {
        let group = cluster.group(0);
        let value = bytes::Bytes::from(1u64.to_le_bytes().to_vec());
        match self {
            Write::Remove => cluster.remove(0, key).await.unwrap(),
            Write::Flush => group.flush(None, default_deadline()).await.unwrap(),
            Write::Set => group.set(key.clone(), value, default_deadline()).await.unwrap(),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn p1_not_modified_does_not_revive_a_value_that_was_purged_while_it_was_in_flight() {
    for write in [Write::Remove, Write::Flush, Write::Set] {
        let (cluster, key) = with_cached_value(expiring()).await;
        advance_in_steps(MINUTE).await;
        cluster.source.hold_answers(true);
        let early = cluster.spawn_get(2, &key);
        cluster.source.wait_for_loads(2).await;
        write.apply(&cluster, &key).await;
        cluster.source.hold_answers(false);
        assert_eq!((counter(&early.await.unwrap().unwrap()), conditional_loads(&cluster)), (0, 1));
        for at in 0..3 {
            assert_eq!(get(&cluster, at, &key).await.1, 1, "{write:?} at node {at}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn p1_a_load_that_was_queued_during_a_purge_is_unconditional() {
    for write in [Write::Remove, Write::Flush, Write::Set] {
        let (cluster, key) = with_cached_value(expiring()).await;
        advance_in_steps(MINUTE).await;
        cluster.source.hold_admission(true);
        let queued = cluster.spawn_get(2, &key);
        advance_in_steps(Duration::from_millis(10)).await;
        write.apply(&cluster, &key).await;
        cluster.source.hold_admission(false);
        assert_eq!(counter(&queued.await.unwrap().unwrap()), 1, "{write:?}");
        assert_eq!((get(&cluster, 2, &key).await.1, conditional_loads(&cluster)), (1, 0), "{write:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn p2_a_node_that_has_lost_its_lease_revalidates_nothing_from_before() {
    for on_quorum_loss in [settings().on_quorum_loss, QuorumLoss::ServeStale] {
        for is_in_flight in [false, true] {
            let settings = Settings { on_quorum_loss, load_timeout: MINUTE, ..expiring() };
            let (cluster, key) = with_cached_value(settings).await;
            advance_in_steps(MINUTE).await;
            cluster.source.hold_answers(is_in_flight);
            if is_in_flight {
                drop(cluster.spawn_get(2, &key));
                cluster.source.wait_for_loads(2).await;
            }
            cluster.network.isolate("n2");
            cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
            tokio::time::sleep(DEFAULT_BOUND).await;
            if !is_in_flight {
                assert_eq!(get(&cluster, 2, &key).await.1, 1, "{on_quorum_loss:?}");
            }
            cluster.network.rejoin("n2");
            cluster.wait_until_serving().await;
            cluster.source.hold_answers(false);
            cluster.wait_until_idle().await;
            assert_eq!(get(&cluster, 2, &key).await.1, 1, "{on_quorum_loss:?}, {is_in_flight}");
            assert_eq!(conditional_loads(&cluster), usize::from(is_in_flight));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn validators_are_not_sent_to_another_loader() {
    let (cluster, key) = with_cached_value(expiring()).await;
    let other = Arc::new(source::Source::default());
    *other.metadata.lock() = cluster.source.metadata.lock().clone();
    other.bump(&key);
    cluster.nodes[2].configure(vec![(expiring(), Loading::ByLoader(other.clone()))]);
    for conditional_loads in [0, 1] {
        advance_in_steps(MINUTE).await;
        assert_eq!(get(&cluster, 2, &key).await, (Source::Loader, 1));
        assert_eq!(other.conditional_loads.load(Ordering::SeqCst), conditional_loads);
    }
}
