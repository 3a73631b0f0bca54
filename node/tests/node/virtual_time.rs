//! Virtual time for tests with real sockets. It passes only while all tasks wait, so a busy host uses up no time limit.

use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::Configuration;
use groupcache_ring::Version;
use tokio::time::{Instant, advance, pause, sleep};

use crate::support::{Cluster, apply, config};

/// The real time that the kernel and other threads get between two steps of the clock.
const REAL_STEP: Duration = Duration::from_millis(2);

/// Short enough that heartbeats and pings are answered in time.
const FAST_STEP: Duration = Duration::from_millis(25);

/// Switches the test to virtual time, which runs no faster than real time.
pub(crate) fn start() {
    pause();
    // Without this timer, the clock would jump to the next timeout while a message is in a socket.
    tokio::spawn(async {
        loop {
            let before = Instant::now();
            sleep(Duration::from_millis(1)).await;
            std::thread::sleep(before.elapsed().min(REAL_STEP));
        }
    });
}

/// Lets virtual time pass about ten times as fast.
pub(crate) async fn fast_forward(time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        advance(FAST_STEP).await;
    }
}

/// Starts a node whose leases and TTLs follow virtual time.
pub(crate) async fn node(config: Config) -> Node {
    Node::start_with_clock(config, Shutdown::new(), None, Clock::runtime()).await.unwrap()
}

/// Switches the test to virtual time, and starts nodes as [`Cluster::start`] does.
pub(crate) async fn start_cluster(count: usize, configuration: Configuration) -> Cluster {
    start();
    let mut cluster = Cluster { nodes: Vec::new(), configuration };
    for name in ('a'..).take(count) {
        cluster.nodes.push(node(config(&name.to_string())).await);
    }
    for node in &cluster.nodes {
        assert_eq!(apply(node, cluster.snapshot(Version::new(1, 1))).await.faults, Vec::<String>::new());
    }
    fast_forward(Duration::from_millis(cluster.configuration.staleness_bound_ms)).await;
    cluster.wait_until_serving().await;
    cluster
}
