//! What key-value groups report about their replicas, their balance and their history.

use groupcache_cluster::settings::Settings;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_key_value::LayoutChanges;
use groupcache_key_value::health::{Health, Redundancy, Replication};
use groupcache_ring::State;
use tokio::time::sleep;

use crate::network::{Cluster, Message, default_deadline};
use crate::partitioned::{keys, owned};

fn health(cluster: &Cluster, at: usize) -> Health {
    cluster.key_value(at).health()
}

async fn wait_for(cluster: &Cluster, redundancy: Redundancy) -> Replication {
    let replication = || health(cluster, 0).replication;
    cluster.wait_until(|| replication().is_some_and(|now| now.redundancy == redundancy)).await;
    replication().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_reported_until_the_replicas_are_restored() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    cluster.put_all(&keys(60), "one").await;
    let before = health(&cluster, 0).changes;
    cluster.network.delay_up_to(Message::KeyValue, 100);
    cluster.network.isolate("n2");

    let degraded = wait_for(&cluster, Redundancy::NodeFailed).await;
    assert_eq!((degraded.missing_replicas, degraded.is_migrating), (1, true));
    let restored = wait_for(&cluster, Redundancy::Complete).await;
    assert_eq!((restored.missing_replicas, restored.is_migrating), (0, false));
    assert_eq!(cluster.entries()[..2], [60, 60]);
    let expected = LayoutChanges { failovers: 1, migrations: before.migrations + 1, resets: 0 };
    assert_eq!(health(&cluster, 0).changes, expected);
    assert_eq!(health(&cluster, 2).replication, None, "a node without a lease cannot tell");
}

#[tokio::test(start_paused = true)]
async fn a_full_group_reports_that_the_copies_of_a_failed_node_do_not_fit() {
    let cluster = Cluster::key_value_cluster(3, Settings { max_keys: Some(500), ..owned(2) }).await;
    cluster.put_all(&keys(600), "one").await;
    cluster.network.isolate("n2");
    assert_eq!(wait_for(&cluster, Redundancy::ShortOfMemory).await.missing_replicas, 1);
    cluster.network.rejoin("n2");
    wait_for(&cluster, Redundancy::Complete).await;
    assert_eq!(health(&cluster, 0).changes.failovers, 1);
}

#[tokio::test(start_paused = true)]
async fn one_node_is_too_few_only_for_two_copies() {
    for (copies, redundancy) in [(1, Redundancy::Complete), (2, Redundancy::TooFewNodes)] {
        let cluster = Cluster::key_value_cluster(1, owned(copies)).await;
        let replication = wait_for(&cluster, redundancy).await;
        assert_eq!(replication.missing_replicas, copies - 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_is_no_reset_and_a_drain_is_no_failover() {
    let mut cluster = Cluster::key_value_cluster(4, owned(2)).await;
    let before = health(&cluster, 0).changes;
    cluster.group(0).flush(None, default_deadline()).await.unwrap();
    cluster.set_state(2, 3, State::Draining);
    cluster.wait_for_partitions().await;
    let expected = LayoutChanges { failovers: 0, migrations: before.migrations + 1, resets: 0 };
    assert_eq!(health(&cluster, 0).changes, expected);
    assert_eq!(health(&cluster, 3).replication.and_then(|now| now.share_percent), None);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_emptied_after_the_loss_of_a_majority_counts_a_reset() {
    let mut cluster = Cluster::key_value_cluster(3, owned(2)).await;
    cluster.put_all(&keys(60), "one").await;
    cluster.network.isolate("n0");
    sleep(DEFAULT_BOUND * 3).await;
    cluster.replace_process(1, 1, &owned(2));
    cluster.replace_process(2, 1, &owned(2));
    cluster.network.rejoin("n0");
    cluster.wait_for_partitions().await;
    assert_eq!((cluster.entries(), health(&cluster, 0).changes.resets), (vec![0, 0, 0], 1));
}

#[tokio::test(start_paused = true)]
async fn the_reported_share_of_a_node_is_what_it_holds() {
    let cluster = Cluster::just_started(5, &owned(2));
    for (node, machine) in cluster.nodes.iter().zip(["a", "a", "a", "a", "b"]) {
        node.roles().set_machine(machine);
    }
    cluster.wait_for_partitions().await;
    cluster.put_all(&keys(1000), "v").await;
    for (at, entries) in cluster.entries().into_iter().enumerate() {
        let reported = health(&cluster, at).replication.unwrap().share_percent.unwrap();
        // An even share is 400 entries.
        assert!(u64::from(reported).abs_diff(entries / 4) <= 10, "n{at}: {reported}% and {entries} entries");
    }
}
