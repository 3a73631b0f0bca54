//! Many concurrent Sets: every value is stored, although all keys share the bounded record of purges.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;

use crate::callers::long_deadline;
use crate::network::{Cluster, Message, key, settings};
use crate::source::{Response, counter};

/// More purges than are kept on record.
const PURGES: usize = 40_000;

/// The number of Sets in [`every_set_is_stored`], unless `GROUPCACHE_SETS` overrides it.
const SETS: usize = 20_000;

/// As many keys as one round sets. Afterwards the group is emptied.
const ROUND: usize = 100_000;

/// Sets that run at the same time: as many as a node coordinates.
const CONCURRENCY: usize = 1_000;

/// Windows that stay open for the entire test, so that all purges must be recorded.
fn settings_with_long_windows() -> Settings {
    Settings { purge_timeout: Duration::from_secs(60), ..settings() }
}

fn purge_others(cluster: &Cluster, at: usize) {
    let keys: Vec<Key> = (0..PURGES).map(|n| key(&format!("other-{n}"))).collect();
    for keys in keys.chunks(1_000) {
        let what = PurgeTarget::Keys(keys.into());
        cluster.read_through(at).purge(&what, Duration::from_secs(60), None, false);
    }
}

/// Fails if an acknowledged Set is not stored because many other keys were purged at its owner meanwhile.
#[tokio::test(start_paused = true)]
async fn purges_of_other_keys_do_not_affect_a_set() {
    let cluster = Cluster::with_settings(3, settings_with_long_windows()).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.network.hold(Message::Store, "n1");
    let group = cluster.group(0);
    let set = key.clone();
    let value = 7u64.to_le_bytes().to_vec();
    let set = tokio::spawn(async move { group.set(set, Bytes::from(value), long_deadline()).await });
    cluster.network.wait_for_messages(Message::Store, "n1", 1).await;
    purge_others(&cluster, 1);
    cluster.network.release(Message::Store, "n1");
    set.await.unwrap().unwrap();
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 7);
    assert_eq!(cluster.source.loads(), 0);
}

/// Ten million Sets on one node, and as many on three, which takes minutes:
/// `GROUPCACHE_SETS=10000000 cargo test --release -p groupcache-group --test cluster every_set -- --nocapture`
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_set_is_stored() {
    let sets = std::env::var("GROUPCACHE_SETS").map_or(SETS, |sets| sets.parse().unwrap());
    for nodes in [1, 3] {
        let roomy = Settings { max_bytes: 256 << 20, ..settings_with_long_windows() };
        let cluster = Cluster::with_settings(nodes, roomy).await;
        cluster.source.respond_with(Response::NotFound);
        for at in 0..nodes {
            purge_others(&cluster, at);
        }
        let mut missing = 0;
        for round in 0..sets.div_ceil(ROUND) {
            let in_round = ROUND.min(sets - round * ROUND);
            missing += set_and_count_missing(&cluster, round, in_round).await;
            cluster.group(0).flush(None, long_deadline()).await.unwrap();
        }
        println!("{nodes} nodes: {sets} Sets, {missing} acknowledged values missing");
        assert_eq!(missing, 0);
    }
}

/// Sets that many keys as fast as possible, and returns how many of them no node holds afterwards.
async fn set_and_count_missing(cluster: &Cluster, round: usize, keys: usize) -> usize {
    let nodes = cluster.nodes.len();
    let name = move |n: usize| key(&format!("round-{round}-key-{n}"));
    let caller = |first: usize| {
        let group = cluster.group(first % nodes);
        tokio::spawn(async move {
            for n in (first..keys).step_by(CONCURRENCY) {
                group.set(name(n), Bytes::from("value"), long_deadline()).await.unwrap();
            }
        })
    };
    for caller in join_all((0..CONCURRENCY).map(caller)).await {
        caller.unwrap();
    }
    let is_held =
        |key: &Key| (0..nodes).any(|at| cluster.group(at).cached(key.as_bytes(), Origin::Peer).is_some());
    (0..keys).filter(|n| !is_held(&name(*n))).count()
}
