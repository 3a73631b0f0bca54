//! Ring changes cause few extra loads, because new owners receive the entries of the previous ones.

use groupcache_ring::{Member, State};
use groupcache_store::value::Key;
use std::time::Duration;

use crate::network::{Cluster, key, member, settings};
use crate::peeks::{four_active_members, three_active_and_one_joining};

const KEYS: usize = 2_000;

/// The maximum number of additional loads for a change: one key in twenty.
const MAX_ADDED: usize = KEYS / 20;

/// How long a pod still answers after it was told to stop.
const DRAIN: Duration = Duration::from_secs(35);

fn keys(prefix: &str, count: usize) -> Vec<Key> {
    (0..count).map(|n| key(&format!("{prefix}-{n}"))).collect()
}

/// Gets the keys at these nodes in turn. Returns the number of loads that this took.
async fn get_all(cluster: &Cluster, keys: &[Key], nodes: &[usize]) -> usize {
    let before = cluster.source.loads();
    for (index, key) in keys.iter().enumerate() {
        cluster.get(nodes[index % nodes.len()], key).await.unwrap();
    }
    cluster.source.loads() - before
}

#[tokio::test(start_paused = true)]
async fn scaling_up_and_down_adds_at_most_a_few_percent_to_the_loads() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let early = keys("early", KEYS);
    let late = keys("late", KEYS);
    assert_eq!(get_all(&cluster, &early, &[0, 1, 2]).await, KEYS);
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    let added = get_all(&cluster, &early, &[3, 2, 1, 0]).await;
    println!("three to four nodes: {added} loads added");
    assert!(added <= MAX_ADDED);

    assert_eq!(get_all(&cluster, &late, &[0, 1, 2, 3]).await, KEYS);
    let drain_last = |at| member(at, if at == 3 { State::Draining } else { State::Active });
    cluster.adopt(5, (0..4).map(drain_last).collect());
    cluster.wait_until_serving().await;
    tokio::time::sleep(DRAIN).await;
    cluster.adopt(6, four_active_members()[..3].to_vec());
    cluster.wait_until_serving().await;
    let added = get_all(&cluster, &late, &[1, 2, 0]).await + get_all(&cluster, &early, &[1, 2, 0]).await;
    println!("four to three nodes: {added} loads added");
    assert!(added <= MAX_ADDED);
}

#[tokio::test(start_paused = true)]
async fn draining_a_node_adds_at_most_a_few_percent_to_the_loads() {
    let mut cluster = Cluster::start(4).await;
    let keys = keys("key", KEYS);
    assert_eq!(get_all(&cluster, &keys, &[0, 1, 2, 3]).await, KEYS);
    let drain_last = |at| member(at, if at == 3 { State::Draining } else { State::Active });
    cluster.adopt(2, (0..4).map(drain_last).collect());
    cluster.wait_until_serving().await;
    let added = get_all(&cluster, &keys, &[2, 0, 1]).await;
    println!("one of four drains: {added} loads added");
    assert!(added <= MAX_ADDED);
}

/// Replaces three processes one after the other by new ones without entries.
#[tokio::test(start_paused = true)]
async fn a_rolling_replacement_adds_at_most_a_few_percent_to_the_loads() {
    let mut cluster = Cluster::start(3).await;
    let keys = keys("key", KEYS);
    assert_eq!(get_all(&cluster, &keys, &[0, 1, 2]).await, KEYS);
    let before = cluster.source.loads();
    let mut sequence = 1;
    for leaving in 0..3 {
        let with = |state: Option<State>| -> Vec<Member> {
            let of = |at| if at == leaving { state } else { Some(State::Active) };
            (0..3).filter_map(|at| of(at).map(|state| member(at, state))).collect()
        };
        sequence += 4;
        cluster.adopt(sequence, with(Some(State::Draining)));
        cluster.wait_until_serving().await;
        tokio::time::sleep(DRAIN).await;
        cluster.adopt(sequence + 1, with(None));
        cluster.replace_process(leaving, sequence + 1, &settings());
        cluster.adopt(sequence + 2, with(Some(State::Joining)));
        // Longer than a staleness bound, because a Joining member becomes Active only when all others know it.
        tokio::time::sleep(Duration::from_secs(6)).await;
        cluster.wait_until_serving().await;
        cluster.adopt(sequence + 3, with(Some(State::Active)));
        cluster.wait_until_serving().await;
        get_all(&cluster, &keys, &[leaving, (leaving + 1) % 3]).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    let added = cluster.source.loads() - before;
    println!("three processes replaced: {added} loads added");
    assert!(added <= MAX_ADDED, "{added} loads added");
}
