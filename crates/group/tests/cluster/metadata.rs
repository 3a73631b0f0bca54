//! A value keeps its metadata wherever it goes, and the source can shorten its use as a stale value.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, GetFailure, Origin, Source};
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::settings::Settings;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Entry, Key, Outcome};

use crate::handoff::wait_for_handoff;
use crate::network::{Cluster, advance_in_steps, default_deadline, settings};
use crate::partitioned::owned;
use crate::peeks::{four_active_members, keys_that_move, prevent_handoff, three_active_and_one_joining};
use crate::replicated::{replicated, wait_until_in_sync};
use crate::source::Response;
use crate::stale::{MINUTE, fill_all_nodes, get, stale};

pub(crate) fn typed(content_type: &str) -> Metadata {
    let mut metadata = Metadata::default();
    metadata.set_content_type(content_type).unwrap();
    metadata
}

pub(crate) async fn serve(cluster: &Cluster, at: usize, key: &Key) -> Result<Answer, GetFailure> {
    cluster.group(at).get(key, Origin::Client, default_deadline()).await
}

async fn assert_metadata_everywhere(cluster: &Cluster, key: &Key, metadata: &Metadata) {
    // The last rounds are answered by hot copies.
    for at in (0..cluster.nodes.len()).cycle().take(cluster.nodes.len() * 4) {
        let served = serve(cluster, at, key).await.unwrap();
        assert_eq!(served.metadata, *metadata, "at node {at}, from {:?}", served.source);
    }
}

#[tokio::test(start_paused = true)]
async fn metadata_comes_with_loads_fetches_and_hot_copies_and_each_says_whether_it_is_a_hit() {
    let cluster = Cluster::start(3).await;
    *cluster.source.metadata.lock() = typed("application/json");
    let key = cluster.key_owned_by(&[1]);
    let mut seen = Vec::new();
    for at in [0, 2, 1, 0, 0, 0] {
        let served = serve(&cluster, at, &key).await.unwrap();
        assert_eq!(served.metadata.content_type(), Some("application/json"));
        assert_eq!(served.entry.value(), Some(&[0; 8][..]));
        seen.push((served.source, served.is_hit));
    }
    assert_eq!(seen[..3], [(Source::Peer, false), (Source::Peer, true), (Source::Main, true)]);
    assert_eq!(seen[5], (Source::Hot, true));
    assert_eq!(get(&cluster, 0, &key).await, (Source::Hot, 0), "a plain Get sees only the value");
}

#[tokio::test(start_paused = true)]
async fn batches_and_negative_entries_have_metadata() {
    let cluster = Cluster::with_settings(2, Settings { negative_ttl: Some(MINUTE), ..settings() }).await;
    let mut gone = Metadata::default();
    gone.set_http_status(410);
    *cluster.source.metadata.lock() = gone.clone();
    cluster.source.respond_with(Response::NotFound);
    cluster.source.set_max_keys(10);
    let keys = [cluster.keys_owned_by(&[0], 3), cluster.keys_owned_by(&[1], 3)].concat();
    for is_hit in [false, true] {
        let results = cluster.group(0).get_many(&keys, Origin::Client, default_deadline(), usize::MAX).await;
        assert_eq!(results.len(), 6);
        for served in results.into_iter().map(Result::unwrap) {
            assert_eq!(
                (served.entry.outcome, &served.metadata, served.is_hit),
                (Outcome::NotFound, &gone, is_hit)
            );
        }
    }
    assert_eq!(cluster.source.loads(), 6);
}

