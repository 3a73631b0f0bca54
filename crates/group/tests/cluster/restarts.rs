//! Sets and Removes in each phase of a graceful restart: none waits for a window to end or for a lease to expire.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::peer::Process;
use groupcache_cluster::view::View;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_ring::{Snapshot, State, Version};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::callers::long_deadline;
use crate::network::{Cluster, Message, key, member, settings, view};
use crate::source::counter;

/// The node that restarts. It is a voter, and `n3` is not.
const NODE: &str = "n2";

/// The longest that a write may take: the brief wait for an absent member, and a few timer ticks.
const BRIEF: Duration = Duration::from_millis(110);

/// How long a busy node takes to acknowledge: longer than the brief wait, and shorter than the window.
const SLOW: Duration = Duration::from_millis(300);

fn process(cluster: &Cluster) -> Process<'static> {
    Process { node: NODE, boot: cluster.network.boot(NODE) }
}

/// Stops the node gracefully. Its port refuses connections afterwards.
fn stop(cluster: &Cluster) {
    cluster.nodes[2].release_lease();
    for at in [0, 1, 3] {
        cluster.nodes[at].leases().note_released(process(cluster));
    }
    cluster.network.isolate(NODE);
}

/// Starts a Remove, which returns how long it took.
fn timed_remove(cluster: &Cluster, at: usize) -> JoinHandle<Duration> {
    let group = cluster.group(at);
    let started = Instant::now();
    tokio::spawn(async move {
        group.remove(vec![key("k")], None, long_deadline()).await.unwrap();
        started.elapsed()
    })
}

/// Writes at a voter and at another node, while the node's port refuses connections, and while its address is gone.
async fn assert_writes_are_quick(cluster: &Cluster) {
    for is_address_gone in [true, false] {
        match is_address_gone {
            true => cluster.network.hold(Message::Purge, NODE),
            false => cluster.network.block(Message::Purge, NODE),
        }
        for at in [3, 0] {
            let remove = timed_remove(cluster, at).await.unwrap();
            let started = Instant::now();
            cluster.group(at).set(key("k"), Bytes::new(), long_deadline()).await.unwrap();
            let set = started.elapsed();
            assert!(remove.max(set) <= BRIEF, "at n{at}: {remove:?} and {set:?}");
        }
    }
}

/// Restarts the node under a static membership. `n3` gets no heartbeats, so it still presumes the node absent.
async fn with_unnoticed_successor() -> Cluster {
    let mut cluster = Cluster::start(4).await;
    stop(&cluster);
    cluster.replace_process(2, 1, &settings());
    cluster.network.rejoin(NODE);
    cluster.wait_until_serving().await;
    sleep(DEFAULT_BOUND).await;
    assert_eq!(counter(&cluster.get(2, &key("k")).await.unwrap()), 0);
    assert!(cluster.nodes[3].leases().is_unresponsive(NODE));
    cluster
}

#[tokio::test(start_paused = true)]
async fn g7_no_write_waits_for_a_node_that_has_stopped() {
    let cluster = Cluster::start(4).await;
    stop(&cluster);
    assert_writes_are_quick(&cluster).await;
}

/// Catches: a successor that ends the brief wait, although the Remove still calls its predecessor's address.
#[tokio::test(start_paused = true)]
async fn no_write_waits_for_a_node_that_only_a_previous_membership_lists() {
    let cluster = Cluster::start(4).await;
    let before = cluster.nodes[0].view().unwrap().snapshot().as_previous();
    stop(&cluster);
    let members: Vec<_> = [0, 1, 3].map(|at| member(at, State::Active)).into();
    let voters = members.iter().map(|member| member.name.clone()).collect();
    let snapshot = Snapshot::new("uid", Version::new(1, 2), before.version, voters, members).unwrap();
    let snapshot = Arc::new(snapshot.with_previous(vec![before]).unwrap());
    for at in [0, 1, 3] {
        cluster.nodes[at].adopt(Arc::new(View::new(format!("n{at}"), Arc::clone(&snapshot))));
        cluster.nodes[at].leases().note_alive(Process { node: NODE, boot: u64::MAX });
    }
    assert_writes_are_quick(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn no_write_waits_for_a_joining_pod_whose_process_has_not_started() {
    let mut cluster = Cluster::start(4).await;
    stop(&cluster);
    let mut members: Vec<_> = [0, 1, 3].map(|at| member(at, State::Active)).into();
    cluster.adopt(2, members.clone());
    members.push(member(2, State::Joining));
    cluster.adopt(3, members);
    assert_writes_are_quick(&cluster).await;
}

/// Catches: a round that waits for an answer to a purge that has already failed.
#[tokio::test(start_paused = true)]
async fn a_successor_that_announces_itself_during_a_round_does_not_prolong_it() {
    let cluster = Cluster::start(4).await;
    stop(&cluster);
    cluster.network.hold(Message::Purge, "n1");
    let remove = timed_remove(&cluster, 0);
    sleep(Duration::from_millis(5)).await;
    cluster.nodes[0].leases().note_alive(Process { node: NODE, boot: u64::MAX });
    cluster.network.release(Message::Purge, "n1");
    assert!(remove.await.unwrap() <= BRIEF);
}

#[tokio::test(start_paused = true)]
async fn a_remove_waits_for_the_acknowledgement_of_a_slow_successor_and_not_for_its_lease() {
    let cluster = with_unnoticed_successor().await;
    cluster.source.bump(&key("k"));
    cluster.network.hold(Message::Purge, NODE);
    let remove = timed_remove(&cluster, 3);
    sleep(SLOW).await;
    cluster.network.release(Message::Purge, NODE);
    assert_eq!(remove.await.unwrap(), SLOW);
    assert_eq!(counter(&cluster.get(2, &key("k")).await.unwrap()), 1);
    sleep(BRIEF).await;
    assert_eq!([0, 1].map(|voter| cluster.nodes[voter].leases().fenced()), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn g7_a_remove_waits_for_the_lease_of_an_unreachable_successor() {
    let cluster = with_unnoticed_successor().await;
    cluster.source.bump(&key("k"));
    cluster.network.isolate(NODE);
    assert!(timed_remove(&cluster, 3).await.unwrap() <= DEFAULT_BOUND * 65 / 64 + BRIEF);
    assert!(!cluster.nodes[2].leases().serves_now());
    assert_eq!(counter(&cluster.get(2, &key("k")).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn without_voters_a_slow_joining_member_has_the_whole_window() {
    let cluster = Cluster::start(3).await;
    let members = [0, 1, 2].map(|at| member(at, State::Joining));
    for (at, node) in cluster.nodes.iter().enumerate() {
        node.adopt(view(&format!("n{at}"), 2, &members));
    }
    cluster.network.hold(Message::Purge, NODE);
    let remove = timed_remove(&cluster, 0);
    sleep(SLOW).await;
    cluster.network.release(Message::Purge, NODE);
    assert_eq!(remove.await.unwrap(), SLOW);
}
