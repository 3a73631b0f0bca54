//! P5 with direct writes: when one of twelve nodes fails, only the writes of its keys wait.

use std::time::Duration;

use futures::future::join_all;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, timeout};

use crate::direct::{change, read, set, start};
use crate::network::{Cluster, default_deadline, key};

const NODES: usize = 12;
const KEYS: usize = 300;
const FAILED_NODE: &str = "n7";

/// A call that takes longer has waited for the failed node.
const PROMPT: Duration = Duration::from_millis(40);

#[derive(Clone, Copy, Debug)]
enum Failure {
    Killed,
    Frozen,
    Slow,
}

impl Failure {
    const ALL: [Self; 3] = [Self::Killed, Self::Frozen, Self::Slow];

    fn inject(self, cluster: &Cluster) {
        match self {
            Self::Killed => cluster.network.isolate(FAILED_NODE),
            Self::Frozen => cluster.network.freeze(FAILED_NODE),
            Self::Slow => cluster.network.slow_down(FAILED_NODE, Duration::from_millis(100)),
        }
    }
}

/// A cluster that has cached the value 0 for each of the keys, and has just failed.
async fn failed_cluster(failure: Failure) -> (Cluster, Vec<Key>) {
    let cluster = start(NODES).await;
    let keys: Vec<Key> = (0..KEYS).map(|number| key(&format!("k{number}"))).collect();
    for key in &keys {
        assert_eq!(read(&cluster, owner(&cluster, key), key).await, 0);
    }
    failure.inject(&cluster);
    (cluster, keys)
}

fn owner(cluster: &Cluster, key: &Key) -> usize {
    let replicas = cluster.group(0).explain(key).replicas;
    cluster.members.iter().position(|member| member.name == replicas[0]).unwrap()
}

fn depends_on_failed_node(cluster: &Cluster, key: &Key) -> bool {
    cluster.group(0).explain(key).replicas.iter().any(|name| name == FAILED_NODE)
}

/// Writes all keys concurrently.
async fn assert_only_its_keys_wait(cluster: &Cluster, keys: &[Key], write: impl AsyncFn(&Key)) {
    let writes = keys.iter().map(async |key| {
        let began = Instant::now();
        write(key).await;
        let has_waited = began.elapsed() > PROMPT;
        assert_eq!(has_waited, depends_on_failed_node(cluster, key), "{key:?}");
        usize::from(has_waited)
    });
    let delayed: usize = join_all(writes).await.into_iter().sum();
    println!("{delayed} of {KEYS} writes have waited");
    assert!((1..KEYS / 4).contains(&delayed));
}

#[tokio::test(start_paused = true)]
async fn p5_a_failed_node_delays_only_the_removes_of_its_keys() {
    for failure in Failure::ALL {
        println!("{failure:?}");
        let (cluster, keys) = failed_cluster(failure).await;
        assert_only_its_keys_wait(&cluster, &keys, async |key| {
            change(&cluster, 0, key).await;
        })
        .await;

        // Direct writes outlast the node's lease.
        sleep(Duration::from_secs(20)).await;
        assert_eq!(change(&cluster, 1, &cluster.key_owned_by(&[1, 2])).await, 1);

        cluster.network.rejoin(FAILED_NODE);
        cluster.wait_until_serving().await;
        for key in &keys {
            assert_ne!(read(&cluster, owner(&cluster, key), key).await, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn p5_a_failed_node_delays_only_the_sets_of_its_keys_and_the_others_are_stored() {
    for failure in Failure::ALL {
        println!("{failure:?}");
        let (cluster, keys) = failed_cluster(failure).await;
        assert_only_its_keys_wait(&cluster, &keys, async |key| set(&cluster, 0, key, 7).await.unwrap()).await;
        for key in keys.iter().filter(|key| !depends_on_failed_node(&cluster, key)) {
            assert_eq!(read(&cluster, 1, key).await, 7);
        }
    }
}

/// A change feed removes the rows of its transactions in such batches.
#[tokio::test(start_paused = true)]
async fn p5_a_batch_that_waits_for_a_failed_node_has_invalidated_its_other_keys() {
    for failure in Failure::ALL {
        println!("{failure:?}");
        let (cluster, keys) = failed_cluster(failure).await;
        for key in &keys {
            cluster.source.bump(key);
        }
        let group = cluster.group(0);
        let mut batch = Box::pin(group.remove(keys.clone(), None, default_deadline()));
        assert!(timeout(PROMPT, &mut batch).await.is_err());

        let others = keys.iter().filter(|key| !depends_on_failed_node(&cluster, key));
        let reads = join_all(others.map(|key| read(&cluster, 1, key)));
        assert!(timeout(PROMPT, reads).await.unwrap().iter().all(|value| *value == 1));
        batch.await.unwrap();
    }
}
