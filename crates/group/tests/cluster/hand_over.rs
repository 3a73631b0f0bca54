//! Planned changes of key-value groups: graceful restarts, another member list, and replicas on different machines.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use groupcache_cluster::peer::Process;
use groupcache_cluster::settings::Settings;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_ring::State;
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, key, member, view};
use crate::partitioned::{keys, owned};
use crate::replicated::{replicated, wait_until_in_sync};

impl Cluster {
    /// Stops a node as SIGTERM does.
    pub(crate) async fn stop_gracefully(&self, at: usize) {
        let name = format!("n{at}");
        self.nodes[at].roles().leave();
        self.key_value(at).wait_until_handed_over().await;
        self.nodes[at].release_lease();
        let process = Process { node: &name, boot: self.network.boot(&name) };
        let same_list = self.nodes.iter().filter(|node| {
            node.view().unwrap().holders_hash() == self.nodes[at].view().unwrap().holders_hash()
        });
        same_list.for_each(|node| node.leases().note_released(process));
        // A real cluster port answers the calls that are in transit before it closes.
        sleep(Duration::from_millis(30)).await;
        self.network.isolate(&name);
    }

    pub(crate) fn start_again(&mut self, at: usize, settings: &Settings) {
        self.replace_process(at, 1, settings);
        self.network.rejoin(&format!("n{at}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_with_a_static_list_loses_nothing_and_delays_no_write() {
    for settings in [owned(1), owned(2), replicated()] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = keys(300);
        cluster.put_all(&keys, "value").await;
        cluster.network.delay_up_to(Message::KeyValue, 3);
        let mut counts = [0; 8];
        for at in 0..3 {
            let has_stopped = AtomicBool::new(false);
            let stop = async {
                cluster.stop_gracefully(at).await;
                sleep(DEFAULT_BOUND * 2).await;
                has_stopped.store(true, Ordering::Relaxed);
            };
            let count = counts.iter_mut().enumerate().map(async |(n, count)| {
                while !has_stopped.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    *count += 1;
                    assert_eq!(
                        cluster.increment((at + 1) % 3, &key(&format!("counter-{n}"))).await,
                        Ok(*count)
                    );
                    assert!(began.elapsed() < Duration::from_millis(200), "{:?}", began.elapsed());
                    sleep(Duration::from_millis(10)).await;
                }
            });
            futures::join!(stop, futures::future::join_all(count));
            cluster.start_again(at, &settings);
            wait_until_in_sync(&cluster, at).await;
            sleep(DEFAULT_BOUND * 2).await;
        }
        cluster.assert_values(&[0, 1, 2], &keys, Some("value")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn entries_survive_the_documented_steps_to_extend_a_static_list() {
    for (settings, count) in [(owned(1), 4), (owned(2), 4), (replicated(), 4), (owned(2), 5)] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = keys(100);
        cluster.put_all(&keys, "value").await;
        cluster.members = (0..count).map(|at| member(at, State::Active)).collect();
        for at in 3..count {
            let node = cluster.start_process(at, &settings, DEFAULT_BOUND);
            node.adopt(view(&format!("n{at}"), 1, &cluster.members));
            cluster.nodes.push(node);
        }
        for at in 0..3 {
            cluster.stop_gracefully(at).await;
            cluster.start_again(at, &settings);
            sleep(DEFAULT_BOUND * 3).await;
            cluster.assert_values(&[0, 3], &keys, Some("value")).await;
        }
        cluster.wait_for_partitions().await;
        cluster.assert_values(&[0, 1, 2, 3], &keys, Some("value")).await;
        assert!(cluster.entries().iter().all(|entries| *entries > 0), "{:?}", cluster.entries());
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_all_stop_together_do_not_wait_for_each_other() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    cluster.put_all(&keys(30), "value").await;
    cluster.network.delay_up_to(Message::KeyValue, 3);
    let began = Instant::now();
    futures::future::join_all((0..3).map(|at| cluster.stop_gracefully(at))).await;
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn with_two_copies_no_entry_is_lost_with_a_machine() {
    let cluster = Cluster::key_value_cluster(5, owned(2)).await;
    let keys = keys(300);
    cluster.put_all(&keys, "value").await;
    for (at, node) in cluster.nodes.iter().enumerate() {
        node.roles().set_machine(if at < 3 { "one" } else { "other" });
    }
    cluster.wait_for_partitions().await;
    assert_eq!(cluster.entries()[3..].iter().sum::<u64>(), 300);
    ["n3", "n4"].iter().for_each(|name| cluster.network.isolate(name));
    cluster.assert_values(&[0, 1, 2], &keys, Some("value")).await;
}
