//! What a new TTL or loader means for the entries that are cached already, here or at peers.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use tokio::time::sleep;

use crate::handoff::wait_for_handoff;
use crate::network::{Cluster, default_deadline, key, settings};
use crate::peeks::{four_active_members, keys_that_move, three_active_and_one_joining, with_moved_keys};
use crate::source::{self, Response, counter};

const TTL: Duration = Duration::from_secs(20);

fn set_ttl(cluster: &Cluster, at: usize) {
    cluster.nodes[at].configure(vec![(Settings { ttl: Some(TTL), ..settings() }, cluster.loading())]);
}

#[tokio::test(start_paused = true)]
async fn a_shorter_ttl_applies_to_entries_and_hot_copies_from_their_load_on() {
    for ttl in [None, Some(TTL * 100)] {
        let cluster = Cluster::with_settings(2, Settings { ttl, ..settings() }).await;
        let key = cluster.key_owned_by(&[0]);
        cluster.get(1, &key).await.unwrap();
        cluster.get(1, &key).await.unwrap();
        sleep(TTL / 2).await;
        set_ttl(&cluster, 0);
        set_ttl(&cluster, 1);
        let sources =
            || [0, 1].map(|at| Some(cluster.group(at).cached(key.as_bytes(), Origin::Client)?.source));
        sleep(TTL / 4).await;
        assert_eq!(sources(), [Some(Source::Main), Some(Source::Hot)]);
        sleep(TTL / 4).await;
        assert_eq!(sources(), [None, None]);
    }
}

#[tokio::test(start_paused = true)]
async fn turning_off_negative_caching_drops_its_entries_only() {
    let cluster = Cluster::with_settings(1, Settings { negative_ttl: Some(TTL), ..settings() }).await;
    cluster.get(0, &key("present")).await.unwrap();
    cluster.source.respond_with(Response::NotFound);
    cluster.get(0, &key("absent")).await.unwrap();
    assert_eq!(cluster.group(0).sizes().main_entries, 2);
    cluster.nodes[0].configure(vec![(settings(), cluster.loading())]);
    sleep(TTL / 4).await;
    assert_eq!(cluster.group(0).sizes().main_entries, 1);
    assert!(cluster.group(0).held(b"present").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_handoff_does_not_bring_a_longer_ttl() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let key = keys_that_move(1).remove(0);
    cluster.get(0, &key).await.unwrap();
    set_ttl(&cluster, 3);
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 1).await;
    sleep(TTL).await;
    assert!(cluster.group(3).held(key.as_bytes()).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_peek_does_not_bring_a_value_that_is_older_than_the_ttl() {
    let (cluster, keys) = with_moved_keys(1, 1).await;
    set_ttl(&cluster, 3);
    sleep(TTL).await;
    assert_eq!(cluster.get(3, &keys[0]).await.unwrap().source, Source::Loader);
    assert_eq!(cluster.group(3).stats().peeks, 1);
}

#[tokio::test(start_paused = true)]
async fn a_load_that_was_queued_at_a_replaced_loader_does_not_outlast_the_flush() {
    let cluster = Cluster::start(1).await;
    let key = key("k");
    let replacement = Arc::new(source::Source::default());
    replacement.bump(&key);
    cluster.source.hold_admission(true);
    let replace = async {
        sleep(Duration::from_millis(10)).await;
        cluster.nodes[0].configure(vec![(settings(), Loading::ByLoader(replacement.clone()))]);
        cluster.group(0).flush(None, default_deadline()).await.unwrap();
        cluster.source.hold_admission(false);
    };
    let (queued, ()) = tokio::join!(cluster.get(0, &key), replace);
    assert_eq!(counter(&queued.unwrap()), 0);
    assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 1);
}
