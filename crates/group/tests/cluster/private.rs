//! An answer that the source means for one caller reaches one caller, and the others do not wait for each other.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{Answer, GetError};
use groupcache_cluster::explanation::NotCached;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::metadata::serve;
use crate::network::{Cluster, advance_in_steps, settings};
use crate::source::{Response, counter};
use crate::stale::{MINUTE, stale};
use crate::zones::assign_zones;

const LOAD_TIME: Duration = Duration::from_millis(100);

/// From now on each load takes [`LOAD_TIME`], and returns a value of its own.
fn hand_out_tokens(cluster: &Cluster, is_private: bool) {
    cluster.source.respond_with(Response::Token);
    cluster.source.metadata.lock().set_private(is_private);
    *cluster.source.delay.lock() = LOAD_TIME;
}

/// Gets the key ten times at once at each of these nodes.
async fn get_together(cluster: &Cluster, nodes: &[usize], key: &Key) -> Vec<Result<Answer, GetError>> {
    join_all(nodes.repeat(10).into_iter().map(|at| cluster.get(at, key))).await
}

/// The number of different values.
fn distinct(results: Vec<Result<Answer, GetError>>) -> usize {
    results.into_iter().map(|result| counter(&result.unwrap())).collect::<HashSet<_>>().len()
}

#[tokio::test(start_paused = true)]
async fn p4_each_caller_loads_its_own_at_the_owner_and_through_other_nodes() {
    let cluster = Cluster::start(3).await;
    hand_out_tokens(&cluster, true);
    let key = cluster.key_owned_by(&[1]);
    let start = Instant::now();
    assert_eq!(distinct(get_together(&cluster, &[0, 1, 2], &key).await), 30);
    // Each node on a Get's way takes at most two rounds, however many Gets wait: four loads through another node.
    assert!(start.elapsed() < LOAD_TIME * 5, "{:?}", start.elapsed());
    assert_eq!(cluster.source.loads(), 30);
    assert_eq!(cluster.group(1).explain(&key).not_cached, Some(NotCached::Private));
}

#[tokio::test(start_paused = true)]
async fn p4_an_answer_that_is_only_not_cached_is_still_loaded_once() {
    let cluster = Cluster::start(3).await;
    hand_out_tokens(&cluster, false);
    *cluster.source.ttl.lock() = Some(Duration::ZERO);
    let key = cluster.key_owned_by(&[1]);
    assert_eq!(distinct(get_together(&cluster, &[0, 1, 2], &key).await), 1);
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn zone_replicas_share_no_private_answer() {
    let mut cluster = Cluster::start(6).await;
    assign_zones(&mut cluster, true).await;
    hand_out_tokens(&cluster, true);
    let key = cluster.key_owned_by(&[1]);
    let start = Instant::now();
    assert_eq!(distinct(get_together(&cluster, &[0, 1, 2, 3, 4, 5], &key).await), 60);
    // Two rounds at each of three nodes.
    assert!(start.elapsed() < LOAD_TIME * 9, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_loads_in_place_of_the_owner_shares_no_private_answer() {
    let cluster = Cluster::start(3).await;
    hand_out_tokens(&cluster, true);
    let key = cluster.key_owned_by(&[1, 0]);
    cluster.network.make_unreachable("n1");
    // In one order, the failover node's own fetch joins the load of a peer. In the other, the peer's fetch joins.
    for nodes in [[2, 0], [0, 2]] {
        let start = Instant::now();
        let first = get_together(&cluster, &nodes[..1], &key);
        let second = async {
            sleep(LOAD_TIME / 2).await;
            get_together(&cluster, &nodes[1..], &key).await
        };
        let (first, second) = tokio::join!(first, second);
        assert_eq!(distinct([first, second].concat()), 20);
        assert!(start.elapsed() < LOAD_TIME * 7, "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn each_place_in_each_batch_gets_its_own() {
    for (is_private, values) in [(true, 24), (false, 4)] {
        let cluster = Cluster::start(2).await;
        hand_out_tokens(&cluster, is_private);
        cluster.source.set_max_keys(10);
        let keys = [cluster.keys_owned_by(&[0], 2), cluster.keys_owned_by(&[1], 2)].concat();
        let twice = [keys.clone(), keys].concat();
        let results = join_all([0, 0, 1].map(|at| cluster.get_many(at, &twice))).await.concat();
        assert_eq!((results.len(), distinct(results), cluster.source.loads()), (24, values, values));
    }
}

#[tokio::test(start_paused = true)]
async fn a_remove_during_the_loads_makes_no_caller_share() {
    let cluster = Cluster::start(3).await;
    hand_out_tokens(&cluster, true);
    let key = cluster.key_owned_by(&[1]);
    let after_remove = async {
        cluster.source.wait_for_loads(1).await;
        cluster.remove(2, &key).await.unwrap();
        get_together(&cluster, &[0, 1], &key).await
    };
    let (before, after) = tokio::join!(get_together(&cluster, &[0, 1], &key), after_remove);
    assert_eq!(distinct([before, after].concat()), 40);
}

#[tokio::test(start_paused = true)]
async fn a_refresh_or_an_audit_keeps_no_private_answer_and_drops_the_old_value() {
    let audited = Settings { ttl: Some(MINUTE), ..settings() };
    for (settings, audit_percent) in [(stale(MINUTE, MINUTE), 0), (audited, 100)] {
        let cluster = Cluster::with_settings(1, settings).await;
        cluster.change_settings(0, |settings| settings.audit_percent = audit_percent);
        let key = cluster.key_owned_by(&[0]);
        cluster.get(0, &key).await.unwrap();
        hand_out_tokens(&cluster, true);
        while cluster.source.loads() == 1 {
            advance_in_steps(Duration::from_secs(1)).await;
            assert_eq!(counter(&cluster.get(0, &key).await.unwrap()), 0, "the load is in the background");
            sleep(LOAD_TIME * 2).await;
        }
        assert_eq!(cluster.group(0).explain(&key).copy, None);
        assert_eq!(distinct(get_together(&cluster, &[0], &key).await), 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_private_redirect_reaches_one_caller() {
    for (is_private, loads) in [(true, 10), (false, 1)] {
        let cluster = Cluster::start(2).await;
        hand_out_tokens(&cluster, is_private);
        cluster.source.respond_with(Response::Moved);
        let key = cluster.key_owned_by(&[1]);
        for result in join_all([0, 1].repeat(5).into_iter().map(|at| serve(&cluster, at, &key))).await {
            assert_eq!(result.unwrap_err().status.is_private, is_private);
        }
        assert_eq!(cluster.source.loads(), loads);
    }
}
