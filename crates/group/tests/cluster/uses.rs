//! Eviction and the predictions see each read of an application, whichever node or near cache answers it.

use bytes::Bytes;
use groupcache_cluster::prediction::MEMORY_FACTORS;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::Place;
use groupcache_store::value::Key;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::callers::assert_all_gets_ended;
use crate::network::{Cluster, default_deadline, key, settings};
use crate::predictions::skewed;

const NODES: usize = 3;
const READS: usize = 6_000;
const VALUE: &[u8] = &[0; 8_000];

async fn start(count: usize, max_keys: u64) -> Cluster {
    Cluster::with_settings(count, Settings { max_keys: Some(max_keys), ..settings() }).await
}

fn trace() -> Vec<Key> {
    let mut random = SmallRng::seed_from_u64(1);
    (0..READS).map(|_| key(&skewed(&mut random, 2_000).to_string())).collect()
}

/// Reads without loading, at all nodes in turn, and writes the key after each miss. Returns the hit ratio.
async fn get_and_set(cluster: &Cluster) -> f64 {
    let mut hits = 0;
    for (number, key) in trace().into_iter().enumerate() {
        let group = cluster.group(number % cluster.nodes.len());
        if group.get_without_loading(key.clone(), default_deadline()).await.unwrap().is_some() {
            hits += 1;
        } else {
            group.set(key, Bytes::from(VALUE), default_deadline()).await.unwrap();
        }
    }
    let stats: Vec<_> = (0..cluster.nodes.len()).map(|at| cluster.group(at).stats()).collect();
    stats.iter().for_each(assert_all_gets_ended);
    assert_eq!(stats.iter().map(|stats| stats.reads).sum::<u64>(), READS as u64);
    assert_eq!(stats.iter().map(|stats| stats.hits).sum::<u64>(), hits);
    hits as f64 / READS as f64
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_hits_as_often_with_get_and_set_at_any_node_as_with_loads_at_the_owners() {
    let loading = start(NODES, 100).await;
    let view = loading.nodes[0].view().unwrap();
    for key in trace() {
        let owner = match view.owner(key.as_bytes()).unwrap() {
            Place::Peer(owner) => {
                loading.members.iter().position(|member| member.name == owner.name).unwrap()
            }
            _ => 0,
        };
        loading.get(owner, &key).await.unwrap();
    }
    let loaded = 1.0 - loading.source.loads() as f64 / READS as f64;
    let written = get_and_set(&start(NODES, 100).await).await;
    println!("{written:.3} with get and set, {loaded:.3} with loads");
    assert!((written - loaded).abs() < 0.02);
}

#[tokio::test(start_paused = true)]
async fn the_gain_of_more_memory_is_predicted_for_get_and_set() {
    let mut real = Vec::new();
    let mut predicted = Vec::new();
    for factor in MEMORY_FACTORS {
        let max_bytes = (f64::from(2 << 20) * factor) as u64;
        let cluster = Cluster::with_settings(1, Settings { max_bytes, ..settings() }).await;
        real.push(get_and_set(&cluster).await);
        if factor == 1.0 {
            predicted.extend(cluster.read_through(0).prediction().total.hit_ratios().unwrap());
        }
    }
    println!("predicted {predicted:.3?}, real {real:.3?}");
    assert!(predicted.iter().zip(real).all(|(predicted, real)| (predicted - real).abs() < 0.03));
}

#[tokio::test(start_paused = true)]
async fn reported_near_hits_keep_an_entry_and_uncounted_calls_do_not() {
    let cluster = start(1, 100).await;
    let group = cluster.group(0);
    let [near, checked] = ["near", "checked"].map(key);
    cluster.get(0, &near).await.unwrap();
    cluster.get(0, &checked).await.unwrap();
    cluster.read_through(0).count_near_hits(50, &[near.to_bytes(), "evicted".into()]);
    let is_cached = async |key: &Key, may_load| {
        cluster
            .read_through(0)
            .get_uncounted(key.clone(), may_load, default_deadline())
            .await
            .unwrap()
            .is_some()
    };
    assert!(is_cached(&checked, false).await && is_cached(&checked, true).await);
    assert_eq!((group.stats().reads, group.stats().hits), (52, 50));

    for number in 0..200 {
        cluster.get(0, &key(&number.to_string())).await.unwrap();
    }
    assert!(is_cached(&near, false).await && !is_cached(&checked, false).await);
}
