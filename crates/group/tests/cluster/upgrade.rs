//! The switch from the write protocol of earlier releases, and back.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use groupcache_group::leases::DEFAULT_BOUND;
use tokio::time::sleep;

use crate::network::{Cluster, Message, key};
use crate::partitioned::{keys, owned};
use crate::replicated::replicated;

impl Cluster {
    /// True if a write reaches only its replicas, without purges.
    async fn has_switched(&self) -> bool {
        let purges =
            || self.members.iter().map(|it| self.network.count(Message::Purge, &it.name)).sum::<usize>();
        let before = purges();
        assert!(self.put(0, &key("probe"), "value").await);
        purges() == before
    }
}

#[tokio::test(start_paused = true)]
async fn the_switch_keeps_every_entry_and_fails_no_call() {
    for settings in [owned(1), owned(2), replicated()] {
        let cluster = Cluster::of_previous_release(4, settings).await;
        let keys = keys(100);
        cluster.put_all(&keys, "value").await;
        cluster.remove(0, &keys[0]).await.unwrap();
        cluster.network.random_delays.store(true, Ordering::Relaxed);
        let is_done = AtomicBool::new(false);
        let upgrade = async {
            for at in 0..4 {
                assert!(!cluster.has_switched().await);
                cluster.network.previous_release.lock().remove(&format!("n{at}"));
                sleep(Duration::from_secs(3)).await;
            }
            is_done.store(true, Ordering::Relaxed);
        };
        let count = async |at: usize| {
            let key = key(&format!("counter-{at}"));
            let mut count = 0;
            while !is_done.load(Ordering::Relaxed) {
                count += 1;
                assert_eq!(cluster.increment(at, &key).await, Ok(count));
                assert_eq!(cluster.value((at + 1) % 4, &key).await, Some(count.to_string().into()));
                sleep(Duration::from_millis(20)).await;
            }
        };
        futures::join!(upgrade, futures::future::join_all((0..4).map(count)));
        assert!(cluster.has_switched().await);
        cluster.assert_values(&[0, 1, 2, 3], &keys[..1], None).await;
        cluster.assert_values(&[0, 1, 2, 3], &keys[1..], Some("value")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_empties_the_group_and_keeps_it_working() {
    for settings in [owned(2), replicated()] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = keys(30);
        cluster.put_all(&keys, "old").await;
        cluster.network.previous_release.lock().insert("n2".to_owned());
        cluster.replace_process(2, 1, &settings);
        sleep(DEFAULT_BOUND * 2).await;
        cluster.wait_for_partitions().await;
        assert!(!cluster.has_switched().await);
        cluster.assert_values(&[0, 1, 2], &keys, None).await;
        cluster.put_all(&keys, "new").await;
        cluster.assert_values(&[0, 1, 2], &keys, Some("new")).await;
    }
}
