//! A Get without loading answers from this node's caches or the owner's, and never reaches the source.

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::settings::Settings;
use groupcache_store::value::{Key, Outcome};

use crate::metadata::typed;
use crate::network::{Cluster, Message, advance_in_steps, default_deadline, settings};
use crate::partitioned::owned;
use crate::source::Response;
use crate::stale::{MINUTE, fill_all_nodes, stale};

async fn look(cluster: &Cluster, at: usize, key: &Key) -> Option<Answer> {
    cluster.group(at).get_without_loading(key.clone(), default_deadline()).await.unwrap()
}

async fn sources(cluster: &Cluster, key: &Key) -> [Option<Source>; 2] {
    [look(cluster, 0, key).await, look(cluster, 1, key).await].map(|served| Some(served?.source))
}

#[tokio::test(start_paused = true)]
async fn it_finds_values_and_negative_entries_here_and_at_the_owner_until_they_are_removed() {
    for response in [Response::Value, Response::NotFound] {
        let cluster = Cluster::with_settings(2, Settings { negative_ttl: Some(MINUTE), ..settings() }).await;
        cluster.source.respond_with(response);
        *cluster.source.metadata.lock() = typed("text/plain");
        let key = cluster.key_owned_by(&[1]);
        assert_eq!(sources(&cluster, &key).await, [None, None]);
        let loaded = cluster.get(1, &key).await.unwrap().entry.outcome;
        assert_eq!(sources(&cluster, &key).await, [Some(Source::Peer), Some(Source::Main)]);
        let served = look(&cluster, 0, &key).await.unwrap();
        assert_eq!(
            (served.entry.outcome, served.metadata, served.is_hit),
            (loaded, typed("text/plain"), true)
        );
        cluster.remove(0, &key).await.unwrap();
        assert_eq!(sources(&cluster, &key).await, [None, None]);
        assert_eq!((cluster.source.loads(), cluster.network.count(Message::Fetch, "n1")), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn it_starts_no_refresh_and_returns_no_stale_value() {
    let settings = Settings { early_refresh_percent: 50, ..stale(MINUTE, MINUTE) };
    let cluster = Cluster::with_settings(2, settings).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE * 2 / 3).await;
    assert_eq!(sources(&cluster, &key).await, [Some(Source::Hot), Some(Source::Main)]);
    advance_in_steps(MINUTE / 2).await;
    assert_eq!(sources(&cluster, &key).await, [None, None]);
    cluster.wait_until_idle().await;
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn it_asks_the_second_owner_if_the_owner_does_not_answer() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2, 1]);
    cluster.network.block(Message::Fetch, "n2");
    cluster.network.hold(Message::Peek, "n2");
    assert_eq!(look(&cluster, 0, &key).await, None);
    cluster.get(1, &key).await.unwrap();
    assert_eq!(look(&cluster, 0, &key).await.unwrap().source, Source::Peer);
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn in_a_key_value_group_it_is_an_ordinary_get() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[1]);
    assert_eq!(look(&cluster, 0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
    assert!(cluster.put(2, &key, "v").await);
    assert_eq!(look(&cluster, 0, &key).await.unwrap().entry.outcome, Outcome::Value("v".into()));
}
