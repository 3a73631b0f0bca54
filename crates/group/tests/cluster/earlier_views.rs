//! The age that a node allows a getter's view never reaches back to before a Remove (V1, V2).

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::caller::{Attempts, GetterCall};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::callers::long_deadline;
use crate::direct;
use crate::network::{Cluster, default_deadline, key, settings};
use crate::random::{random_below, seed_random};

const SECOND: Duration = Duration::from_secs(1);

async fn start(nodes: usize, settings: Settings) -> Cluster {
    let cluster = Cluster::just_started(nodes, &settings);
    for node in &cluster.nodes {
        node.configure(vec![(settings.clone(), Loading::by_callers(Arc::default()))]);
    }
    cluster.wait_until_serving().await;
    cluster
}

/// The earliest read that this node allows a getter of the key. The getter declines.
async fn earliest_read(cluster: &Cluster, at: usize, key: &Key) -> Instant {
    let group = cluster.group(at);
    let attempts = Attempts::default();
    let getter = attempts.getter(GetterCall::only(group.settings().name.clone()));
    let offer = group.caller_loader().unwrap().offer(&getter, vec![key.clone()]);
    let decline = async {
        let mut request =
            poll_fn(|cx| attempts.take_events(cx).requests.pop().map_or(Poll::Pending, Poll::Ready)).await;
        drop(offer);
        let (id, wanted) = request.attempts.remove(0);
        attempts.decline(id);
        wanted.earliest_read.unwrap()
    };
    let (_, earliest) = tokio::join!(group.get(key.clone(), Origin::Peer, default_deadline()), decline);
    earliest
}

/// Rounded to whole seconds.
async fn allowed_seconds(cluster: &Cluster, at: usize, key: &Key) -> u64 {
    (earliest_read(cluster, at, key).await.elapsed() + SECOND / 2).as_secs()
}

fn prefix(text: &'static str) -> Selector {
    Selector::new(Vec::new(), vec![Bytes::from(text)]).unwrap()
}

fn tag(name: &str) -> Selector {
    Selector::new(vec![name.to_owned()], Vec::new()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_allowed_age_ends_at_the_last_invalidation_that_may_cover_the_key() {
    let cluster = start(3, settings()).await;
    let user = key("users/1");
    sleep(SECOND * 10).await;
    assert_eq!(allowed_seconds(&cluster, 1, &user).await, 10, "since the first lease");
    cluster.remove(0, &key("users/2")).await.unwrap();
    cluster.remove_matching(0, prefix("orders/")).await;
    assert_eq!(allowed_seconds(&cluster, 1, &user).await, 10);

    cluster.remove(0, &user).await.unwrap();
    sleep(SECOND * 4).await;
    assert_eq!(allowed_seconds(&cluster, 1, &user).await, 4);
    for selector in [prefix("users/"), tag("any")] {
        cluster.remove_matching(0, selector).await;
        sleep(SECOND * 3).await;
        assert_eq!(allowed_seconds(&cluster, 1, &user).await, 3);
    }
    cluster.group(0).flush(None, long_deadline()).await.unwrap();
    sleep(SECOND * 2).await;
    assert_eq!(allowed_seconds(&cluster, 1, &user).await, 2);
    sleep(SECOND * 100).await;
    assert_eq!(allowed_seconds(&cluster, 1, &user).await, 60, "the limit");
}

#[tokio::test(start_paused = true)]
async fn the_allowed_age_begins_after_the_source_lag_and_is_at_most_the_ttl() {
    let cluster = start(1, Settings { source_lag: SECOND * 5, ttl: Some(SECOND * 20), ..settings() }).await;
    let user = key("users/1");
    sleep(SECOND * 100).await;
    assert_eq!(allowed_seconds(&cluster, 0, &user).await, 20);
    cluster.remove(0, &user).await.unwrap();
    sleep(SECOND * 7).await;
    assert_eq!(allowed_seconds(&cluster, 0, &user).await, 2);
    cluster.remove_matching(0, prefix("users/")).await;
    sleep(SECOND * 8).await;
    assert_eq!(allowed_seconds(&cluster, 0, &user).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_remove_still_counts_when_later_ones_have_displaced_its_record() {
    let cluster = start(1, settings()).await;
    let user = key("users/1");
    sleep(SECOND * 30).await;
    let removed = Instant::now();
    cluster.remove(0, &user).await.unwrap();
    // Each batch begins when the earlier windows have closed, so no stripe inherits one.
    for batch in 0..8 {
        sleep(SECOND * 2).await;
        let keys = (0..8_000).map(|n| key(&format!("other/{batch}/{n}"))).collect();
        cluster.group(0).remove(keys, None, long_deadline()).await.unwrap();
    }
    assert!(earliest_read(&cluster, 0, &user).await >= removed);
}

#[tokio::test(start_paused = true)]
async fn no_node_allows_a_view_from_before_a_remove_that_has_skipped_it() {
    for seed in 0..6 {
        seed_random(seed);
        let cluster = start(5, settings()).await;
        direct::enable(&cluster).await;
        let user = cluster.key_owned_by(&[1, 2]);
        let mut longest = Duration::ZERO;
        for _ in 0..6 {
            let isolated = (random_below(2) == 0).then(|| format!("n{}", 1 + random_below(4)));
            if let Some(node) = &isolated {
                cluster.network.isolate(node);
            }
            sleep(Duration::from_millis(random_below(4_000))).await;
            let changed = Instant::now();
            cluster.group(0).remove(vec![user.clone()], None, long_deadline()).await.unwrap();
            for step in 0..8 {
                if let Some(node) = isolated.as_ref().filter(|_| step == 2) {
                    cluster.network.rejoin(node);
                }
                for at in 0..5 {
                    let earliest = earliest_read(&cluster, at, &user).await;
                    assert!(earliest >= changed, "seed {seed}: node {at} in step {step}");
                    longest = longest.max(earliest.elapsed());
                }
                sleep(Duration::from_millis(random_below(3_000))).await;
            }
        }
        assert!(longest > SECOND * 2, "seed {seed}: {longest:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_direct_remove_still_counts_at_other_nodes_after_their_restriction_has_ended() {
    let cluster = start(5, settings()).await;
    direct::enable(&cluster).await;
    let user = cluster.key_owned_by(&[1, 2]);
    sleep(SECOND * 20).await;
    let changed = Instant::now();
    assert_eq!(direct::change(&cluster, 1, &user).await, 1, "only the other replica is purged");
    let _tracked = cluster.nodes[4].track();
    sleep(SECOND * 20).await;
    let earliest = earliest_read(&cluster, 4, &user).await;
    assert!(earliest >= changed && earliest.elapsed() > SECOND, "{:?}", earliest.elapsed());
}
