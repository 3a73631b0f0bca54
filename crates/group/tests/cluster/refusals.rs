//! An answer about the key is not a failure of the source: it ends the old value, and reaches the callers.

use std::time::Duration;

use groupcache_cluster::answer::{GetFailure, Origin, Source};
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;

use crate::metadata::serve;
use crate::network::{Cluster, advance_in_steps, default_deadline, settings};
use crate::peeks::{four_active_members, keys_that_move, prevent_handoff, three_active_and_one_joining};
use crate::source::{Response, moved, unavailable};
use crate::stale::{MINUTE, fill_all_nodes, get, stale};

/// Checks that not even a failure of the source brings the old value back.
async fn assert_value_is_gone(cluster: &Cluster, key: &Key) {
    cluster.source.respond_with(Response::Failure);
    for at in 0..cluster.nodes.len() {
        assert_eq!(serve(cluster, at, key).await, Err(unavailable().into()), "at node {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn it_is_not_replaced_by_a_stale_value_and_drops_the_copies_of_owner_and_caller() {
    let cluster = Cluster::with_settings(2, stale(Duration::ZERO, MINUTE * 10)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Failure);
    assert_eq!(get(&cluster, 0, &key).await, (Source::Stale, 0));
    cluster.source.respond_with(Response::Moved);
    assert_eq!(serve(&cluster, 0, &key).await, Err(moved().into()));
    assert_value_is_gone(&cluster, &key).await;
}

#[tokio::test(start_paused = true)]
async fn it_drops_the_stale_value_when_a_background_refresh_gets_it() {
    let cluster = Cluster::with_settings(2, stale(MINUTE * 10, MINUTE * 10)).await;
    let key = cluster.key_owned_by(&[1]);
    fill_all_nodes(&cluster, &key).await;
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Moved);
    for at in [1, 0] {
        assert_eq!(get(&cluster, at, &key).await.0, Source::Stale);
        cluster.wait_until_idle().await;
        assert_eq!(cluster.group(at).stats().refresh_failures, 0);
    }
    assert_value_is_gone(&cluster, &key).await;
}

#[tokio::test(start_paused = true)]
async fn it_drops_a_fresh_value_when_an_early_refresh_gets_it() {
    let early = Settings { ttl: Some(MINUTE), early_refresh_percent: 50, ..settings() };
    let cluster = Cluster::with_settings(1, early).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.get(0, &key).await.unwrap();
    advance_in_steps(MINUTE * 2 / 3).await;
    cluster.source.respond_with(Response::Moved);
    assert_eq!(get(&cluster, 0, &key).await.0, Source::Main);
    cluster.wait_until_idle().await;
    assert_value_is_gone(&cluster, &key).await;
}

#[tokio::test(start_paused = true)]
async fn it_applies_to_one_key_of_a_batch_and_to_a_node_that_loads_in_place_of_the_owner() {
    let cluster = Cluster::with_settings(3, stale(Duration::ZERO, MINUTE * 10)).await;
    cluster.source.set_max_keys(10);
    let keys = cluster.keys_owned_by(&[1, 0], 2);
    for _ in 0..3 {
        cluster.get_many(0, &keys).await;
    }
    advance_in_steps(MINUTE).await;
    cluster.source.respond_with(Response::Failure);
    cluster.source.key_responses.lock().insert(keys[0].clone(), Response::Moved);
    for at in [2, 0] {
        let results = cluster.group(at).get_many(&keys, Origin::Client, default_deadline(), usize::MAX).await;
        let sources: Vec<_> = results.into_iter().map(|result| result.map(|served| served.source)).collect();
        assert_eq!(sources, [Err(GetFailure::from(moved())), Ok(Source::Stale)], "at node {at}");
        cluster.network.make_unreachable("n1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_previous_owner_does_not_bring_the_value_back() {
    let early = Settings { ttl: Some(MINUTE), early_refresh_percent: 50, ..settings() };
    let mut cluster = three_active_and_one_joining(early).await;
    let key = keys_that_move(1).remove(0);
    prevent_handoff(&cluster);
    cluster.get(0, &key).await.unwrap();
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    assert_eq!(get(&cluster, 3, &key).await.0, Source::Peer);
    advance_in_steps(MINUTE * 2 / 3).await;
    cluster.source.respond_with(Response::Moved);
    assert_eq!(get(&cluster, 3, &key).await.0, Source::Main);
    cluster.wait_until_idle().await;
    assert_eq!(serve(&cluster, 3, &key).await, Err(moved().into()));
}