#[tokio::test(start_paused = true)]
async fn metadata_moves_to_a_new_owner_by_peek_and_by_handoff() {
    for expected in [Source::Peer, Source::Main] {
        let mut cluster = three_active_and_one_joining(settings()).await;
        *cluster.source.metadata.lock() = typed("text/plain");
        let key = keys_that_move(1).remove(0);
        cluster.get(0, &key).await.unwrap();
        if expected == Source::Peer {
            prevent_handoff(&cluster);
        }
        cluster.adopt(4, four_active_members());
        cluster.wait_until_serving().await;
        if expected == Source::Main {
            wait_for_handoff(&cluster, 3, 1).await;
        }
        assert_eq!(serve(&cluster, 3, &key).await.unwrap().source, expected);
        assert_metadata_everywhere(&cluster, &key, &typed("text/plain")).await;
        assert_eq!(cluster.source.loads(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_set_replaces_the_metadata_in_every_kind_of_group() {
    let clusters = [
        Cluster::start(3).await,
        Cluster::key_value_cluster(3, owned(2)).await,
        Cluster::key_value_cluster(3, replicated()).await,
    ];
    for cluster in clusters {
        let key = cluster.key_owned_by(&[1]);
        for (at, metadata) in [(0, typed("text/a")), (1, typed("text/b")), (2, Metadata::NONE)] {
            let group = cluster.group(at);
            let deadline = default_deadline();
            group
                .set(
                    key.clone(),
                    NewValue { metadata: metadata.clone(), ..Bytes::from("v").into() },
                    deadline,
                )
                .await
                .unwrap();
            assert_metadata_everywhere(&cluster, &key, &metadata).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_keeps_the_metadata_of_an_unchanged_value_and_a_restarted_node_copies_it() {
    let mut cluster = Cluster::key_value_cluster(3, replicated()).await;
    let key = cluster.key_owned_by(&[1]);
    let group = cluster.group(0);
    let store =
        |value: &'static str| move |_: Option<&Entry>| (Update::Store(value.into(), Expiry::Keep), ());
    group
        .set(
            key.clone(),
            NewValue { metadata: typed("text/a"), ..Bytes::from("a").into() },
            default_deadline(),
        )
        .await
        .unwrap();
    group.key_value().unwrap().update(&key, None, store("a"), default_deadline()).await.unwrap();
    cluster.replace_process(2, 1, &replicated());
    wait_until_in_sync(&cluster, 2).await;
    assert_metadata_everywhere(&cluster, &key, &typed("text/a")).await;
    group.key_value().unwrap().update(&key, None, store("b"), default_deadline()).await.unwrap();
    assert_metadata_everywhere(&cluster, &key, &Metadata::NONE).await;
}

#[tokio::test(start_paused = true)]
async fn the_source_can_shorten_stale_use_but_not_extend_it() {
    let none = Some(Duration::ZERO);
    let short = Some(MINUTE / 4);
    let long = Some(MINUTE * 9);
    // The limit, the time since the load, and whether the value is still served.
    let cases = [
        (none, MINUTE, false),
        (short, MINUTE, true),
        (short, MINUTE * 3 / 2, false),
        (None, MINUTE * 3 / 2, true),
        (long, MINUTE * 2, false),
    ];
    for (limit, age, is_served) in cases {
        for is_for_errors in [false, true] {
            let cluster = Cluster::with_settings(2, stale(MINUTE, MINUTE)).await;
            let (while_revalidate, if_error) = if is_for_errors { (none, limit) } else { (limit, none) };
            cluster.source.metadata.lock().set_stale_while_revalidate(while_revalidate);
            cluster.source.metadata.lock().set_stale_if_error(if_error);
            let key = cluster.key_owned_by(&[1]);
            fill_all_nodes(&cluster, &key).await;
            advance_in_steps(age).await;
            cluster.source.respond_with(Response::Failure);
            for at in [0, 1] {
                let source = cluster.get(at, &key).await.ok().map(|answer| answer.source);
                assert_eq!(source, is_served.then_some(Source::Stale), "{limit:?} after {age:?} at {at}");
                let on_error = cluster.group(at).stats().stale_on_error;
                assert!(is_for_errors || on_error == 0, "each limit applies to its own use");
            }
            cluster.wait_until_idle().await;
            cluster.source.respond_with(Response::Value);
            if is_for_errors {
                assert_eq!(get(&cluster, 0, &key).await.0, Source::Peer, "a healthy source is waited for");
            }
        }
    }
}
